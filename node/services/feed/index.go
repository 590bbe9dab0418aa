package feed

import "maps"

// entry is the place of a value under one key of an index. The entries of a key form a ring, so removing one takes
// constant time, however many watchers share the key.
type entry[T any] struct {
	value      T
	prev, next *entry[T]
}

// index has the values of each key, in the order of their arrival. The zero value is empty.
type index[T any] struct {
	first map[string]*entry[T]
	// peak is for shrunk.
	peak int
}

// add puts v under key, with e as its place. The caller provides e, so that a watch allocates all its entries at once.
func (x *index[T]) add(key string, v T, e *entry[T]) {
	if first := x.first[key]; first != nil {
		*e = entry[T]{value: v, prev: first.prev, next: first}
		e.prev.next, e.next.prev = e, e
		return
	}
	if x.first == nil {
		x.first = make(map[string]*entry[T])
	}
	*e = entry[T]{value: v, prev: e, next: e}
	x.first[key] = e
}

// remove undoes one call of add.
func (x *index[T]) remove(key string, e *entry[T]) {
	e.prev.next, e.next.prev = e.next, e.prev
	switch {
	case e.next == e:
		delete(x.first, key)
		x.first = shrunk(x.first, &x.peak)
	case x.first[key] == e:
		x.first[key] = e.next
	}
	*e = entry[T]{} // a closed watcher must not keep the others in memory
}

// appendValues appends the values of a key to dst.
func (x *index[T]) appendValues(dst []T, key string) []T {
	first := x.first[key]
	for e := first; e != nil; e = e.next {
		dst = append(dst, e.value)
		if e.next == first {
			break
		}
	}
	return dst
}

// prefixIndex finds the values whose prefix matches a key, with one lookup per distinct prefix length.
// The zero value is empty.
type prefixIndex[T any] struct {
	byPrefix index[T]
	// lengths counts the values by the length of their prefix.
	lengths map[int]int
}

func (x *prefixIndex[T]) add(prefix string, v T, e *entry[T]) {
	if x.lengths == nil {
		x.lengths = make(map[int]int)
	}
	x.byPrefix.add(prefix, v, e)
	x.lengths[len(prefix)]++
}

// remove undoes one call of add.
func (x *prefixIndex[T]) remove(prefix string, e *entry[T]) {
	x.byPrefix.remove(prefix, e)
	x.lengths[len(prefix)]--
	if x.lengths[len(prefix)] == 0 {
		delete(x.lengths, len(prefix))
	}
}

// match returns the values whose prefix matches key, in a new slice.
func (x *prefixIndex[T]) match(key []byte) (values []T) {
	for n := range x.lengths {
		if n <= len(key) {
			values = x.byPrefix.appendValues(values, string(key[:n]))
		}
	}
	return values
}

// shrunk returns m, or a copy once m has lost three quarters of its entries. Call it after deletions, with a peak
// that belongs to m. A map keeps the memory of its largest size, so each keyspace that still has a watcher would
// otherwise keep the memory of the most keys that it ever had, outside the limit for watched keys.
func shrunk[K comparable, V any](m map[K]V, peak *int) map[K]V {
	const minPeak = 64
	*peak = max(*peak, len(m))
	if *peak < minPeak || len(m) > *peak/4 {
		return m
	}
	*peak = len(m)
	small := make(map[K]V, len(m))
	maps.Copy(small, m)
	return small
}
