package feed

import (
	"bytes"
	"reflect"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

func selectKeys(list string) selection {
	return selectionOf(Request{Keys: strings.Fields(list)})
}

func TestSelection(t *testing.T) {
	for list, prefix := range map[string]string{"doc/b doc/ab doc/a": "doc/", "ab a": "a", "a b": "", "abc": "abc"} {
		s := selectKeys(list)
		if s.prefix != prefix {
			t.Errorf("%q has the prefix %q, want %q", list, s.prefix, prefix)
		}
		for key := range bytes.FieldsSeq([]byte(list)) {
			if !s.contains(key) || s.contains([]byte(string(key)+"x")) {
				t.Errorf("%q does not select exactly %q", list, key)
			}
		}
	}
	if selectKeys("a b a").keysHash() != selectKeys("b a").keysHash() {
		t.Error("the order of the keys, or a repeated key, changes the hash")
	}
	if selectKeys("a bc").keysHash() == selectKeys("ab c").keysHash() {
		t.Error("two lists have the same hash")
	}
}

func TestCursorOfKeys(t *testing.T) {
	want := sampleCursor(maxMembers)
	want.keysHash = selectKeys("a b").keysHash()
	got, err := decodeCursor(want.encode())
	assert.OK(t, err)
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if n := len(want.encode()); n > 8000 {
		t.Errorf("the cursor of %d members has %d bytes", maxMembers, n)
	}
}
