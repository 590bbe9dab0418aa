package causal

import (
	"bytes"
	"encoding/binary"
	"math/bits"
)

// commonAffixes returns the length of the common prefix of a and b, and of the common suffix of the
// rest.
func commonAffixes(a, b []byte) (prefix, suffix int) {
	const chunk = 128 // compared with vector instructions
	n := min(len(a), len(b))
	for prefix+chunk <= n && string(a[prefix:][:chunk]) == string(b[prefix:][:chunk]) {
		prefix += chunk
	}
	for prefix+8 <= n {
		if x := binary.LittleEndian.Uint64(a[prefix:]) ^ binary.LittleEndian.Uint64(b[prefix:]); x != 0 {
			prefix += bits.TrailingZeros64(x) / 8
			break
		}
		prefix += 8
	}
	for prefix < n && a[prefix] == b[prefix] {
		prefix++
	}
	a, b, n = a[prefix:], b[prefix:], n-prefix
	for suffix+chunk <= n && string(a[len(a)-suffix-chunk:][:chunk]) == string(b[len(b)-suffix-chunk:][:chunk]) {
		suffix += chunk
	}
	for suffix+8 <= n {
		if x := binary.LittleEndian.Uint64(a[len(a)-suffix-8:]) ^ binary.LittleEndian.Uint64(b[len(b)-suffix-8:]); x != 0 {
			suffix += bits.LeadingZeros64(x) / 8
			break
		}
		suffix += 8
	}
	for suffix < n && a[len(a)-1-suffix] == b[len(b)-1-suffix] {
		suffix++
	}
	return prefix, suffix
}

// appendSeen appends a writer's basis, which may include dots and actors that are not in c.
func appendSeen(dst []byte, c Context, seen Basis) []byte {
	for i := range c {
		dst = binary.AppendUvarint(dst, min(seen.Context.Counter(c[i].Actor), c[i].Counter))
	}
	return appendLooseDots(dst, seen.Dots.Union(seen.dotsNotIn(c)))
}

// history reads v.History.
func (d *decoder) history(c Context, flags byte, v *Version) {
	if flags&flagTraced == 0 {
		if flags&flagSawAll != 0 {
			d.fail("flag sawAll without flag traced")
		}
		return
	}
	h := new(History)
	h.Seen.Context = c
	if flags&flagSawAll == 0 {
		h.Seen = d.seen(c)
	}
	h.Weight = d.uvarint()
	if d.err == nil && (!h.Seen.seesDots(v.Label) || h.Weight < uint64(len(v.Bytes)/pastShare) || h.Weight > 1<<32) {
		d.fail("history without its version")
	}
	v.History = h
}

func (d *decoder) seen(c Context) Basis {
	b := Basis{Context: make(Context, 0, min(len(c), maxLinearSearch))}
	for _, s := range c {
		switch n := d.uvarint(); {
		case n > s.Counter:
			d.fail("seen beyond the context")
		case n > 0:
			b.Context = append(b.Context, Seen{s.Actor, n})
		}
	}
	if written := d.looseDots(); len(written) > 0 {
		b = Basis{b.Context, written}.normal()
		if !b.Dots.Union(b.dotsNotIn(c)).Equal(written) {
			d.fail("history not canonical")
		}
	}
	if len(b.Dots) == 0 && b.Context.Equal(c) {
		d.fail("history of the whole context without flag sawAll")
	}
	return b
}

// differenceParts reads a value that is encoded as a difference from above, and returns its prefix,
// middle and suffix.
func (d *decoder) differenceParts(above []byte) [3][]byte {
	prefix, suffix := d.uvarint(), d.uvarint()
	middle := d.take(d.uvarint())
	n := uint64(len(above))
	if d.err != nil || prefix > n || suffix > n-prefix {
		d.fail("delta prefix and suffix exceed the base")
		return [3][]byte{}
	}
	return [3][]byte{above[:prefix], middle, above[n-suffix:]}
}

// difference decodes a value that is stored as a delta from above. To be canonical, the delta must
// use the longest possible common prefix and suffix.
func (d *decoder) difference(above []byte) []byte {
	parts := d.differenceParts(above)
	var out []byte
	if len(parts[0])+len(parts[1])+len(parts[2]) > 0 {
		out = bytes.Join(parts[:], nil) // unlike slices.Concat, it does not clear the memory first
	}
	prefix, suffix, n := len(parts[0]), len(parts[2]), min(len(above), len(out))
	if (prefix < n && above[prefix] == out[prefix]) || (prefix+suffix < n && above[len(above)-1-suffix] == out[len(out)-1-suffix]) {
		d.fail("delta prefix or suffix is not maximal")
	}
	return out
}

// past decodes o.Past, the superseded versions. It enforces MaxPastBytes, so that a small input
// cannot expand into a large allocation.
func (d *decoder) past(o *Object, known byte) {
	n := d.count(minVersionBytes - 1)
	if n > maxPastVersions {
		d.fail("more past versions than are kept")
	}
	if n == 0 || d.err != nil {
		return
	}
	o.Past = make([]Version, 0, n)
	above, weight := o.lastValue(), uint64(0)
	for range n {
		v := d.version(o.Context, known, above)
		switch k := len(o.Past); {
		case d.err != nil:
		case v.History == nil || containsLabel(o.Versions, v.Label) || containsLabel(o.Past, v.Label) || !v.Live.Equal(v.Label):
			d.fail("past version out of place")
		case k > 0 && comparePast(&o.Past[k-1], &v) >= 0:
			d.fail("past versions out of order")
		case weight >= MaxPastBytes:
			d.fail("more past versions than are kept")
		}
		if d.err != nil {
			return
		}
		v.Live = nil
		o.Past = append(o.Past, v)
		above, weight = &o.Past[len(o.Past)-1].Value, weight+pastOverhead+v.History.Weight
	}
}
