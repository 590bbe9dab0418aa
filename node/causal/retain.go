package causal

import (
	"bytes"
	"slices"
	"strings"
	"unsafe"
)

// Retain returns what DecodeObject(encoded) would, given that encoded is the encoding of o, but does
// not rebuild the past from its deltas. It shares the past versions that o has in common with previous,
// which must come from DecodeObject or Retain, and copies the others. The result thus holds on to
// no message, and to no encoding but this one.
func (o Object) Retain(encoded []byte, previous Object) (Object, error) {
	d := decoder{b: encoded}
	out, _, _ := d.siblings()
	if d.err != nil {
		return Object{}, d.err
	}
	out.Past = slices.Grow(out.Past, len(o.Past))
	rest := previous.Past // in the same order as o.Past
	for i := range o.Past {
		v := &o.Past[i]
		if j := indexOfCopy(rest, v); j >= 0 {
			out.Past, rest = append(out.Past, rest[j]), rest[j+1:]
		} else {
			out.Past = append(out.Past, v.clonePast())
		}
		refreshDelta(out.Past)
	}
	return out, nil
}

// refreshDelta makes the last version remember its delta from the one above it. The first version
// remembers none, because that would hold on to the encoding of the siblings.
func refreshDelta(past []Version) {
	v := &past[len(past)-1]
	var above, value []byte
	if len(past) > 1 {
		above, value = past[len(past)-2].Bytes, v.Bytes
	}
	if !v.History.delta.describes(above, value) {
		v.History = new(*v.History) // the original may be shared
		v.History.delta = newDelta(above, value)
	}
}

// indexOfCopy returns the index of the past version that has the same History pointer as v and equal
// fields, or -1.
func indexOfCopy(past []Version, v *Version) int {
	for i := range past {
		if w := &past[i]; w.History == v.History && w.Label.Equal(v.Label) && w.Resolver == v.Resolver && w.Compare(v.Value) == 0 {
			return i
		}
	}
	return -1
}

// clonePast returns a copy of a past version that shares no memory with it.
func (v Version) clonePast() Version {
	h := *v.History
	h.Seen, h.base, h.delta = Basis{slices.Clone(h.Seen.Context), slices.Clone(h.Seen.Dots)}, bytes.Clone(h.base), delta{}
	v.History, v.Label = &h, slices.Clone(v.Label)
	v.Bytes, v.ContentType, v.Metadata = bytes.Clone(v.Bytes), strings.Clone(v.ContentType), slices.Clone(v.Metadata)
	for i, f := range v.Metadata {
		v.Metadata[i] = Field{strings.Clone(f.Name), strings.Clone(f.Value)}
	}
	return v
}

// PastMemoryBytes returns the memory of o.Past after DecodeObject or Retain, rounded up.
func (o Object) PastMemoryBytes() int {
	n := allocatedBytes(len(o.Past) * int(unsafe.Sizeof(Version{})))
	for i := range o.Past {
		v, h := &o.Past[i], o.Past[i].History
		// The decoder reserves a counter for each actor of a small context.
		counters := max(cap(h.Seen.Context), min(len(o.Context), maxLinearSearch))
		n += allocatedBytes(int(unsafe.Sizeof(*h))) + allocatedBytes(counters*int(unsafe.Sizeof(Seen{}))) +
			sliceBytes(v.Label) + sliceBytes(h.Seen.Dots) + sliceBytes(v.Metadata) +
			allocatedBytes(len(h.base)) + allocatedBytes(len(v.Bytes)) + allocatedBytes(len(v.ContentType))
		for _, f := range v.Metadata {
			n += allocatedBytes(len(f.Name)) + allocatedBytes(len(f.Value))
		}
	}
	return n
}

func sliceBytes[T any](s []T) int {
	var element T
	return allocatedBytes(cap(s) * int(unsafe.Sizeof(element)))
}

// allocatedBytes adds what the allocator's size classes may waste: up to 15 bytes of a small
// allocation, and about an eighth of a larger one.
func allocatedBytes(n int) int {
	if n <= 256 {
		return (n + 15) &^ 15
	}
	return n + n/8
}
