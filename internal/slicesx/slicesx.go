// Package slicesx has the few functions on slices that the standard package slices lacks. None of
// them modifies its argument.
package slicesx

import "slices"

// Filter returns a new slice with the elements of s for which keep returns true, in their order. The
// result is nil only if s is nil.
func Filter[S ~[]E, E any](s S, keep func(E) bool) S {
	return Without(s, func(e E) bool { return !keep(e) })
}

// Without is the opposite of [Filter]: it leaves out the elements for which drop returns true.
func Without[S ~[]E, E any](s S, drop func(E) bool) S {
	return slices.DeleteFunc(slices.Clone(s), drop)
}

// All reports whether match returns true for every element of s. It is true for an empty slice.
func All[S ~[]E, E any](s S, match func(E) bool) bool {
	for _, e := range s {
		if !match(e) {
			return false
		}
	}
	return true
}

// Except returns a copy of s without the elements that equal v.
func Except[S ~[]E, E comparable](s S, v E) S {
	return Without(s, func(e E) bool { return e == v })
}
