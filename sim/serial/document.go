package serial

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Document is a value of the key. The zero value means that there is none.
type Document struct {
	// Count adds up. A removal does not cross zero, so it is written even if it is 0, and only grows if the key can lose
	// its value.
	Count int `json:"count"`
	// Items is a set.
	Items []int `json:"items,omitempty"`
	// Marks counts each request by its number. A mark always changes the value, so an operation that is meant to change
	// nothing has none.
	Marks map[int]int `json:"marks,omitempty"`
	// Note is the number of the request that has set it last.
	Note int `json:"note,omitempty"`
	// Status is like Note, but has few values, so that a request can set the one that is already there.
	Status int `json:"status,omitempty"`
}

// Clone returns a copy that shares no memory with d.
func (d Document) Clone() Document {
	d.Items, d.Marks = slices.Clone(d.Items), maps.Clone(d.Marks)
	return d
}

// String implements fmt.Stringer. It leaves out each count of 1 in the marks.
func (d Document) String() string {
	marks := strings.NewReplacer("map", "", ":1 ", " ", ":1]", "]").Replace(fmt.Sprint(d.Marks))
	return fmt.Sprintf("{count %d, note %d, status %d, items %v, marks %s}", d.Count, d.Note, d.Status, slices.Sorted(slices.Values(d.Items)), marks)
}

func (d Document) isEmpty() bool { return d.Count == 0 && len(d.Marks) == 0 && len(d.fields()) == 0 }

// field is a part of a document that a request overwrites: the note, the status, or whether an item is there.
type field struct {
	name string
	item int
}

const noteField, statusField, itemField = "note", "status", "item"

// fields has the values of some fields. That of an item is 1, and that of a missing field 0.
type fields map[field]int

// fields returns those that d has.
func (d Document) fields() fields {
	f := fields{{name: noteField}: d.Note, {name: statusField}: d.Status}
	for _, item := range d.Items {
		f[field{itemField, item}] = 1
	}
	maps.DeleteFunc(f, func(_ field, value int) bool { return value == 0 })
	return f
}

// changedFields returns the new value of each field that differs.
func changedFields(before, after Document) fields {
	old, changed := before.fields(), after.fields()
	for f := range old {
		changed[f] += 0
	}
	maps.DeleteFunc(changed, func(f field, value int) bool { return value == old[f] })
	return changed
}
