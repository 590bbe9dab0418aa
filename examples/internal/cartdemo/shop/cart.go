package shop

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
)

// maxQuantity is the largest quantity that the resolver accepts.
const maxQuantity = 1<<53 - 1

// A Cart maps a SKU to a quantity: {"items":{"apple":3,"pear":1}}.
type Cart map[string]int64

type cartJSON struct {
	Items map[string]int64 `json:"items"`
}

// ParseCart decodes a stored cart.
func ParseCart(b []byte) (Cart, error) {
	var j cartJSON
	if err := json.Unmarshal(b, &j); err != nil {
		return nil, fmt.Errorf("%w: %w", errNotCart, err)
	}
	if j.Items == nil {
		return nil, fmt.Errorf("%w: it has no items: %.80q", errNotCart, b)
	}
	return j.Items, nil
}

// Encode returns the resolver's canonical form: sorted SKUs, no spaces.
func (c Cart) Encode() ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(cartJSON{c}); err != nil {
		return nil, fmt.Errorf("encode cart: %w", err)
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), nil
}

// Plus returns a copy of the cart with quantity added to sku. As with the operation "take", a
// negative quantity cannot reduce the result below 0.
func (c Cart) Plus(sku string, quantity int64) Cart {
	next := maps.Clone(c)
	if next == nil {
		next = Cart{}
	}
	next[sku] = min(max(next[sku]+quantity, 0), maxQuantity)
	return next
}

// Missing returns the sorted SKUs of added that are not in the cart.
func (c Cart) Missing(added map[string]bool) []string {
	var out []string
	for _, sku := range slices.Sorted(maps.Keys(added)) {
		if _, ok := c[sku]; !ok {
			out = append(out, sku)
		}
	}
	return out
}
