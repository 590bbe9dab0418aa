package cart

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
)

// operation is a change to a cart. Its parts are applied in the order of the fields.
type operation struct {
	remove    map[string]bool
	add, take cart
}

// Update applies an operation to a cart. The operation has one or more of these members:
//
//	{"remove":["pear"],"add":{"apple":2},"take":{"tea":1}}
//
// Taking stops at 0 and leaves the item in the cart, as the merge of two concurrent takes does.
func Update(value, body []byte) ([]byte, error) {
	op, err := parseOperation(body)
	if err != nil {
		return nil, fmt.Errorf(`invalid operation: %w; use {"add":{SKU:n}}, {"take":{SKU:n}} or {"remove":[SKU]}`, err)
	}
	c, err := parseCart(value)
	if err != nil {
		return nil, err
	}
	c = slices.DeleteFunc(c, func(it item) bool { return op.remove[it.sku] })
	return combine(c, op.add, func(sku string, have, add int64) int64 {
		return max(0, max(have, 0)+max(add, 0)-max(op.take.seek(sku), 0))
	}).encode()
}

func parseOperation(body []byte) (operation, error) {
	var op operation
	d := newDecoder(body)
	if err := expect(d, json.Delim('{')); err != nil {
		return op, err
	}
	var seen []json.Token
	for d.More() {
		verb, err := d.Token()
		switch {
		case err != nil:
		case slices.Contains(seen, verb):
			err = fmt.Errorf("duplicate member %q", verb)
		case verb == "remove":
			op.remove, err = parseSKUs(d)
		case verb == "add":
			op.add, err = parseItems(d)
		case verb == "take":
			op.take, err = parseItems(d)
		default:
			err = fmt.Errorf("unknown member %q", verb)
		}
		if err != nil {
			return op, err
		}
		seen = append(seen, verb)
	}
	if len(seen) == 0 {
		return op, errors.New("empty object")
	}
	return op, expectEnd(d)
}

// parseSKUs reads an array of SKUs as a set.
func parseSKUs(d *json.Decoder) (map[string]bool, error) {
	if err := expect(d, json.Delim('[')); err != nil {
		return nil, err
	}
	skus := map[string]bool{}
	for d.More() {
		sku, err := parseSKU(d)
		if err != nil {
			return nil, err
		}
		skus[sku] = true
	}
	return skus, expect(d, json.Delim(']'))
}
