package main

import (
	"errors"
	"slices"

	"dynamo/resolver/guest/features"
	"dynamo/resolver/guest/merge3"
)

var _ = features.Enable(features.Options{MergesDeletes: true})

var _ = merge3.ValidatedBytes(merge, validate)

func validate(value []byte) error {
	if string(value) == "#" || value == nil {
		return errors.New("invalid")
	}
	return nil
}

func merge(base, older, newer []byte) ([]byte, error) {
	switch string(older) {
	case "!":
		return nil, errors.New("refused")
	case "0":
		return nil, nil
	}
	return slices.Concat(show(base), show(older), show(newer)), nil
}

func show(value []byte) []byte {
	if value == nil {
		return []byte("-")
	}
	return value
}

func main() {}
