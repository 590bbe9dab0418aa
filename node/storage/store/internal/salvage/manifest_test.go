package salvage

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/record"

	"dynamo/internal/assert"
)

// writeManifest returns a log with records of the given sizes, and the offset at which each ends.
func writeManifest(t testing.TB, sizes ...int) (log []byte, ends []int) {
	var buf bytes.Buffer
	w, noise := record.NewWriter(&buf), rand.NewChaCha8([32]byte{})
	for _, size := range sizes {
		b := make([]byte, size)
		_, _ = noise.Read(b) // never fails
		if _, err := w.WriteRecord(b); err != nil {
			t.Fatal(err)
		}
		assert.OK(t, w.Flush())
		ends = append(ends, buf.Len())
	}
	return buf.Bytes(), ends
}

func TestReadManifest(t *testing.T) {
	// The second record ends 3 bytes before a block does, and the last one has three chunks.
	log, ends := writeManifest(t, 100, manifestBlockBytes-100-2*chunkHeaderBytes-3, 50, 60, 2*manifestBlockBytes)
	offsets := []int{0, 4, 6, 50, 2 * manifestBlockBytes, 2*manifestBlockBytes + 5, 3 * manifestBlockBytes, len(log) - 1}
	for _, end := range []int{ends[0], manifestBlockBytes, ends[2], ends[3]} {
		offsets = append(offsets, end, end+4, end+5, end+6, end+20)
	}
	if m, err := ReadManifest(bytes.NewReader(log)); err != nil || m != (Manifest{Records: len(ends)}) {
		t.Fatalf("intact: %+v, %v", m, err)
	}
	for _, at := range offsets {
		complete, atEnd := slices.BinarySearch(ends, at)
		if atEnd {
			complete++
		}
		want := Manifest{Records: complete, Torn: !atEnd && at != manifestBlockBytes}
		if m, err := ReadManifest(bytes.NewReader(log[:at])); (err != nil) != (complete == 0) || (err == nil && m != want) {
			t.Errorf("truncated at %d: got %+v, %v; want %+v", at, m, err, want)
		}
		flipped := bytes.Clone(log)
		flipped[at] ^= 1
		inLast := complete == len(ends)-1
		if m, err := ReadManifest(bytes.NewReader(flipped)); (err == nil) != inLast || (inLast && m != (Manifest{complete, true})) {
			t.Errorf("bit flipped at %d, after %d records: %+v, %v", at, complete, m, err)
		}
	}
}

// FuzzReadManifest appends arbitrary bytes to a valid record.
func FuzzReadManifest(f *testing.F) {
	log, ends := writeManifest(f, 10, 20, 30)
	f.Add(log[ends[0]:])
	f.Fuzz(func(t *testing.T, tail []byte) {
		m, _ := ReadManifest(bytes.NewReader(slices.Concat(log[:ends[0]], tail)))
		if m.Records < 1 || m.Records > 1+len(tail)/chunkHeaderBytes {
			t.Errorf("%+v", m)
		}
	})
}
