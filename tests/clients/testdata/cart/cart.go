// Cart writes two concurrent carts through the endpoint in the first argument, and prints the merged one.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"dynamo/client"
)

func main() {
	ctx := context.Background()
	c, err := client.New(client.Options{Endpoints: os.Args[1:]})
	if err != nil {
		log.Fatal(err)
	}
	for _, cart := range []string{`{"items":{"apples":3}}`, `{"items":{"bread":1}}`} {
		if _, err := c.Put(ctx, "carts", "go", []byte(cart), client.CallOptions{}); err != nil {
			log.Fatal(err)
		}
	}
	merged, err := c.Get(ctx, "carts", "go", client.CallOptions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(merged.Bytes))
}
