// This is a cart resolver as a plain three-way function. ../README.md shows how to build and upload it.
package main

import (
	"fmt"

	"dynamo/resolver/guest/features"
	"dynamo/resolver/guest/merge3"
)

type cart struct {
	Items map[string]int64 `json:"items"`
}

// Two clients have read base, and have written older and newer. Both changes count.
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

// The store refuses a cart for which validate fails.
func validate(c cart) error {
	for sku, quantity := range c.Items {
		if quantity < 0 {
			return fmt.Errorf("the quantity of %q is negative", sku)
		}
	}
	return nil
}

var _ = merge3.ValidatedJSON(merge, validate)

// A client that deletes a cart removes only the items that it has seen.
var _ = features.Enable(features.Options{MergesDeletes: true})

func main() {} // not called
