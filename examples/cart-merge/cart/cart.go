// Package cart merges and updates shopping carts. It does not depend on the store: carts are JSON,
// and go in and come out as bytes.
package cart

import (
	"errors"
	"fmt"
	"strings"
)

// ContentType is the media type of a cart.
const ContentType = "application/json"

// Empty is the encoding of a cart without items.
const Empty = prefix + suffix

const (
	// maxQuantity is the largest quantity that every JSON reader, including JavaScript, holds exactly.
	maxQuantity = 1<<53 - 1
	// maxDigits is the number of decimal digits in maxQuantity.
	maxDigits = 16
	// absent is the quantity of a SKU that is not in a cart.
	absent = -1
)

// ErrAncestor is wrapped by the error of MergeFrom if the ancestor is not a cart.
var ErrAncestor = errors.New("invalid ancestor")

// A cart holds a quantity for each SKU (the shop's name for an article), sorted by SKU. As JSON:
//
//	{"items":{"apple":3,"pear":1}}
type cart []item

type item struct {
	sku      string
	quantity int64
}

// Merge merges carts whose common ancestor is unknown. It keeps every SKU with its largest
// quantity. A maximum does not depend on order, grouping or repetition, as the merge laws require.
// The drawback is that a removed item comes back if another cart still has it.
func Merge(values [][]byte) ([]byte, error) {
	var merged cart
	for _, v := range values {
		c, err := parseCart(v)
		if err != nil {
			return nil, err
		}
		merged = combine(merged, c, func(_ string, a, b int64) int64 { return max(a, b) })
	}
	return merged.encode()
}

// MergeFrom merges two carts by what each has changed since their common ancestor.
func MergeFrom(ancestor, a, b []byte) ([]byte, error) {
	before, err := parseCart(ancestor)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrAncestor, err)
	}
	left, err := parseCart(a)
	if err != nil {
		return nil, err
	}
	right, err := parseCart(b)
	if err != nil {
		return nil, err
	}
	return combine(left, right, func(sku string, a, b int64) int64 {
		return mergeChanges(before.seek(sku), a, b)
	}).encode()
}

// mergeChanges takes the side that changed a quantity. If both did, it adds up their changes and
// stops at 0. A removed item therefore stays removed, except for what the other side has added.
func mergeChanges(before, a, b int64) int64 {
	switch sum := max(a, 0) + max(b, 0) - max(before, 0); {
	case a == before:
		return b
	case b == before:
		return a
	case sum <= 0 && (a == absent || b == absent):
		return absent
	default:
		return max(sum, 0)
	}
}

// combine calls rule for each SKU of a or b, in order, and returns the cart of the results. Both
// the arguments and the result of rule may be absent.
func combine(a, b cart, rule func(sku string, a, b int64) int64) cart {
	out := make(cart, 0, len(a)+len(b))
	for len(a)+len(b) > 0 {
		order := len(b) - len(a) // selects the other cart if one is exhausted
		if len(a) > 0 && len(b) > 0 {
			order = strings.Compare(a[0].sku, b[0].sku)
		}
		sku, x, y := "", int64(absent), int64(absent)
		if order <= 0 {
			sku, x, a = a[0].sku, a[0].quantity, a[1:]
		}
		if order >= 0 {
			sku, y, b = b[0].sku, b[0].quantity, b[1:]
		}
		if quantity := rule(sku, x, y); quantity != absent {
			out = append(out, item{sku, quantity})
		}
	}
	return out
}

// seek returns the quantity of sku and advances c past it. Calls must be in ascending SKU order.
func (c *cart) seek(sku string) int64 {
	for len(*c) > 0 {
		first := (*c)[0]
		order := strings.Compare(first.sku, sku)
		if order > 0 {
			break
		}
		*c = (*c)[1:]
		if order == 0 {
			return first.quantity
		}
	}
	return absent
}
