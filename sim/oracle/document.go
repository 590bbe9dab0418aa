package oracle

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
)

// Rules are the merge rules of the document, in the form that builtin:json-merge also accepts as
// its configuration.
const Rules = `{"checksum":"sum","count":"sum","items":"set","marks.*":"sum","note":"latest","status":"latest","stock.*":"sum"}`

// marksPerField is the number of bits used in each field of document.Marks. It keeps the numbers
// below 2^53, which JSON represents exactly. It is even, so that the two bits of a twin (see
// change.twin) are in the same field.
const marksPerField = 50

// document is the value of the key. Changes are numbered from 1, so 0 means that a field is unset.
type document struct {
	// Count is incremented by every change.
	Count int64 `json:"count,omitempty"`
	// Marks is a bitmap of the changes that took effect. Each change adds its own power of two.
	Marks map[int]int64 `json:"marks,omitempty"`
	// Checksum is the sum of the changes' random weights. It reveals a change that was applied
	// twice: adding its bit twice carries into the bit of another change, whose weight differs.
	Checksum int64 `json:"checksum,omitempty"`
	// Padding is empty or the result of Padding. It lies between fields that change.
	Padding string `json:"padding,omitempty"`
	// Stock holds counters that go up and down. New ones keep appearing, so that an ancestor may
	// lack a counter that both sides have changed.
	Stock map[int]int64 `json:"stock,omitempty"`
	// Items is a set. An item is the number of the change that inserted it.
	Items []int `json:"items,omitempty"`
	// Owner is only overwritten by a client that has seen the latest overwrite, so its value is
	// known exactly. Note is overwritten concurrently. Both hold the weight of a change.
	Owner int64 `json:"owner,omitempty"`
	Note  int64 `json:"note,omitempty"`
}

// Padding returns a text of the given size that makes a value large enough for deltas. No part of it
// repeats, so a delta that copies the wrong range changes it.
func Padding(size int) string {
	var text []byte
	for n := 0; len(text) < size; n++ {
		text = strconv.AppendInt(append(text, ' '), int64(n), 36)
	}
	return string(text[:size])
}

// change is one modification of the document.
type change struct {
	number int
	weight int64
	// twin is set if two users make this same change, so that it must count twice. A twin has the
	// numbers number and number+1, and its two marks form a two-bit counter.
	twin              bool
	insert            bool
	remove            int
	setOwner, setNote bool
	// stock is added to the counter of Stock that has the same index as the mark.
	stock int64
	// base holds the changes that the client had seen.
	base set
	// log describes the attempts, for violation reports. The ledger's mutex guards it.
	log []string
	// span is guarded by the same mutex.
	span span
}

// mark returns the field of Marks that the change adds to, and the amount.
func (c *change) mark() (field int, amount int64) {
	return c.number / marksPerField, 1 << (c.number % marksPerField)
}

func (d document) clone() document {
	d.Marks, d.Stock, d.Items = maps.Clone(d.Marks), maps.Clone(d.Stock), slices.Clone(d.Items)
	return d
}

func (d *document) apply(c *change) {
	if d.Marks == nil {
		d.Marks = map[int]int64{}
	}
	field, amount := c.mark()
	d.Marks[field] += amount
	d.Count++
	d.Checksum += c.weight
	if c.stock != 0 {
		if d.Stock == nil {
			d.Stock = map[int]int64{}
		}
		d.Stock[field] += c.stock
	}
	if c.insert {
		d.Items = append(d.Items, c.number)
	}
	if c.remove != 0 {
		d.Items = slices.DeleteFunc(d.Items, func(item int) bool { return item == c.remove })
	}
	if c.setOwner {
		d.Owner = c.weight
	}
	if c.setNote {
		d.Note = c.weight
	}
}

// operation returns the change as the body of a POST. It cannot overwrite fields.
func (c *change) operation() []byte {
	field, amount := c.mark()
	add := map[string]int64{"count": 1, "checksum": c.weight, "marks." + strconv.Itoa(field): amount}
	if c.stock != 0 {
		add["stock."+strconv.Itoa(field)] = c.stock
	}
	op := map[string]any{"add": add}
	if c.insert {
		op["insert"] = map[string][]int{"items": {c.number}}
	}
	if c.remove != 0 {
		op["remove"] = map[string][]int{"items": {c.remove}}
	}
	return encode(op)
}

func encode(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("oracle: encode %T: %v", v, err))
	}
	return b
}
