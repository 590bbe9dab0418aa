package exact_test

import (
	"fmt"

	"dynamo/resolver/guest/exact"
)

// Decode keeps the digits that a float64 would lose, and refuses a field that the merge would drop.
func ExampleDecode() {
	var order struct {
		ID any `json:"id"`
	}
	err := exact.Decode([]byte(`{"id":9007199254740993}`), &order)
	fmt.Println(order.ID, err)

	err = exact.Decode([]byte(`{"id":1,"note":"gift"}`), &order)
	fmt.Println(err)
	// Output:
	// 9007199254740993 <nil>
	// decode JSON: json: unknown field "note"
}
