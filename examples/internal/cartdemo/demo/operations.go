package demo

import (
	"context"
	"fmt"
	"time"

	"dynamo/client"
	"dynamo/examples/internal/cartdemo/shop"
)

const (
	// The same operations change both keys: one without a fault, and one during a network partition.
	connectedKey, splitKey = "connected", "split"
	tenApples              = `{"items":{"apples":10}}`

	// operationGap gives the operations of the two sides different times, by which the merge orders them.
	operationGap = 50 * time.Millisecond
)

// operation is a request of one side of the network partition.
type operation struct {
	who, body string
	n         shop.Node
	o         client.CallOptions
}

// operations returns those of the README. A sum of the sides' changes would leave 3 apples, and one machine leaves 1.
func (s *story) operations() []operation {
	alone := client.CallOptions{R: "1", W: "1"}
	return []operation{
		{"Alice", `{"add":{"apples":2}}`, s.nodes[0], alone},
		{"Bob  ", `{"remove":["apples"]}`, s.nodes[1], client.CallOptions{}},
		{"Alice", `{"add":{"apples":1}}`, s.nodes[0], alone},
	}
}

// operate checks that operations on both sides of a network partition end as they do without one.
func (s *story) operate(ctx context.Context, o Options) error {
	if o.Resolver != "" {
		return nil // it may have other operations, or none
	}
	s.title("Clients can also send operations, for a function that is written as for one machine")
	if err := s.printScript(`^export function update.*?^}`); err != nil {
		return err
	}
	for _, key := range []string{connectedKey, splitKey} {
		if err := s.write(ctx, s.nodes[0], key, tenApples, client.CallOptions{W: "all", IdempotencyKey: "create"}); err != nil {
			return err
		}
	}
	s.printf("one machine, n1, runs three operations on %s:", tenApples)
	var want string
	for i, op := range s.operations() {
		op.n, op.o = s.nodes[0], client.CallOptions{}
		cart, err := s.apply(ctx, connectedKey, i, op)
		if err != nil {
			return err
		}
		want = cart
	}

	alone, rest := s.nodes[:1], s.nodes[1:]
	s.printf("the network breaks again, %s | %s, and a second such cart gets the same operations:", shop.Names(alone), shop.Names(rest))
	if err := shop.Partition(ctx, alone, rest); err != nil {
		return err
	}
	for i, op := range s.operations() {
		time.Sleep(operationGap)
		if _, err := s.apply(ctx, splitKey, i, op); err != nil {
			return err
		}
	}

	s.printf("the network heals, and %s runs the operations again, in the order of their times:", s.resolverName())
	if err := shop.Partition(ctx, s.nodes, nil); err != nil {
		return err
	}
	for _, n := range s.nodes {
		v, err := s.read(ctx, n, splitKey, client.CallOptions{R: "all", Timeout: time.Second})
		if err != nil {
			return err
		}
		if string(v.Bytes) != want {
			return fmt.Errorf("%w: the cart via %s: expected %s, as on one machine, got %s", shop.ErrMismatch, n.Name, want, v.Bytes)
		}
		s.printf("  GET via %s  %s, as on one machine", n.Name, v.Bytes)
	}
	return nil
}

// apply runs the i-th operation on a key, and prints and returns the cart that its client then reads.
func (s *story) apply(ctx context.Context, key string, i int, op operation) (string, error) {
	o := op.o
	o.IdempotencyKey = fmt.Sprintf("demo/%d", i+1)
	err := s.retry(ctx, func(ctx context.Context) error { return op.n.Apply(ctx, demoKeyspace, key, []byte(op.body), o) })
	if err != nil {
		return "", err
	}
	v, err := s.read(ctx, op.n, key, op.o)
	if err != nil {
		return "", err
	}
	s.printf("  %s POST via %s  %-22s gives %s", op.who, op.n.Name, op.body, v.Bytes)
	return string(v.Bytes), nil
}
