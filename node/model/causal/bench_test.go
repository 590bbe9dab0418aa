package causal

import (
	"testing"

	"dynamo/internal/assert"
)

// siblings returns an object with one blind 100-byte write from each of n actors.
func siblings(first, n int) Object {
	var o Object
	for i := range n {
		o, _ = o.Put(nil, Actor{NodeID{byte(first + i)}, 1, 1}, Value{Bytes: make([]byte, 100), ContentType: "application/json"})
	}
	return o
}

func BenchmarkJoinEqual(b *testing.B) {
	o, p := siblings(1, 1), siblings(1, 1)
	b.ReportAllocs()
	for b.Loop() {
		_ = o.Join(p)
	}
}

func BenchmarkJoinTwoSiblings(b *testing.B) {
	o, p := siblings(1, 1), siblings(2, 1)
	b.ReportAllocs()
	for b.Loop() {
		_ = o.Join(p)
	}
}

func BenchmarkPut(b *testing.B) {
	o := siblings(1, 2)
	own := o.Context[0].Actor
	v := Value{Bytes: make([]byte, 100)}
	b.ReportAllocs()
	for b.Loop() {
		o.Put(o.Context, own, v)
	}
}

func BenchmarkAppendObject(b *testing.B) {
	o := siblings(1, 2)
	var buf []byte
	b.ReportAllocs()
	for b.Loop() {
		buf = AppendObject(buf[:0], o)
	}
}

func BenchmarkDecodeObject(b *testing.B) {
	enc := AppendObject(nil, siblings(1, 2))
	b.ReportAllocs()
	for b.Loop() {
		if _, err := DecodeObject(enc); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkReplicatedWrite is this package's share of an uncontended write to three replicas.
func BenchmarkReplicatedWrite(b *testing.B) {
	b.Run("plain", func(b *testing.B) { benchmarkReplicatedWrite(b, false) })
	b.Run("ancestors", func(b *testing.B) { benchmarkReplicatedWrite(b, true) })
}

func benchmarkReplicatedWrite(b *testing.B, ancestors bool) {
	put := func(o Object, n int) Object {
		v := Value{Bytes: make([]byte, 100), ContentType: "application/json", TimeMs: 1.8e12}
		v.Bytes[50] = byte(n)
		if ancestors {
			draft := Draft{Value: v, Change: Change{ID: WriteID{1, byte(n)}}, Seen: o.Basis().All()}
			o, _ = o.PutBatch(Batch{Drafts: []Draft{draft}}, writer(1+n%3))
		} else {
			o, _ = o.Put(o.Context, writer(1+n%3), v)
		}
		return o
	}
	encode := func(o Object) []byte {
		encoded := AppendObject(make([]byte, 0, SizeOf(o)), o)
		HashOf(encoded)
		return encoded
	}
	decode := func(encoded []byte) Object {
		o, err := DecodeObject(encoded)
		assert.OK(b, err)
		return o
	}
	var o Object
	for n := range 100 {
		o = put(o, n)
	}
	stored := encode(o)
	b.ReportAllocs()
	for b.Loop() {
		sent := encode(put(decode(stored), 100))
		for range 2 {
			encode(decode(stored).Join(decode(sent)))
		}
	}
}
