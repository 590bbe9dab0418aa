// This is a cart resolver as a plain three-way function. Unlike cart.wasm, it has no operations. Build it with
//
//	GOOS=wasip1 GOARCH=wasm go build -buildmode=c-shared -ldflags=-s -o bin/merge3.wasm ./examples/cart-merge/merge3
package main

import (
	"dynamo/resolver/guest/features"
	"dynamo/resolver/guest/merge3"
)

type cart struct {
	Items map[string]int64 `json:"items"`
}

var _ = merge3.JSON(merge)

// A client that deletes a cart removes the items that it has seen.
var _ = features.Enable(features.Options{MergesDeletes: true})

func merge(base, older, newer cart) (cart, error) {
	merged := cart{Items: map[string]int64{}}
	for _, side := range []cart{older, newer} {
		for sku := range side.Items {
			if quantity := older.Items[sku] + newer.Items[sku] - base.Items[sku]; quantity > 0 {
				merged.Items[sku] = quantity
			}
		}
	}
	return merged, nil
}

func main() {} // not called
