package main

import (
	"fmt"
	"maps"
	"slices"
)

// lineItem identifies one SKU in one cart.
type lineItem struct{ customer, sku string }

// ledger holds the expected contents of the carts, computed independently of the cluster. It starts
// from their contents before the replay, and adds each acknowledged event.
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

// removableItems returns the items that a client may delete from the cart when a return brings them
// to 0.
//
// The merge rule "sum" treats such a deletion as subtracting the quantity that the client saw, but
// stops at zero, whereas the ledger can go negative. The two agree only if nothing else can make the
// quantity negative, so the item must have a single return and must not start below zero.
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
