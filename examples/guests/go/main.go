// Command go is the cart merge as a module of the function form, in Go:
//
//	GOOS=wasip1 GOARCH=wasm go build -buildmode=c-shared -ldflags=-s -o cart.wasm .
package main

import (
	"errors"

	"dynamo/examples/cart-merge/cart"
	"dynamo/resolver/guest"
)

var _ = guest.RequestResolver(merge)

// Packages prepare themselves when they are first used: encoding/json does, and the memory allocator. In a guest that
// would be in every merge. What is done here, once, is part of the state that every merge begins with.
var _, _ = cart.Merge([][]byte{[]byte(`{"items": {"apple": 1, "pear": 2}}`)})

// merge adds up what both sides changed where the store knows the cart that they were made of.
func merge(r guest.Request) (guest.Result, error) {
	values := make([][]byte, 0, len(r.Siblings))
	for _, s := range r.Siblings {
		values = append(values, s.Value)
	}
	before := []byte(`{"items":{}}`) // where there was no cart
	if r.Ancestor != nil {
		before = r.Ancestor.Value
	}
	if (r.Ancestor != nil || r.New) && len(values) == 2 {
		if merged, err := cart.MergeFrom(before, values[0], values[1]); !errors.Is(err, cart.ErrAncestor) {
			return guest.Value(cart.ContentType, merged), err
		}
	}
	merged, err := cart.Merge(values)
	return guest.Value(cart.ContentType, merged), err
}

// main is not called in a module of this kind, but Go wants one.
func main() {}
