package main

import (
	"fmt"
	"maps"
	"slices"
)

// lineItem identifies one SKU in one cart.
type lineItem struct{ customer, sku string }

// ledger is the replay's own account of the carts. It starts from their contents before the
// replay, and after that depends only on the events and on which of them were acknowledged.
type ledger struct {
	carts map[string]cart
	// undecided items have a change of unknown outcome, so their quantity cannot be checked.
	undecided map[lineItem]bool
}

// check describes each quantity of got that differs from the ledger. A missing SKU counts as 0.
func (l *ledger) check(customer string, got cart) []string {
	want, all := l.carts[customer], cart{}
	maps.Copy(all, want)
	maps.Copy(all, got)
	var wrong []string
	for _, sku := range slices.Sorted(maps.Keys(all)) {
		if got[sku] != want[sku] && !l.undecided[lineItem{customer, sku}] {
			wrong = append(wrong, fmt.Sprintf("%s is %d, want %d", sku, got[sku], want[sku]))
		}
	}
	return wrong
}

// removableItems returns the items that a client may leave out of the cart when a return brings
// them to 0. Under the rule sum, a removal subtracts what its client saw but does not cross zero.
// That equals the ledger's arithmetic only if nothing else can make the quantity negative.
func (l *ledger) removableItems(events []event) map[lineItem]bool {
	removable := map[lineItem]bool{}
	for _, e := range events {
		if e.quantity < 0 {
			item := lineItem{e.customer, e.sku}
			_, repeated := removable[item]
			removable[item] = !repeated && l.carts[e.customer][e.sku] >= 0
		}
	}
	return removable
}
