package laws

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// change is a scalar that a merge altered or dropped.
type change struct {
	at path
	// before and after are the values before and after the merge. after is nil if the path was dropped.
	before, after *datum
}

func (d change) String() string {
	at := "the value"
	if !d.at.isRoot() {
		at = d.at.String()
	}
	switch {
	case d.after == nil:
		return at + valueSeparator + d.before.show() + " and is gone"
	case d.at.isRoot() && len(d.before.text) > 60:
		return "the text has changed"
	}
	return at + valueSeparator + d.before.show() + " and is " + d.after.show()
}

// show formats t briefly, escaping invalid UTF-8.
func (t *tree) show() string {
	if text := t.append(nil); !utf8.Valid(text) && len(text) <= 60 {
		return strconv.Quote(t.text)
	}
	return short(string(t.append(nil)))
}

// advice explains how to fix the resolver.
func (d change) advice() string {
	switch {
	case d.after == nil:
		return "Copy this field to the result, and all fields that the resolver does not know; or refuse values that have any (in Go, exact.Decode of dynamo/resolver/guest/exact does). " +
			"If the resolver converts the field, give it samples with different values there. " +
			"If it removes the data on purpose, add a sample in which it keeps such data, or upload it with --check off."
	case d.rounded():
		return "The module reads numbers as floating point: read them as 64-bit integers, or keep their text (in Go, exact.Decode of dynamo/resolver/guest/exact does). " +
			"If the field is meant to be floating point, give it a fraction in a sample."
	case d.after.kind == '"' && !utf8.ValidString(d.before.text) && utf8.ValidString(d.after.text):
		return "The module replaces what is not valid Unicode: have it copy text as it is, or refuse such values (in Go, exact.Decode of dynamo/resolver/guest/exact does)."
	}
	return "Copy the field unchanged if no side has changed it."
}

// rounded reports whether the change matches a conversion to floating point.
func (d change) rounded() bool { return slices.Contains(d.before.read().roundings, d.after.key) }

// roundsLargeInteger reports whether d is the rounding of an ID, which no other field can explain.
func (d change) roundsLargeInteger() bool {
	n, err := strconv.ParseUint(strings.TrimPrefix(d.before.text, "-"), 10, 64)
	return err == nil && n > 1<<53 && d.after != nil && d.isDamage()
}

// isDamage reports whether a scalar was replaced in a way that no author intends: a number was rounded to
// floating point or wrapped at 32 bits, or a text was cut or had its invalid Unicode replaced.
func (d change) isDamage() bool {
	before, after := d.before.text, d.after.text
	switch {
	case d.before.kind != d.after.kind: // "5" may become 5, but must keep its digits
		return d.rounded() && d.before.read().exact != d.after.read().exact
	case d.before.kind == '0':
		return isWrapped(before, after) || d.rounded()
	}
	// A shorter prefix is more likely an abbreviation, or the date of a time.
	const minCutBytes = 15
	isCut := len(after) >= minCutBytes && strings.HasPrefix(before, after)
	return isCut || (!utf8.ValidString(before) && d.after.read().isUTF8)
}

// isWrapped reports whether after is the low 32 bits of the integer before.
func isWrapped(before, after string) bool {
	if len(before) > len("-9223372036854775808") { // a failed ParseInt copies its text
		return false
	}
	n, err := strconv.ParseInt(before, 10, 64)
	return err == nil && (after == strconv.FormatInt(int64(int32(n)), 10) || after == strconv.FormatInt(int64(uint32(n)), 10))
}

// changes returns the scalars of in that out replaced or whose path it dropped, sorted by path.
// Elements that are merely missing do not count, because merges drop duplicates and removed items.
func changes(in, out contents) []change {
	return selectedChanges(in, out, func(change) bool { return true })
}

// selectedChanges is like changes, but sorts only those that are selected. A merge may rightly change every field.
func selectedChanges(in, out contents, selected func(change) bool) (list []change) {
	for _, before := range in {
		list = appendChanges(list, before, out.at(before.path))
	}
	list = slices.DeleteFunc(list, func(d change) bool { return !selected(d) })
	slices.SortFunc(list, change.compare)
	return list
}

// appendChanges is like changes for one path, but does not sort.
func appendChanges(list []change, in, out scalars) []change {
	fresh := out.last(func(d *datum) bool { return !in.has(d.key) })
	if fresh == nil && !out.isEmpty() {
		return list
	}
	for before := range in.all {
		if out.has(before.key) {
			continue
		}
		d := change{in.path, before, fresh}
		// An array has many scalars at one path. Pair a rounded number with its own replacement.
		if len(out.others) > 0 {
			for _, rounded := range before.read().roundings {
				if out.has(rounded) && !in.has(rounded) {
					d.after = out.get(rounded)
				}
			}
		}
		list = append(list, d)
	}
	return list
}

func (d change) compare(other change) int {
	if !d.at.is(other.at) {
		return d.at.compare(other.at)
	}
	return strings.Compare(d.before.key, other.before.key)
}

// isLoss reports whether d drops or damages a scalar.
func (d change) isLoss() bool { return d.after == nil || (d.isDamage() && !d.isFloatError()) }

// isFloatError reports whether d only removes the error of floating-point arithmetic or formatting, as from
// 0.30000000000000004 to 0.3. A number with more digits than a float64 is a decimal, and must keep them.
func (d change) isFloatError() bool {
	const maxRelativeError = 1e-11 // far below that of a float32
	digits, _ := splitDecimal(normalNumber(d.before.text))
	if !d.before.isFloat() || len(digits) > maxFloatDigits {
		return false
	}
	before, after := d.before.read(), d.after.read()
	return before.isNumber && after.isNumber && math.Abs(after.float-before.float) <= maxRelativeError*math.Abs(before.float)
}

// damage finds a rounded number or corrupted text in a merge result, which is never intended. It
// returns the index of the affected input and the change.
func damage(inputs []value, out value) (int, *change) {
	if out.deleted {
		return 0, nil
	}
	merged := contentsOf(out.bytes)
	if merged == nil {
		merged = contentsOfScalar(out.bytes)
	}
	read := make([]contents, len(inputs))
	for i, v := range inputs {
		if read[i] = contentsOf(v.bytes); read[i] == nil && !v.deleted {
			read[i] = contentsOfScalar(v.bytes)
		}
	}
	for i, in := range read {
		var found []change
		for _, before := range in {
			found = appendDamage(found, before, merged.at(before.path), read)
		}
		if len(found) > 0 {
			return i, new(slices.MinFunc(found, change.compare))
		}
	}
	return 0, nil
}

// appendDamage appends the scalars at one path of an input that out has only in a damaged form, which no input has.
func appendDamage(list []change, in, out scalars, inputs []contents) []change {
	isNew := func(d *datum) bool {
		return !slices.ContainsFunc(inputs, func(c contents) bool { return c.at(in.path).has(d.key) })
	}
	if !out.contains(isNew) {
		return list
	}
	// A result that is still invalid is binary data, which may contain any bytes.
	hasReplacement := func(d *datum) bool { return strings.Contains(d.text, "\uFFFD") }
	corrupted := out.last(func(d *datum) bool { return hasReplacement(d) && utf8.ValidString(d.text) && isNew(d) })
	if corrupted != nil && slices.ContainsFunc(inputs, func(c contents) bool { return c.at(in.path).contains(hasReplacement) }) {
		corrupted = nil
	}
	for before := range in.all {
		switch {
		case out.has(before.key):
		case before.kind == '0':
			for _, key := range before.read().roundings {
				if rounded := out.get(key); rounded != nil && isNew(rounded) {
					list = append(list, change{in.path, before, rounded})
				}
			}
		case corrupted != nil && !utf8.ValidString(before.text):
			list = append(list, change{in.path, before, corrupted})
		}
	}
	return list
}

// contentsOfScalar returns the contents of a value other than a JSON object or array.
func contentsOfScalar(b []byte) contents {
	c := contents{}
	c.add(path{}, newDatum(scalar(b)))
	return c
}
