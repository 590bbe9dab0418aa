package merge3_test

import (
	"errors"
	"fmt"

	"dynamo/resolver/guest/features"
	"dynamo/resolver/guest/merge3"
)

type product struct {
	Stock int64 `json:"stock"`
}

// Two clients have read base, and have written older and newer. Both changes count.
func merge(base, older, newer product) (product, error) {
	return product{Stock: older.Stock + newer.Stock - base.Stock}, nil
}

func validate(p product) error {
	if p.Stock < 0 {
		return errors.New("the stock must not be negative")
	}
	return nil
}

// A module registers its functions during initialization, because its main function never runs.
var (
	_ = merge3.ValidatedJSON(merge, validate)
	_ = features.Enable(features.Options{MergesDeletes: true})
)

// The functions are ordinary Go, so a test needs neither WebAssembly nor a cluster.
func Example() {
	// Of 10 items, one client sells 3, while another adds 5.
	fmt.Println(merge(product{Stock: 10}, product{Stock: 7}, product{Stock: 15}))

	// The store refuses this PUT.
	fmt.Println(validate(product{Stock: -1}))
	// Output:
	// {12} <nil>
	// the stock must not be negative
}
