// Command go-json is the benchmark's native cart merge as a guest. It uses encoding/json without
// further validation, so it accepts duplicate SKUs.
package main

import (
	"encoding/json"

	"dynamo/resolver/guest"
)

var _ = guest.Resolver(resolve)

func resolve(siblings []guest.Sibling) (guest.Result, error) {
	values := make([][]byte, 0, len(siblings))
	for _, s := range siblings {
		values = append(values, s.Value)
	}
	merged, err := merge(values)
	return guest.Value("application/json", merged), err
}

type cart struct {
	Items map[string]uint64 `json:"items"`
}

func merge(values [][]byte) ([]byte, error) {
	merged := cart{map[string]uint64{}}
	for _, v := range values {
		var c cart
		if err := json.Unmarshal(v, &c); err != nil {
			return nil, err
		}
		for sku, n := range c.Items {
			merged.Items[sku] = max(merged.Items[sku], n)
		}
	}
	return json.Marshal(merged)
}

// Trigger lazy initialization here, so that it is part of the initial state and merges do not
// repeat it.
var _, _ = merge([][]byte{[]byte(`{"items":{"apple":1,"pear":2}}`)})

func main() {}
