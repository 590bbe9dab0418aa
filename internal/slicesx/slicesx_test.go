package slicesx_test

import (
	"reflect"
	"slices"
	"testing"

	"dynamo/internal/slicesx"
)

func TestPredicates(t *testing.T) {
	isEven := func(n int) bool { return n%2 == 0 }
	// Nil and empty slices differ, because callers encode the results as JSON.
	for _, c := range []struct {
		in, even, odd []int
		allEven       bool
	}{
		{in: nil, even: nil, odd: nil, allEven: true},
		{in: []int{}, even: []int{}, odd: []int{}, allEven: true},
		{in: []int{4, 2}, even: []int{4, 2}, odd: []int{}, allEven: true},
		{in: []int{4, 3, 2, 1}, even: []int{4, 2}, odd: []int{3, 1}},
	} {
		before := slices.Clone(c.in)
		even := slicesx.Filter(c.in, isEven)
		if !reflect.DeepEqual(even, c.even) {
			t.Errorf("Filter(%v) = %#v, want %#v", before, even, c.even)
		}
		odd := slicesx.Without(c.in, isEven)
		if !reflect.DeepEqual(odd, c.odd) {
			t.Errorf("Without(%v) = %#v, want %#v", before, odd, c.odd)
		}
		if got := slicesx.All(c.in, isEven); got != c.allEven {
			t.Errorf("All(%v) = %v", before, got)
		}
		clear(even)
		clear(odd)
		if !slices.Equal(c.in, before) {
			t.Errorf("the argument %v was modified, or shares memory with a result", before)
		}
	}
}
