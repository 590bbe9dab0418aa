package bulk

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"
)

// objectEncoder encodes the rows of a table as JSON objects. The result is that of newEncoder for a map, but the
// names are sorted and encoded only once.
type objectEncoder struct {
	// fields are sorted by name, and byColumn points into them. Columns with one name share a field.
	fields   []objectField
	byColumn []*objectField
	buf      []byte
	// escaper writes to escaped.
	escaper *json.Encoder
	escaped bytes.Buffer
}

type objectField struct {
	quotedName []byte
	// value is JSON, unless isText is set. If both are zero, the object lacks the field.
	value  string
	isText bool
}

func newObjectEncoder(columns []column) *objectEncoder {
	var names []string
	for _, c := range columns {
		names = append(names, c.name)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	e := &objectEncoder{}
	e.escaper = newEncoder(&e.escaped)
	for _, name := range names {
		e.fields = append(e.fields, objectField{quotedName: jsonString(name)})
	}
	for _, c := range columns {
		i, _ := slices.BinarySearch(names, c.name)
		e.byColumn = append(e.byColumn, &e.fields[i])
	}
	return e
}

// reset starts an object without fields.
func (e *objectEncoder) reset() {
	for i := range e.byColumn {
		e.setJSON(i, "")
	}
}

func (e *objectEncoder) setJSON(column int, value string) {
	e.byColumn[column].value, e.byColumn[column].isText = value, false
}

func (e *objectEncoder) setText(column int, text string) {
	e.byColumn[column].value, e.byColumn[column].isText = text, true
}

// encode returns the object in a new slice.
func (e *objectEncoder) encode() []byte {
	b := append(e.buf[:0], '{')
	for _, f := range e.fields {
		if f.value == "" && !f.isText {
			continue
		}
		if len(b) > 1 {
			b = append(b, ',')
		}
		b = append(append(b, f.quotedName...), ':')
		if f.isText {
			b = e.appendText(b, f.value)
		} else {
			b = append(b, f.value...)
		}
	}
	e.buf = append(b, '}')
	return bytes.Clone(e.buf)
}

func (e *objectEncoder) appendText(b []byte, text string) []byte {
	if !strings.ContainsFunc(text, mayNeedEscape) {
		return append(append(append(b, '"'), text...), '"')
	}
	e.escaped.Reset()
	_ = e.escaper.Encode(text) // a string always has an encoding
	return append(b, bytes.TrimSpace(e.escaped.Bytes())...)
}

func mayNeedEscape(c rune) bool {
	return c < ' ' || c == '"' || c == '\\' || c == '\u2028' || c == '\u2029' || c == utf8.RuneError
}
