package replay

import (
	"bytes"
	"encoding/json"
	"maps"
	"reflect"
	"slices"

	"dynamo/node/model/causal"
)

// The host does not know the rules of a resolver, so it judges the merge of a resent change by its result. The documents
// of devices are JSON. Any other value counts as a single field.

// isSameValue is like SameContent, but ignores how JSON is formatted.
func isSameValue(a, b causal.Value) bool {
	if a.Deleted || b.Deleted {
		return a.Deleted == b.Deleted
	}
	return bytes.Equal(a.Bytes, b.Bytes) || reflect.DeepEqual(fieldsOf(a), fieldsOf(b))
}

// undoes reports whether merged has lost a change from base to newer, because it has the field as in older.
func undoes(base, newer, older, merged causal.Value) bool {
	return sides{fieldsOf(base), fieldsOf(newer), fieldsOf(older), fieldsOf(merged)}.undoes()
}

func fieldsOf(v causal.Value) (fields any) {
	if v.Deleted {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(v.Bytes))
	d.UseNumber()
	if !json.Valid(v.Bytes) || d.Decode(&fields) != nil {
		return v.Bytes
	}
	return fields
}

// sides has one field of the base, the newer side, the older side and their merge. A missing field is nil.
type sides [4]any

func (s sides) undoes() bool {
	base, newer, older, merged := s[0], s[1], s[2], s[3]
	members, ok := allOfType[map[string]any](s)
	if arrays, areArrays := allOfType[[]any](s); areArrays {
		members, ok = byIdentity(arrays), true
	}
	if !ok {
		return !reflect.DeepEqual(newer, base) && !reflect.DeepEqual(newer, older) && reflect.DeepEqual(merged, older)
	}
	isUndone := func(name string) bool {
		return sides{members[0][name], members[1][name], members[2][name], members[3][name]}.undoes()
	}
	for name := range members[1] {
		if isUndone(name) {
			return true
		}
	}
	for name := range members[0] {
		if _, isKept := members[1][name]; !isKept && isUndone(name) {
			return true
		}
	}
	return false
}

// allOfType reports whether some sides have the type T, and all others are missing.
func allOfType[T any](s sides) (typed [4]T, ok bool) {
	for i, field := range s {
		if value, is := field.(T); is {
			typed[i], ok = value, true
		} else if field != nil {
			return typed, false
		}
	}
	return typed, ok
}

// byIdentity names the elements of arrays by the field that matches most of them, or else by their whole values.
func byIdentity(arrays [4][]any) (named [4]map[string]any) {
	var sample map[string]any
	if i := slices.IndexFunc(arrays[:], func(a []any) bool { return len(a) > 0 }); i >= 0 {
		sample, _ = arrays[i][0].(map[string]any)
	}
	fewest := -1
	for _, field := range slices.Sorted(maps.Keys(sample)) {
		if candidate, names, ok := byField(arrays, field); ok && (fewest < 0 || names < fewest) {
			named, fewest = candidate, names
		}
	}
	for i := 0; fewest < 0 && i < len(arrays); i++ {
		named[i] = make(map[string]any)
		for _, element := range arrays[i] {
			text, _ := json.Marshal(element) // it has been decoded from JSON
			named[i][string(text)] = true
		}
	}
	return named
}

// byField reports false unless each element has a string or a number in that field, which is unique in its array.
func byField(arrays [4][]any, field string) (named [4]map[string]any, names int, ok bool) {
	all := make(map[string]bool)
	for i, array := range arrays {
		named[i] = make(map[string]any)
		for _, element := range array {
			entry, _ := element.(map[string]any)
			var name string
			switch id := entry[field].(type) {
			case string:
				name = `"` + id
			case json.Number:
				name = id.String()
			}
			if name == "" || named[i][name] != nil {
				return named, 0, false
			}
			named[i][name], all[name] = entry, true
		}
	}
	return named, len(all), true
}
