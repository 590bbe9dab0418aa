package delta

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"dynamo/internal/assert"
)

// vector is a case of testdata/vectors.json, which every decoder of the format must pass.
type vector struct {
	Name, Error           string
	Source, Delta, Target hexBytes
}

type hexBytes []byte

func (h *hexBytes) UnmarshalText(text []byte) (err error) {
	*h, err = hex.AppendDecode(nil, text)
	return err
}

func readVectors(t testing.TB) []vector {
	t.Helper()
	text, err := os.ReadFile("testdata/vectors.json")
	assert.OK(t, err)
	var vectors []vector
	assert.OK(t, json.Unmarshal(text, &vectors))
	return vectors
}

func TestVectors(t *testing.T) {
	errs := map[string]error{"invalid": ErrInvalid, "wrong source": ErrWrongSource}
	for _, v := range readVectors(t) {
		got, err := Apply(v.Source, v.Delta)
		if !errors.Is(err, errs[v.Error]) || !bytes.Equal(got, v.Target) {
			t.Errorf("%s: got %q and error %v, want %q and error %q", v.Name, got, err, v.Target, v.Error)
		}
	}
}

// randomBytes returns n bytes with the given number of different values.
func randomBytes(r *rand.Rand, n, alphabet int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(r.IntN(alphabet))
	}
	return b
}

// edited returns a copy of b in which some short ranges are replaced, inserted or deleted.
func edited(r *rand.Rand, b []byte, edits int) []byte {
	const maxEditBytes = 20
	b = slices.Clone(b)
	for range edits {
		at := r.IntN(len(b) - maxEditBytes)
		b = slices.Replace(b, at, at+r.IntN(maxEditBytes), randomBytes(r, r.IntN(maxEditBytes), 256)...)
	}
	return b
}

// forRandomEdits calls check with sources, slightly edited targets and their deltas.
func forRandomEdits(t *testing.T, check func(r *rand.Rand, source, target, delta []byte, edits int)) {
	r := rand.New(rand.NewPCG(1, 2))
	for i := range 300 {
		alphabet := []int{1, 2, 256}[i%3]
		source := randomBytes(r, 4096+r.IntN(30_000), alphabet)
		edits := r.IntN(6)
		target := edited(r, source, edits)
		delta, ok := Append(nil, source, target)
		if !ok {
			t.Fatalf("case %d: no delta for %d edits of %d bytes", i, edits, len(source))
		}
		check(r, source, target, delta, edits)
	}
}

func TestSizeOfDeltaFollowsEdits(t *testing.T) {
	forRandomEdits(t, func(_ *rand.Rand, source, target, delta []byte, edits int) {
		got, err := Apply(source, delta)
		if err != nil || !bytes.Equal(got, target) || TargetBytes(delta) != len(target) {
			t.Fatalf("%d edits: the delta does not give the target: %v", edits, err)
		}
		if limit := 16 + 200*edits; len(delta) > limit {
			t.Fatalf("%d edits: the delta has %d bytes, want at most %d", edits, len(delta), limit)
		}
	})
}

func TestDamageNeverGivesAnotherTarget(t *testing.T) {
	forRandomEdits(t, func(r *rand.Rand, source, target, delta []byte, _ int) {
		flipped := slices.Clone(delta)
		flipped[r.IntN(len(flipped))] ^= 1 << r.IntN(8)
		for _, c := range []struct {
			name          string
			source, delta []byte
		}{
			{"edited source", edited(r, source, 1), delta},
			{"truncated source", source[:r.IntN(len(source))], delta},
			{"flipped bit", source, flipped},
			{"truncated delta", source, delta[:r.IntN(len(delta))]},
		} {
			got, err := Apply(c.source, c.delta)
			if err == nil && !bytes.Equal(got, target) {
				t.Fatalf("%s: got another target and no error", c.name)
			}
		}
	})
}

func TestMovedRangesAreCopied(t *testing.T) {
	source := randomBytes(rand.New(rand.NewPCG(1, 2)), 10_000, 256)
	target := slices.Concat(source[7001:], source[:7001], source[33:5000])
	delta, ok := Append([]byte("prefix"), source, target)
	if !ok || len(delta) > 32 {
		t.Fatalf("got %d bytes and %v, want three copies", len(delta), ok)
	}
	got, err := Apply(source, bytes.TrimPrefix(delta, []byte("prefix")))
	if err != nil || !bytes.Equal(got, target) {
		t.Errorf("the delta does not give the target: %v", err)
	}
}

func TestNoDeltaUnlessItPays(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	value := randomBytes(r, 4096, 256)
	for _, c := range []struct {
		name           string
		source, target []byte
	}{
		{"small source", value[:MinBytes-1], value[:MinBytes]},
		{"small target", value, value[:MinBytes-1]},
		{"unrelated", value, randomBytes(r, 4096, 256)},
		{"more than half is new", value, slices.Concat(value[:2000], randomBytes(r, 2100, 256))},
	} {
		got, ok := Append([]byte("prefix"), c.source, c.target)
		if ok || string(got) != "prefix" {
			t.Errorf("%s: got %d bytes and %v, want only the prefix", c.name, len(got), ok)
		}
	}
}

func FuzzApply(f *testing.F) {
	for _, v := range readVectors(f) {
		f.Add([]byte(v.Source), []byte(v.Delta))
	}
	f.Fuzz(func(t *testing.T, source, delta []byte) {
		target, err := Apply(source, delta)
		if err != nil {
			return
		}
		size, checksum, _, _ := readHeader(delta)
		if len(target) != size || crc32.ChecksumIEEE(target) != checksum {
			t.Errorf("the target of %d bytes does not match the header", len(target))
		}
	})
}

func FuzzRoundTrip(f *testing.F) {
	f.Add([]byte("a line of the source\n"), []byte("an insertion"), uint16(300))
	f.Fuzz(func(t *testing.T, pattern, insertion []byte, at uint16) {
		source := bytes.Repeat(pattern, 1+2*MinBytes/(len(pattern)+1))
		target := slices.Insert(slices.Clone(source), int(at)%(len(source)+1), insertion...)
		delta, ok := Append(nil, source, target)
		if !ok {
			return
		}
		got, err := Apply(source, delta)
		if err != nil || !bytes.Equal(got, target) {
			t.Errorf("the delta does not give the target: %v", err)
		}
	})
}

func BenchmarkAppend(b *testing.B) {
	r := rand.New(rand.NewPCG(1, 2))
	source := randomBytes(r, 100<<10, 256)
	for _, c := range []struct {
		name           string
		source, target []byte
	}{
		{"edited-100KiB", source, edited(r, source, 3)},
		{"unrelated-100KiB", source, randomBytes(r, 100<<10, 256)},
		{"unrelated-1KiB", source[:1<<10], randomBytes(r, 1<<10, 256)},
	} {
		b.Run(c.name, func(b *testing.B) {
			b.SetBytes(int64(len(c.target)))
			for b.Loop() {
				Append(nil, c.source, c.target)
			}
		})
	}
}
