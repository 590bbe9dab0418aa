package background

import (
	"bytes"
	"testing"

	"github.com/cockroachdb/pebble/v2"
)

func TestFindCuts(t *testing.T) {
	type table struct {
		level    int
		from, to string
		size     uint64
	}
	for name, c := range map[string]struct {
		tables []table
		want   string
	}{
		"empty":                    {nil, ""},
		"small tables share a cut": {[]table{{6, "a", "b", 20}, {6, "c", "d", 20}, {6, "e", "f", 20}, {6, "g", "h", 20}}, "e"},
		"overlaps stay together":   {[]table{{6, "a", "b", 40}, {6, "c", "d", 40}, {0, "b", "c", 1}, {6, "e", "f", 40}}, "e"},
		"a large group is divided": {[]table{{6, "a", "b", 40}, {6, "c", "d", 40}, {6, "e", "f", 40}, {0, "b", "z", 1}}, "c e"},
	} {
		levels := make([][]pebble.SSTableInfo, 7)
		for _, tt := range c.tables {
			var info pebble.SSTableInfo
			info.Smallest = pebble.MakeInternalKey([]byte(tt.from), 1, pebble.InternalKeyKindSet)
			info.Largest = pebble.MakeInternalKey([]byte(tt.to), 1, pebble.InternalKeyKindSet)
			info.Size = tt.size
			levels[tt.level] = append(levels[tt.level], info)
		}
		if got := bytes.Join(FindCuts(levels, 100), []byte(" ")); string(got) != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestNextCut(t *testing.T) {
	cuts := Cuts{[]byte("c"), []byte("f")}
	for _, c := range []struct {
		key, limit, want []byte
	}{
		{nil, nil, []byte("c")},
		{[]byte("c"), nil, []byte("f")},
		{[]byte("c"), []byte("d"), []byte("d")},
		{[]byte("c"), []byte("x"), []byte("f")},
		{[]byte("f"), nil, nil},
	} {
		if got := cuts.Next(c.key, c.limit); !bytes.Equal(got, c.want) {
			t.Errorf("Next(%q, %q) = %q, want %q", c.key, c.limit, got, c.want)
		}
	}
}
