// Command command-go is the cart merge as a program: a request in JSON on standard input, the answer in
// JSON on standard output.
//
//	GOOS=wasip1 GOARCH=wasm go build -ldflags=-s -o cart.wasm .
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"dynamo/examples/cart-merge/cart"
)

// request is what of the store's request a cart needs. In JSON, Go's []byte is base64.
type request struct {
	Ancestor *sibling  `json:"ancestor"` // the cart that the siblings were made of, if the store knows it
	New      bool      `json:"new"`      // there was no cart before
	Siblings []sibling `json:"siblings"`
}

type sibling struct {
	Value []byte `json:"value_base64"`
}

type response struct {
	Status      string `json:"status"`
	Value       []byte `json:"value_base64,omitempty"`
	ContentType string `json:"content_type,omitempty"`
	Message     string `json:"message,omitempty"`
}

func main() {
	if err := run(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "cart:", err) // to the store's log
		os.Exit(1)
	}
}

func run(in io.Reader, out io.Writer) error {
	var req request
	if err := json.NewDecoder(in).Decode(&req); err != nil {
		return fmt.Errorf("request: %w", err)
	}
	return json.NewEncoder(out).Encode(answer(req))
}

// answer adds up what both sides changed where the store knows the cart that they were made of.
func answer(req request) response {
	values := make([][]byte, 0, len(req.Siblings))
	for _, s := range req.Siblings {
		values = append(values, s.Value)
	}
	before := []byte(`{"items":{}}`) // where there was no cart
	if req.Ancestor != nil {
		before = req.Ancestor.Value
	}
	if (req.Ancestor != nil || req.New) && len(values) == 2 {
		if merged, err := cart.MergeFrom(before, values[0], values[1]); !errors.Is(err, cart.ErrAncestor) {
			return respond(merged, err)
		}
	}
	return respond(cart.Merge(values))
}

func respond(merged []byte, err error) response {
	if err != nil {
		return response{Status: "error", Message: err.Error()}
	}
	return response{Status: "value", Value: merged, ContentType: cart.ContentType}
}
