package plugins_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf16"

	"pgregory.net/rapid"

	"dynamo/internal/assert"
	"dynamo/plugins"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

const octetStream = "application/octet-stream"

func yjsResult(resp resolver.Response, err error) ([]byte, error) {
	if err == nil && (resp.Status != resolver.StatusValue || resp.ContentType != octetStream) {
		err = fmt.Errorf("unexpected response %+v", resp)
	}
	return resp.Payload, err
}

func mergeYjs(m *resolver.Module, updates ...[]byte) ([]byte, error) {
	req := resolver.Request{Keyspace: "ks"}
	for _, update := range updates {
		req.Siblings = append(req.Siblings, resolver.Sibling{Value: update})
	}
	resp, _, err := m.Merge(context.Background(), req, 0)
	return yjsResult(resp, err)
}

// updateYjs runs an operation on value, which is nil if the key has none.
func updateYjs(m *resolver.Module, value, update []byte) ([]byte, error) {
	req := resolver.UpdateRequest{Value: resolver.Sibling{Value: value, Deleted: value == nil}, Operation: update, ID: "a"}
	resp, _, err := m.Update(context.Background(), req, 0)
	return yjsResult(resp, err)
}

// The first byte of a struct: its content, and whether it has a left or right neighbour.
const (
	yGC, yDeleted, yJSON, yString, yEmbed, yType, yAny, yDoc, ySkip = 0, 1, 2, 4, 5, 7, 8, 9, 10
	yRight, yLeft                                                   = 64, 128
)

// The tags of values.
const yArray, yObject, yFloat32, yInteger, yNull = 117, 118, 124, 125, 126

// y encodes parts of an update. A byte and a []byte are copied, an int is a varint, and a string gets
// its length in front.
func y(parts ...any) (b []byte) {
	for _, part := range parts {
		switch p := part.(type) {
		case byte:
			b = append(b, p)
		case []byte:
			b = append(b, p...)
		case int:
			b = binary.AppendUvarint(b, uint64(p))
		case string:
			b = append(binary.AppendUvarint(b, uint64(len(p))), p...)
		}
	}
	return b
}

// yFirst is a struct without neighbours in the root type "t".
func yFirst(content byte, data ...any) []byte { return y(content, 1, "t", y(data...)) }

// yAfter is a struct whose left neighbour has the given clock of client 7.
func yAfter(clock int, content byte, data ...any) []byte {
	return y(content|yLeft, 7, clock, y(data...))
}

// yStructs is the structs of client 7, starting at clock.
func yStructs(clock int, structs ...[]byte) []byte {
	return y(1, len(structs), 7, clock, slices.Concat(structs...))
}

// yDeletes is a delete set with one range of client 7.
func yDeletes(clock, n int) []byte { return y(1, 7, 1, clock, n) }

// yOne is an update with one struct.
func yOne(content byte, data ...any) []byte { return y(yStructs(0, yFirst(content, data...)), 0) }

func TestYjsMerges(t *testing.T) {
	m := load(t, newRuntime(t), "yjs")
	ab, ba := y(byte(yObject), 2, "a", byte(yNull), "b", byte(yInteger), 1), y(byte(yObject), 2, "b", byte(yFloat32), []byte{0x3f, 0x80, 0, 0}, "a", byte(yNull))
	for _, c := range []struct {
		name       string
		a, b, want []byte
	}{
		{"empty", y(0, 0), y(0, 0), y(0, 0)},
		{"typing", yOne(yString, "té"), y(yStructs(2, yAfter(1, yString, "a")), 0), yOne(yString, "téa")},
		{"overlap", yOne(yString, "té"), y(yStructs(1, yAfter(0, yString, "éa")), 0), yOne(yString, "téa")},
		{
			"gap", yOne(yString, "t"), y(yStructs(3, yAfter(2, yString, "s")), 0),
			y(yStructs(0, yFirst(yString, "t"), y(ySkip, 2), yAfter(2, yString, "s")), 0),
		},
		{
			"53-bit client", yOne(yString, "a"), y(1, 1, 1<<53-1, 0, yFirst(yString, "b"), 0),
			y(2, 1, 1<<53-1, 0, yFirst(yString, "b"), 1, 7, 0, yFirst(yString, "a"), 0),
		},
		{
			"deleted text is dropped", yOne(yString, "a😀b"), y(0, yDeletes(1, 2)),
			y(yStructs(0, yFirst(yString, "a"), yAfter(0, yDeleted, 2), yAfter(2, yString, "b")), yDeletes(1, 2)),
		},
		{"deletions before their text", y(0, yDeletes(1, 2)), y(0, yDeletes(3, 4)), y(0, yDeletes(1, 6))},
		{"garbage collected", yOne(yString, "ab"), y(yStructs(0, y(yGC, 2)), 0), y(yStructs(0, y(yGC, 2)), yDeletes(0, 2))},
		{
			"half of a surrogate pair deleted", yOne(yString, "a😀b"), y(0, yDeletes(1, 1)),
			y(yStructs(0, yFirst(yString, "a"), yAfter(0, yDeleted, 1), yAfter(1, yString, "\ufffdb")), yDeletes(1, 1)),
		},
		{"one side split a surrogate pair", yOne(yString, "😀😎😀"), yOne(yString, "😀\ufffd\ufffd😀"), yOne(yString, "😀\ufffd\ufffd😀")},
		{"a split after an unpaired surrogate", yOne(yString, "\ufffdab"), yOne(yString, "\ufffd\ufffdb"), yOne(yString, "\ufffd\ufffdb")},
		{"two encodings of a value", yOne(yAny, 2, ab, ba), yOne(yAny, 2, ba, ab), yOne(yAny, 2, ba, ba)},
		{"two encodings of JSON", yOne(yEmbed, `{"a":[1],"b":"\ud83d"}`), yOne(yEmbed, `{"b": "\ud83d", "a": [1]}`), yOne(yEmbed, `{"b": "\ud83d", "a": [1]}`)},
		{
			"JSON elements", yOne(yJSON, 2, "-1.5e3", "undefined"), y(0, yDeletes(0, 1)),
			y(yStructs(0, yFirst(yDeleted, 1), yAfter(0, yJSON, 1, "undefined")), yDeletes(0, 1)),
		},
	} {
		for _, in := range [][2][]byte{{c.a, c.b}, {c.b, c.a}, {c.want, c.a}, {c.b, c.want}} {
			if got, err := mergeYjs(m, in[0], in[1]); err != nil || !bytes.Equal(got, c.want) {
				t.Errorf("%s: merge of %x = %x, %v; want %x", c.name, in, got, err, c.want)
			}
			if got, err := updateYjs(m, in[0], in[1]); err != nil || !bytes.Equal(got, c.want) {
				t.Errorf("%s: operation %x = %x, %v; want %x", c.name, in, got, err, c.want)
			}
		}
	}
}

// Overlapping pieces of a text and deletions must give the same bytes in any order, and agree with a
// model that tracks each code unit.
func TestYjsPiecesOfText(t *testing.T) {
	m := load(t, newRuntime(t), "yjs")
	// piece encodes code units that start at clock. Half of a pair becomes U+FFFD, as in Yjs.
	piece := func(clock int, units []uint16) []byte {
		if clock == 0 {
			return yFirst(yString, string(utf16.Decode(units)))
		}
		return yAfter(clock-1, yString, string(utf16.Decode(units)))
	}
	rapid.Check(t, func(t *rapid.T) {
		units := utf16.Encode([]rune(rapid.StringOfN(rapid.RuneFrom([]rune("aé日😀😎")), 1, 12, -1).Draw(t, "text")))
		updates := [][]byte{y(yStructs(0, piece(0, units)), 0)}
		model, deleted := slices.Clone(units), make([]bool, len(units))
		for range rapid.IntRange(1, 6).Draw(t, "updates") {
			from := rapid.IntRange(0, len(units)-1).Draw(t, "from")
			to := rapid.IntRange(from+1, len(units)).Draw(t, "to")
			for _, cut := range []int{from, to} {
				if cut < len(units) && units[cut]&0xfc00 == 0xdc00 { // the second half of a pair
					model[cut-1], model[cut] = unicode.ReplacementChar, unicode.ReplacementChar
				}
			}
			if rapid.Bool().Draw(t, "delete") {
				updates = append(updates, y(0, yDeletes(from, to-from)))
				copy(deleted[from:], slices.Repeat([]bool{true}, to-from))
			} else {
				updates = append(updates, y(yStructs(from, piece(from, units[from:to])), 0))
			}
		}

		var structs, ranges [][]byte
		for from, to := 0, 0; from < len(model); from = to {
			for to < len(model) && deleted[to] == deleted[from] {
				to++
			}
			switch {
			case !deleted[from]:
				structs = append(structs, piece(from, model[from:to]))
			case from == 0:
				structs, ranges = append(structs, yFirst(yDeleted, to)), append(ranges, y(0, to))
			default:
				structs, ranges = append(structs, yAfter(from-1, yDeleted, to-from)), append(ranges, y(from, to-from))
			}
		}
		want := y(yStructs(0, structs...), 0)
		if len(ranges) > 0 {
			want = y(yStructs(0, structs...), 1, 7, len(ranges), slices.Concat(ranges...))
		}

		var stored []byte
		for _, update := range rapid.Permutation(updates).Draw(t, "order") {
			var err error
			if stored, err = updateYjs(m, stored, update); err != nil {
				t.Fatal(err)
			}
		}
		if merged, err := mergeYjs(m, updates...); err != nil || !bytes.Equal(merged, want) || !bytes.Equal(stored, want) {
			t.Fatalf("merged %x, %v; operations gave %x; want %x", merged, err, stored, want)
		}
	})
}

// Yjs would keep whichever item arrived first, and silently drop the other.
func TestYjsRefusesReusedIDs(t *testing.T) {
	m := load(t, newRuntime(t), "yjs")
	for name, c := range map[string][2][]byte{
		"text":     {yOne(yString, "tea"), yOne(yString, "milk")},
		"emoji":    {yOne(yString, "😀"), yOne(yString, "😎")},
		"content":  {yOne(yString, "a"), yOne(yAny, 1, byte(yNull))},
		"number":   {yOne(yAny, 1, byte(yInteger), 1), yOne(yAny, 1, byte(yInteger), 2)},
		"JSON":     {yOne(yEmbed, `{"a":1,"b":2}`), yOne(yEmbed, `{"a":2,"b":1}`)},
		"fraction": {yOne(yEmbed, `0.000001`), yOne(yEmbed, `1e-7`)},
		"sign":     {yOne(yEmbed, `1.5`), yOne(yEmbed, `-1.5`)},
		"escape":   {yOne(yEmbed, `"\n"`), yOne(yEmbed, `"n"`)},
		"guid":     {yOne(yDoc, "a", byte(yObject), 0), yOne(yDoc, "b", byte(yObject), 0)},
		"position": {yOne(yString, "a"), y(yStructs(0, y(byte(yString|yRight), 8, 0, "a")), 0)},
		"parent":   {yOne(yString, "a"), y(yStructs(0, y(yString, 1, "u", "a")), 0)},
	} {
		for _, in := range [][2][]byte{c, {c[1], c[0]}} {
			if got, err := mergeYjs(m, in[:]...); !refused(err) || !strings.Contains(err.Error(), "client 7 has two different items at clock 0") {
				t.Errorf("%s: got %x, %v", name, got, err)
			}
		}
	}
}

func TestYjsRefusesInvalidUpdates(t *testing.T) {
	m := load(t, newRuntime(t), "yjs")
	type refusal struct {
		update []byte
		want   string
	}
	cases := []refusal{
		{[]byte{}, "operation, byte 0: not a Yjs update in format 1: unexpected end"},
		{[]byte(`{"add":1}`), "not a Yjs update"},
		{[]byte{0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0}, "not a Yjs update in format 1"}, // an empty document in format 2
		{y(1<<32-1, 1<<32-1), "unexpected end"},
		{y(1, 1, 1<<53, 0, yGC, 1, 0), "53 bits"},
		{y(0, yDeletes(1<<32-1, 1)), "32 bits"},
		{yOne(11), "unknown content"},
		{yOne(yType, 7), "unknown shared type"},
		{yOne(yString, "a\xff"), "invalid UTF-8"},
		{yOne(yString, "\xed\xa0\xbd"), "invalid UTF-8"},
		{yOne(yAny, 1, 5), "unknown type of value"},
		{yOne(yAny, 1, bytes.Repeat([]byte{yArray, 1}, 100000)), "nested"},
		{yOne(yEmbed, strings.Repeat("[", 100000)), "nested"},
		{yOne(yDoc, "id", byte(yNull)), "options of a subdocument"},
		{y(yStructs(0, yAfter(0, yString, "a")), 0), "refers to itself"},
	}
	for _, text := range []string{"", "undefined", "01", "1.", "[1,]", "[1 2]", `{1:2}`, `{"a"}`, `{"a":1,}`, `"\x"`, `"\u12"`, "\"\n\"", `"a`, "truex"} {
		cases = append(cases, refusal{yOne(yEmbed, text), "not a Yjs update"})
	}
	for _, c := range cases {
		if got, err := updateYjs(m, nil, c.update); !refused(err) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.40x: got %x, %v; want %q", c.update, got, err, c.want)
		}
	}
}

// With the default limits, documents of 1 MiB merge even if every keystroke is its own struct.
func TestYjsLargeDocuments(t *testing.T) {
	m := load(t, newRuntime(t), "yjs")
	structs := [][]byte{yFirst(yString, "é")}
	for size := 0; size < mib-1000; size += len(structs[len(structs)-1]) {
		clock := len(structs) - 1
		structs = append(structs, y(byte(yString|yLeft|yRight), 7, clock/2, 7, clock, "é"))
	}
	want := y(yStructs(0, structs...), 0)
	got, err := mergeYjs(m, y(yStructs(0, structs[:len(structs)-1]...), 0), want, y(yStructs(1, structs[1:]...), 0))
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %d bytes, %v; want %d", len(got), err, len(want))
	}
}

// The checks of live siblings must not mistake U+FFFD in a binary value for damaged text.
func TestYjsReplacementCharactersAreLawful(t *testing.T) {
	m := load(t, newRuntime(t), "yjs")
	emoji := y(yStructs(0, yFirst(yString, "a"), yAfter(0, yString, "😀")), 0)
	for _, other := range [][]byte{y(0, yDeletes(1, 1)), yOne(yString, "a😀\ufffd")} {
		report := laws.CheckModule(t.Context(), m, "ks", nil, mib, [][]byte{emoji, other}, laws.Options{Budget: time.Hour, Verbatim: true})
		if report.Violation != nil || report.Tested == 0 {
			t.Errorf("%x: %s: %v", other, report.Summary(), report.Violation)
		}
	}
}

// FuzzYjs checks that the module refuses an input or obeys the merge laws on it. It must never trap.
func FuzzYjs(f *testing.F) {
	module, _ := plugins.Module("yjs")
	samples, err := laws.Samples(module)
	assert.OK(f, err)
	samples = append(samples, yOne(yJSON, 2, `{"a":[1.5,"\n"]}`, "undefined"), yOne(yDoc, "id", byte(yObject), 0), y(0, yDeletes(5, 1)))
	for i, s := range samples {
		f.Add(s, s, samples[(i+1)%len(samples)])
	}
	m := load(f, newRuntime(f), "yjs")
	f.Fuzz(func(t *testing.T, a, b, c []byte) {
		merge := func(in ...[]byte) []byte {
			got, err := mergeYjs(m, in...)
			if err != nil && !refused(err) {
				t.Fatal(err)
			} else if err != nil {
				return nil
			}
			return got
		}
		ab := merge(a, b)
		if ba := merge(b, a); !bytes.Equal(ab, ba) {
			t.Fatalf("f(a,b) = %x, but f(b,a) = %x", ab, ba)
		}
		if ab == nil {
			return
		}
		if again := merge(ab, a); !bytes.Equal(again, ab) {
			t.Fatalf("f(a,b) = %x, but f(f(a,b),a) = %x", ab, again)
		}
		// A deletion can hide a reused id, so only one of the two may be refused.
		if left, right := merge(ab, c), merge(a, merge(b, c)); left != nil && right != nil && !bytes.Equal(left, right) {
			t.Fatalf("f(f(a,b),c) = %x, but f(a,f(b,c)) = %x", left, right)
		}
	})
}
