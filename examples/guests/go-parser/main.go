// Command go-parser is the cart merge as a module of the function form, in Go with a parser of its own:
//
//	GOOS=wasip1 GOARCH=wasm go build -buildmode=c-shared -ldflags=-s -o cart.wasm .
package main

import (
	"errors"

	"dynamo/examples/guests/parse"
	"dynamo/resolver/guest"
)

var _ = guest.RequestResolver(merge)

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
		if merged, err := parse.MergeFrom(before, values[0], values[1]); !errors.Is(err, parse.ErrAncestor) {
			return guest.Value("application/json", merged), err
		}
	}
	merged, err := parse.Merge(values)
	return guest.Value("application/json", merged), err
}

// main is not called in a module of this kind, but Go wants one.
func main() {}
