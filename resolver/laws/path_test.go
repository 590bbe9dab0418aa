package laws

import (
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// A path behaves like its text, and a position like its indexes.
func TestPathsAgreeWithTheirText(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		root := drawTree(t, rapid.SampledFrom([]byte("{[")).Draw(t, "root"), 3)
		fields := root.withFields()
		textOf := func(f field) (text string) {
			node := root
			for _, i := range f.indexes() {
				switch {
				case node.kind == '[':
					text += "[]"
				case text == "":
					text = node.fields[i]
				default:
					text += "." + node.fields[i]
				}
				node = node.children[i]
			}
			return text
		}
		for _, a := range fields {
			text := textOf(a)
			if a.path.text() != text || a.path.lastName() != text[strings.LastIndex(text, ".")+1:] || a.path.arrays() != strings.Count(text, "[]") {
				t.Fatalf("%q has the text %q, the name %q and %d arrays", text, a.path.text(), a.path.lastName(), a.path.arrays())
			}
			for _, b := range root.withFields() {
				if a.path.is(b.path) != (text == textOf(b)) || a.path.compare(b.path) != strings.Compare(text, textOf(b)) {
					t.Fatalf("%q and %q compare wrongly", text, textOf(b))
				}
				shared := min(a.depth(), b.depth())
				for !slices.Equal(a.indexes()[:shared], b.indexes()[:shared]) {
					shared--
				}
				if got := sharedDepth(a, b); got != shared {
					t.Fatalf("%v and %v share %d levels, want %d", a.indexes(), b.indexes(), got, shared)
				}
			}
		}
	})
}

func TestLongPathsStayDistinct(t *testing.T) {
	long := strings.Repeat("n", 10*maxPathBytes)
	a, b := path{}.member(long+"a"+long).member("id"), path{}.member(long+"b"+long).member("id")
	if a.is(b) || a.compare(b) == 0 || a.compare(b) != -b.compare(a) {
		t.Error("paths that differ only in their middle are equal")
	}
	if text := a.text(); len(text) > maxPathBytes || !strings.HasSuffix(text, "n...id") {
		t.Errorf("got the text %q", text)
	}
}
