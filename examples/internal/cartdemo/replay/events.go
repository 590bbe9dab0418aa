package replay

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"unicode/utf8"

	"dynamo/internal/textfile"
)

// csvHeader is the usual header of a file of events. Only customer, sku and quantity are used.
const csvHeader = "time,customer,invoice,sku,quantity"

// Limits of an event. They keep keys valid and carts reasonably small.
const (
	maxCustomerBytes = 1024
	maxSKUBytes      = 256
	maxEventQuantity = 1 << 31
)

// event adds quantity of sku to a customer's cart. A negative quantity is a return.
type event struct {
	customer, sku string
	quantity      int64
}

// readEvents reads a file of events, at most limit of them (0 = all).
func readEvents(name string, limit int) (_ []event, err error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	events, err := parseEvents(f, limit)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return events, nil
}

// parseEvents reads events with the CSV reader of "dynamo import". An error names the line.
func parseEvents(in io.Reader, limit int) ([]event, error) {
	warn := func(format string, args ...any) { fmt.Fprintf(os.Stderr, "warning: "+format+"\n", args...) }
	text, err := textfile.NewReader(in, textfile.Options{Warn: warn})
	if err != nil {
		return nil, err
	}
	table, err := textfile.NewTable(text, textfile.Layout{}, "customer", "sku", "quantity")
	if err != nil {
		return nil, err
	}
	customer, sku, quantity := table.Required[0], table.Required[1], table.Required[2]
	var events []event
	for limit == 0 || len(events) < limit {
		row, err := table.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		e, err := parseEvent(row.Cells[customer].Trimmed(), row.Cells[sku].Trimmed(), row.Cells[quantity].Trimmed())
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", row.Line, err)
		}
		events = append(events, e)
	}
	if len(events) == 0 {
		return nil, errors.New("there are no events in it")
	}
	return events, nil
}

func parseEvent(customer, sku, amount string) (event, error) {
	if customer == "" || len(customer) > maxCustomerBytes {
		return event{}, fmt.Errorf("the customer must have 1 to %d bytes", maxCustomerBytes)
	}
	if sku == "" || len(sku) > maxSKUBytes || strings.ContainsRune(sku, utf8.RuneError) {
		return event{}, fmt.Errorf("the SKU must be proper text of 1 to %d bytes", maxSKUBytes)
	}
	quantity, err := strconv.ParseInt(amount, 10, 64)
	if err != nil || quantity > maxEventQuantity || quantity < -maxEventQuantity {
		return event{}, fmt.Errorf("the quantity must be an integer from -%d to %d, not %.40q", maxEventQuantity, maxEventQuantity, amount)
	}
	return event{customer: customer, sku: sku, quantity: quantity}, nil
}

// task is an event and the nodes, by index, through which it is read and written.
type task struct {
	event
	readVia, writeVia int
	// turn is nil without --removals.
	turn *turn
}

// assignNodes picks the nodes for each event, deterministically for a seed. The items of a purchase
// are adjacent in the file, and clients process adjacent events concurrently. Such events are written
// through different nodes, to provoke conflicts.
func assignNodes(events []event, nodes int, seed uint64) []task {
	random := rand.New(rand.NewPCG(seed, 0))
	tasks := make([]task, len(events))
	for i, e := range events {
		t := task{event: e, readVia: random.IntN(nodes), writeVia: random.IntN(nodes)}
		if i > 0 && nodes > 1 && tasks[i-1].customer == e.customer && tasks[i-1].writeVia == t.writeVia {
			t.writeVia = (t.writeVia + 1 + random.IntN(nodes-1)) % nodes
		}
		tasks[i] = t
	}
	return tasks
}
