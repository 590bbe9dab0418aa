package causal

import "slices"

// The version of a change document has the key's value as its base, and the merged one as its value. That hides each
// part of the client's edit which the key already had:
//
//	document   open → paid
//	version    paid → paid
//
// In a fork, the edit must still overwrite an earlier change on the other side. So the version also stores the
// document's values, after its base:
//
//	base := as in format 5, with the flag edit in its first byte, then bytes edit
//	edit := base value  base base
//
// The document's value is encoded like a base of the version, and its base like one of that value. Only a version with
// the flag [InTimeOrder] has an edit, so that it needs storage format 8.
const flagEdit = 1 << 6

// Edit is the change that a client has made to its own copy of a value. The values have no attributes.
type Edit struct{ Base, Value Value }

func (e Edit) encode(result *Value) []byte {
	return slices.Concat(smallestBase(&e.Value, result), smallestBase(&e.Base, &e.Value))
}

func (d *decoder) edit(result *Value) (e Edit) {
	e.Value = d.base(result)
	e.Base = d.base(&e.Value)
	return e
}

// smallestBase encodes base as a plain or packed difference from value.
func smallestBase(base, value *Value) []byte {
	c, _ := Change{base: appendBase(nil, base, value)}.Packed(value)
	return c.base
}

// WithEdit returns c with the edit whose merge has given result, the value of its version. c must have no edit yet.
// Only a change of [KindFromBase] with the flag [InTimeOrder] gets one.
func (c Change) WithEdit(e Edit, result *Value) Change {
	if c.Kind == KindFromBase && c.Flags.Has(InTimeOrder) {
		c.base = appendBytes(slices.Clone(c.base), e.encode(result))
		c.base[0] |= flagEdit
	}
	return c
}

// Edit returns the edit that the version stores, if there is an intact one.
func (v *Version) Edit() (Edit, bool) {
	base := v.Change().base
	if len(base) == 0 || base[0]&flagEdit == 0 {
		return Edit{}, false
	}
	outer := decoder{b: base}
	d := decoder{b: outer.storedBase(&v.Value).edit}
	e := d.edit(&v.Value)
	return e, outer.err == nil && d.end() == nil
}
