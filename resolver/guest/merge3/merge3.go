// Package merge3 turns a three-way merge of ordinary values into a resolver.
//
//	type poll struct {
//		Votes int64 `json:"votes"`
//	}
//
//	var _ = merge3.JSON(merge)
//
//	func merge(base, older, newer poll) (poll, error) {
//		return poll{Votes: older.Votes + newer.Votes - base.Votes}, nil
//	}
//
// Two clients have read base, and have written older and newer. The function must be deterministic, but
// need not be commutative or associative, and it may modify its arguments. If it returns an error, the
// store keeps both values. A strict keyspace refuses a value v for which merge(v, v, v) fails.
//
// The package orders the sides in the same way on every node, and returns one side if the other is
// unchanged. If the base is unknown, it takes the newest value, and the store marks the result as inexact.
//
// Package guest describes how to build the module. Package features adds samples, operations and deletes.
// Importing merge3 declares the module to be a three-way resolver.
package merge3

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"dynamo/resolver/guest"
)

// Bytes registers a merge of encoded values. Call it once, in the initializer of a package-level variable.
//
// base is nil for a new key. With the option MergesDeletes of package features, a side that has deleted the
// key is nil too, and an empty result then deletes the key.
func Bytes(merge func(base, older, newer []byte) ([]byte, error)) guest.Registered {
	return guest.RequestResolver(adapter(merge).resolve)
}

// adapter makes a three-way function keep the merge laws.
type adapter func(base, older, newer []byte) ([]byte, error)

func (merge adapter) resolve(r guest.Request) (guest.Result, error) {
	sides := slices.SortedFunc(slices.Values(r.Siblings), oldestFirst)
	if r.Ancestor == nil && !r.New {
		return merge.takeNewest(sides)
	}
	if len(sides) != 2 {
		return guest.Result{}, errors.New("a merge with an ancestor needs two siblings")
	}
	older, newer := &sides[0], &sides[1]
	olderUnchanged, newerUnchanged := sameValue(older, r.Ancestor), sameValue(newer, r.Ancestor)
	// The law check asks for the function's own result with three equal values that have no time.
	isLawCheck := olderUnchanged && newerUnchanged && newer.TimeMs == 0
	if olderUnchanged && !isLawCheck {
		return resultOf(newer), nil
	}
	if newerUnchanged && !isLawCheck {
		return resultOf(older), nil
	}
	merged, err := merge(valueOf(r.Ancestor), valueOf(older), valueOf(newer))
	if err != nil {
		return guest.Result{}, err
	}
	if len(merged) == 0 && (older.Deleted || newer.Deleted) {
		return guest.Deleted(), nil
	}
	return guest.Value(cmp.Or(newer.ContentType, older.ContentType), merged), nil
}

// takeNewest merges sorted siblings whose changes are unknown. It calls the function only so that it can
// refuse a value, which is how a strict keyspace validates a write.
func (merge adapter) takeNewest(siblings []guest.Sibling) (guest.Result, error) {
	var newest *guest.Sibling
	for _, s := range siblings {
		if !sameValue(&s, newest) {
			if _, err := merge(bytes.Clone(s.Value), bytes.Clone(s.Value), bytes.Clone(s.Value)); err != nil {
				return guest.Result{}, err
			}
		}
		newest = &s
	}
	return resultOf(newest), nil
}

// oldestFirst is a total order, so all nodes pass two siblings to the function in the same roles.
func oldestFirst(a, b guest.Sibling) int {
	switch {
	case a.TimeMs != b.TimeMs:
		return cmp.Compare(a.TimeMs, b.TimeMs)
	case a.Deleted && !b.Deleted:
		return -1
	case b.Deleted && !a.Deleted:
		return 1
	}
	return cmp.Or(bytes.Compare(a.Value, b.Value), cmp.Compare(a.ContentType, b.ContentType))
}

func hasValue(s *guest.Sibling) bool { return s != nil && !s.Deleted }

func sameValue(a, b *guest.Sibling) bool {
	return hasValue(a) && hasValue(b) && bytes.Equal(a.Value, b.Value)
}

// valueOf returns nil if there is no value. An empty value is a slice of the request, and so is not nil.
func valueOf(s *guest.Sibling) []byte {
	if !hasValue(s) {
		return nil
	}
	return s.Value
}

func resultOf(s *guest.Sibling) guest.Result {
	if !hasValue(s) {
		return guest.Deleted()
	}
	return guest.Value(s.ContentType, s.Value)
}
