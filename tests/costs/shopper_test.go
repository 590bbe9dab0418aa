package costs

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
)

// cartSize is the approximate size of a cart's JSON.
type cartSize struct {
	name  string
	bytes int
}

func cartSizes() []cartSize {
	return []cartSize{{"200 B", 200}, {"5 KiB", 5 << 10}, {"50 KiB", 50 << 10}}
}

// cartLoad is a way to change a cart.
type cartLoad struct {
	name string
	step func(*shopper)
	// changes is the number of items that a step adds.
	changes int
}

func cartLoads() []cartLoad {
	return []cartLoad{{"update", (*shopper).update, 1}, {"conflict", (*shopper).conflict, 2}, {"operation", (*shopper).operate, 1}}
}

// shopper changes one cart through all nodes in turn, and checks each read.
type shopper struct {
	clients    []*client
	resolver   cartResolver
	path       string
	quantities []int
	// changes counts the added items. It selects the next node and the next product.
	changes int
}

// newShopper creates a cart in the resolver's keyspace, and warms up each node with the load.
func newShopper(clients []*client, r cartResolver, l cartLoad, size cartSize) *shopper {
	s := &shopper{clients: clients, resolver: r, path: fmt.Sprintf("/v1/kv/%s/%s-%d", r.name, l.name, size.bytes)}
	for product := range size.bytes / len(`"sku-0000000":1,`) {
		s.quantities = append(s.quantities, 1+product%9)
	}
	c := s.client(0)
	c.begin(http.MethodPut, s.path)
	c.header("Content-Type", "application/json")
	c.send(encodeCart(s.quantities), http.StatusNoContent)
	for range clients {
		l.step(s)
	}
	return s
}

func skuOf(product int) string { return fmt.Sprintf("sku-%07d", 31*product) }

// encodeCart sorts the products and writes no spaces, as all resolvers do.
func encodeCart(quantities []int) []byte {
	b := []byte(`{"items":{`)
	for product, quantity := range quantities {
		b = fmt.Appendf(b, `"%s":%d,`, skuOf(product), quantity)
	}
	return append(b[:len(b)-1], "}}"...)
}

func (s *shopper) client(offset int) *client { return s.clients[(s.changes+offset)%len(s.clients)] }

// addItem changes the expected cart, and returns the product.
func (s *shopper) addItem() int {
	s.changes++
	product := 7 * s.changes % len(s.quantities)
	s.quantities[product]++
	return product
}

// read checks the cart, and leaves its context in c.
func (s *shopper) read(c *client) {
	c.get(s.path)
	if want := encodeCart(s.quantities); !bytes.Equal(c.body, want) {
		c.t.Fatalf("%s after %d changes: got %.300s, want %.300s", s.path, s.changes, c.body, want)
	}
}

func (s *shopper) update() { s.updateConcurrently(s.client(0)) }

// conflict leaves two siblings, which the next reads merge.
func (s *shopper) conflict() { s.updateConcurrently(s.client(0), s.client(1)) }

// updateConcurrently lets all clients read the cart, and then lets each write it with one more item.
func (s *shopper) updateConcurrently(clients ...*client) {
	for _, c := range clients {
		s.read(c)
	}
	base := slices.Clone(s.quantities)
	for _, c := range clients {
		cart := slices.Clone(base)
		cart[s.addItem()]++
		c.replaceCart(s.path, c.context, encodeCart(cart), s.changes)
	}
}

func (s *shopper) operate() {
	c := s.client(0)
	operation := fmt.Appendf(nil, `{"add":{"%s%s":1}}`, s.resolver.itemPath, skuOf(s.addItem()))
	c.begin(http.MethodPost, s.path)
	c.header("Content-Type", "application/json")
	c.numberHeader("Idempotency-Key", "SHOPPERSHOPPER/", s.changes)
	c.send(operation, http.StatusNoContent)
}
