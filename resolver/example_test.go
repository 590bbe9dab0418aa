package resolver_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"dynamo/plugins"
	"dynamo/resolver"
)

// This example merges two changes of a cart without a cluster, as a test of your own module would.
func Example() {
	ctx := context.Background()
	limits := resolver.DefaultLimits()
	limits.Timeout = time.Minute // fuel still stops an endless loop
	runtime, err := resolver.New(resolver.Options{Limits: limits})
	if err != nil {
		log.Fatal(err)
	}
	defer runtime.Close(ctx)

	wasm, _ := plugins.Module("cart") // or the bytes of your .wasm file
	module, err := runtime.Load(ctx, wasm, nil)
	if err != nil {
		log.Fatal(err)
	}
	request := resolver.Request{Keyspace: "carts", Key: []byte("ann"), Siblings: []resolver.Sibling{
		{Value: []byte(`{"items":{"milk":1,"tea":1}}`), Ancestor: true},
		{Value: []byte(`{"items":{"milk":1,"tea":2}}`)},
		{Value: []byte(`{"items":{"tea":3}}`)},
	}}
	const maxValueBytes = 1 << 20
	response, _, err := module.Merge(ctx, request, maxValueBytes)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", response.Payload)
	// Output: {"items":{"tea":4}}
}
