package feed

import "slices"

// prefixIndex finds the values whose prefix matches a key, with one lookup per distinct prefix length.
// The zero value is empty.
type prefixIndex[T comparable] struct {
	byPrefix map[string][]T
	// lengths counts the values by the length of their prefix.
	lengths map[int]int
}

func (x *prefixIndex[T]) add(prefix string, v T) {
	if x.byPrefix == nil {
		x.byPrefix, x.lengths = make(map[string][]T), make(map[int]int)
	}
	x.byPrefix[prefix] = append(x.byPrefix[prefix], v)
	x.lengths[len(prefix)]++
}

// remove undoes one call of add.
func (x *prefixIndex[T]) remove(prefix string, v T) {
	removeValue(x.byPrefix, prefix, v)
	x.lengths[len(prefix)]--
	if x.lengths[len(prefix)] == 0 {
		delete(x.lengths, len(prefix))
	}
}

// match returns the values whose prefix matches key, in a new slice.
func (x *prefixIndex[T]) match(key []byte) (values []T) {
	for n := range x.lengths {
		if n <= len(key) {
			values = append(values, x.byPrefix[string(key[:n])]...)
		}
	}
	return values
}

func removeValue[T comparable](m map[string][]T, key string, v T) {
	if m[key] = slices.DeleteFunc(m[key], func(other T) bool { return other == v }); len(m[key]) == 0 {
		delete(m, key)
	}
}
