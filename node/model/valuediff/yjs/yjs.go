// Package yjs reads the content of a Yjs document, to show it to people. Merges never use it; they
// are the job of the built-in resolver yjs. Start with [Content].
//
// The format is described in https://github.com/yjs/yjs/blob/main/INTERNALS.md.
package yjs

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf16"
)

// These limits bound the memory and time for one document.
const (
	maxBytes = 2 << 20
	maxItems = 100_000
	maxSteps = 2_000_000
	maxDepth = 64
)

// The kinds of shared types. An update does not tell the kind of a root type.
const (
	typeArray = iota
	typeMap
	typeText
	typeXMLElement
	typeXMLFragment
	typeXMLHook
	typeXMLText
	typeUnknown
)

// MemoryBytes returns the most memory that Content needs for a document of some size. The worst case is nested
// objects, in which three bytes become a map.
func MemoryBytes(documentBytes int) int {
	if documentBytes > maxBytes {
		return 0
	}
	return 128 * documentBytes
}

// Content returns the root types of a document by name, as values that package json can encode. Maps
// and arrays become objects and arrays. Text and XML become strings, without formats such as bold.
//
// ok is false if b is not a whole document in update format 1, has no root type, or exceeds a limit.
func Content(b []byte) (roots map[string]any, ok bool) {
	if len(b) > maxBytes {
		return nil, false
	}
	u, ok := parse(b)
	if !ok {
		return nil, false
	}
	d := document{update: u, roots: make(map[string]*sharedType)}
	d.split()
	d.markDeletions()
	if !d.placeAll() || len(d.roots) == 0 {
		return nil, false
	}
	roots = make(map[string]any)
	for name, t := range d.roots {
		t.kind = t.inferKind()
		if t.kind != typeUnknown {
			roots[name] = show(t, 0)
		}
	}
	return roots, true
}

// sharedType is a text, array, map or XML node.
type sharedType struct {
	kind uint64
	// name is the tag of an XML element.
	name    string
	list    sequence
	entries map[string]*sequence
}

// sequence returns the sequence of a key, or the list if key is nil.
func (t *sharedType) sequence(key *string) *sequence {
	if key == nil {
		return &t.list
	}
	if t.entries == nil {
		t.entries = make(map[string]*sequence)
	}
	if t.entries[*key] == nil {
		t.entries[*key] = new(sequence)
	}
	return t.entries[*key]
}

// visible returns the items of the list that are not deleted.
func (t *sharedType) visible() (items []*item) {
	for it := t.list.first; it != nil; it = it.next {
		if !it.deleted {
			items = append(items, it)
		}
	}
	return items
}

// inferKind returns the kind of a root type from its content, or typeUnknown if it is empty.
func (t *sharedType) inferKind() uint64 {
	items := t.visible()
	switch {
	case len(items) == 0 && t.entries == nil:
		return typeUnknown
	case len(items) == 0:
		return typeMap
	case slices.ContainsFunc(items, (*item).isText):
		return typeText
	case slices.ContainsFunc(items, func(it *item) bool { return !it.isXML() }):
		return typeArray
	}
	return typeXMLFragment
}

func (it *item) isText() bool {
	return it.content == contentString || it.content == contentEmbed || it.content == contentFormat
}

func (it *item) isXML() bool {
	if it.content != contentType {
		return false
	}
	kind := it.values[0].(*sharedType).kind
	return kind == typeXMLElement || kind == typeXMLText
}

// show converts a shared type to a plain value. Other values are returned unchanged.
func show(value any, depth int) any {
	t, ok := value.(*sharedType)
	switch {
	case !ok:
		return value
	case depth > maxDepth:
		return "…"
	}
	switch t.kind {
	case typeMap, typeXMLHook:
		return t.object(depth)
	case typeText, typeXMLText:
		return t.text()
	case typeXMLFragment:
		return t.children(depth, "\n")
	case typeXMLElement:
		return t.element(depth)
	}
	return t.array(depth)
}

func (t *sharedType) array(depth int) []any {
	array := []any{}
	for _, it := range t.visible() {
		for _, value := range it.values {
			array = append(array, show(value, depth+1))
		}
	}
	return array
}

// object returns the entries of a map. The last value in the sequence of a key is the current one.
func (t *sharedType) object(depth int) map[string]any {
	object := make(map[string]any)
	for key, s := range t.entries {
		last := s.first
		for last.next != nil {
			last = last.next
		}
		if !last.deleted && len(last.values) > 0 {
			object[key] = show(last.values[len(last.values)-1], depth+1)
		}
	}
	return object
}

// text returns the characters of a text, with the object replacement character for each embed.
func (t *sharedType) text() string {
	var b strings.Builder
	for _, it := range t.visible() {
		b.WriteString(string(utf16.Decode(it.text)))
		b.WriteString(strings.Repeat("\ufffc", len(it.values)))
	}
	return b.String()
}

func (t *sharedType) children(depth int, separator string) string {
	var parts []string
	for _, child := range t.array(depth) {
		parts = append(parts, fmt.Sprint(child))
	}
	return strings.Join(parts, separator)
}

func (t *sharedType) element(depth int) string {
	var b strings.Builder
	attributes := t.object(depth)
	for _, name := range slices.Sorted(maps.Keys(attributes)) {
		// Not quoted with %q, whose escapes would double at each level of nested attributes.
		fmt.Fprintf(&b, ` %s="%v"`, name, attributes[name])
	}
	return fmt.Sprintf("<%s%s>%s</%[1]s>", t.name, &b, t.children(depth, ""))
}
