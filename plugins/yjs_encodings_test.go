package plugins_test

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"dynamo/resolver"
)

// checkSameItems checks that updates with different encodings of the same items merge, to one result in any order.
func checkSameItems(t *testing.T, m *resolver.Module, updates [][]byte) {
	t.Helper()
	want, err := mergeYjs(m, updates...)
	if err != nil {
		t.Fatal(err)
	}
	for first := range updates {
		var stored []byte
		for i := range updates {
			stored, err = updateYjs(m, stored, updates[(first+i)%len(updates)])
			if err != nil {
				t.Fatal(err)
			}
		}
		if !bytes.Equal(stored, want) {
			t.Errorf("starting with update %d: got %x, want %x", first, stored, want)
		}
	}
}

// A client may send a stored document again in the encoding of its own implementation.
func TestYjsAcceptsYrs(t *testing.T) {
	m := load(t, newRuntime(t), "yjs")
	text, err := os.ReadFile("testdata/yrs.txt")
	if err != nil {
		t.Fatal(err)
	}
	_, cases, _ := strings.Cut(string(text), "\n") // the first line is a comment
	if cases == "" {
		t.Fatal("testdata/yrs.txt has no cases")
	}
	for line := range strings.Lines(cases) {
		fields := strings.Fields(line)
		t.Run(fields[0], func(t *testing.T) {
			var updates [][]byte
			for _, field := range fields[1:] {
				update, err := hex.DecodeString(field)
				if err != nil {
					t.Fatal(err)
				}
				updates = append(updates, update)
			}
			checkSameItems(t, m, updates)
		})
	}
}

func TestYjsComparesJSONAfterParsing(t *testing.T) {
	m := load(t, newRuntime(t), "yjs")
	for _, spellings := range [][]string{
		{"0.000001", "1e-6", "1.0E-06", "0.00000100000000000000000000001"},
		{"0", "-0", "0.0", "-0.0e999999999999"},
		{"100", "100.0", "1e2", "1e+2", "10000e-2"},
		{"16777217", "16777217.000", "1.6777217e7"}, // halfway between two 32-bit floats
		{"0.1", "0.10000000000000001", "0.09999999999999999"},
		{"1e21", "1e+21", "1000000000000000000000"},
		{"9007199254740993", "9007199254740992"},
		{`"é日😀/\n"`, `"\u00e9\u65E5\ud83d\ude00\/\u000a"`},
		{`{"é":[1.0]}`, `{ "\u00e9": [1] }`},
	} {
		t.Run(spellings[0], func(t *testing.T) {
			var updates [][]byte
			for _, text := range spellings {
				updates = append(updates, yOne(yEmbed, text))
			}
			checkSameItems(t, m, updates)
		})
	}
}
