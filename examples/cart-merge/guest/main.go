//go:build wasip1

// This is the cart resolver, a WebAssembly module that the store calls when a key has concurrent
// versions. This file connects the merge in package cart to the store. Build it with
//
//	GOOS=wasip1 GOARCH=wasm go build -buildmode=c-shared -o cart.wasm ./guest
package main

import (
	"bytes"
	"errors"
	"strings"

	"dynamo/examples/cart-merge/cart"
	"dynamo/resolver/guest"
	"dynamo/resolver/guest/features"
)

var _ = guest.RequestResolver(merge)

var _ = features.Enable(features.Options{
	Update:        update,
	MergesDeletes: true,
	FieldByField:  true,
	Operations: []features.Operation{
		{Body: `{"add":{"apple":1}}`},
		{Body: `{"add":{"apple":2,"tea":1}}`},
		{Body: `{"take":{"apple":2}}`},
		{Body: `{"remove":["apple","pear"]}`},
	},
})

// encoding/json and the allocator initialize themselves on first use. Using them here makes that
// work part of the initial state, so that calls do not repeat it.
var _, _ = cart.Update([]byte(`{"items":{"apple":1,"pear":2}}`), []byte(`{"add":{"tea":1},"remove":["pear"]}`))

// contents returns the cart in s. A missing or deleted cart counts as empty.
func contents(s *guest.Sibling) []byte {
	if s == nil || s.Deleted {
		return []byte(cart.Empty)
	}
	return s.Value
}

func merge(r guest.Request) (guest.Result, error) {
	values, deleted := make([][]byte, len(r.Siblings)), false
	for i, s := range r.Siblings {
		values[i], deleted = contents(&s), deleted || s.Deleted
	}
	merged, err := mergeValues(r, values)
	if deleted && string(merged) == cart.Empty {
		return guest.Deleted(), nil
	}
	return guest.Value(cart.ContentType, merged), err
}

// mergeValues uses the ancestor if it is known and is a cart.
func mergeValues(r guest.Request, values [][]byte) ([]byte, error) {
	if (r.Ancestor != nil || r.New) && len(values) == 2 {
		merged, err := cart.MergeFrom(contents(r.Ancestor), values[0], values[1])
		if !errors.Is(err, cart.ErrAncestor) {
			return merged, err
		}
	}
	return cart.Merge(values)
}

func update(r guest.UpdateRequest) (guest.Result, error) {
	if strings.HasPrefix(strings.ToLower(r.ContentType), "application/merge-patch+json") {
		return guest.Result{}, errors.New("this resolver does not support merge patches")
	}
	before := contents(&r.Value)
	after, err := cart.Update(before, r.Operation)
	if bytes.Equal(after, before) {
		return guest.Keep(), err
	}
	return guest.Value("", after), err
}

// main is required by the compiler, but never runs in a c-shared module.
func main() {}
