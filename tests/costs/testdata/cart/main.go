// This resolver is the template of "dynamo resolver new go", for a cart.
package main

import (
	"encoding/json"

	"dynamo/resolver/guest"
	"dynamo/resolver/guest/exact"
	"dynamo/resolver/guest/features"
	"dynamo/resolver/guest/merge3"
)

type cart struct {
	Items map[string]int64 `json:"items"`
}

// Decoding refuses unknown fields and quantities that are not integers.
var _ = merge3.ValidatedJSON(merge, nil)

func merge(base, older, newer cart) (cart, error) {
	merged := cart{Items: map[string]int64{}}
	for _, side := range []cart{older, newer} {
		for sku := range side.Items {
			if n := older.Items[sku] + newer.Items[sku] - base.Items[sku]; n > 0 {
				merged.Items[sku] = n
			}
		}
	}
	return merged, nil
}

var _ = features.Enable(features.Options{
	Samples:    []string{`{"items":{"tea":1,"milk":2}}`, `{"items":{"tea":3}}`, `{"items":{"milk":4,"bread":1}}`},
	Update:     update,
	Operations: []features.Operation{{Body: `{"add":{"tea":1}}`}, {Body: `{"add":{"milk":2}}`}},
})

func update(r guest.UpdateRequest) (guest.Result, error) {
	var operation struct {
		Add map[string]int64 `json:"add"`
	}
	if err := exact.Decode(r.Operation, &operation); err != nil {
		return guest.Result{}, err
	}
	c := cart{Items: map[string]int64{}}
	if !r.Value.Deleted {
		if err := exact.Decode(r.Value.Value, &c); err != nil {
			return guest.Result{}, err
		}
	}
	for sku, n := range operation.Add {
		c.Items[sku] += n
	}
	b, err := json.Marshal(c)
	return guest.Value("application/json", b), err
}

func main() {}
