package main

import (
	"errors"
	"slices"

	"dynamo/resolver/guest/features"
	"dynamo/resolver/guest/merge3"
)

var _ = features.Enable(features.Options{MergesDeletes: true})

var _ = merge3.Bytes(func(base, older, newer []byte) ([]byte, error) {
	switch string(older) {
	case "!":
		return nil, errors.New("refused")
	case "0":
		return nil, nil
	}
	return slices.Concat(show(base), show(older), show(newer)), nil
})

func show(value []byte) []byte {
	if value == nil {
		return []byte("-")
	}
	return value
}

func main() {}
