// Package strictjson decodes the JSON documents of requests. It accepts what a json.Decoder with
// DisallowUnknownFields accepts, but needs no more memory than the result.
//
// That decoder copies its input, copies a string again to remove its escapes, repeats a wrong name or number whole in
// its error, and builds lists of any length. So a document can cost thirty times its size before a caller can check a
// limit. This one walks the input in place, stops at the first error, and limits lists and maps while it fills them.
package strictjson

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"dynamo/node/base/excerpt"
)

const (
	// maxNameBytes is more than the name of any field needs if each character is escaped.
	maxNameBytes = 512
	// maxIntegerBytes is the length of the longest integer. JSON allows no leading zeros.
	maxIntegerBytes = len("-9223372036854775808")
)

// Decoder decodes into structs that consist of structs, pointers, slices, maps with string keys, strings, numbers,
// booleans and implementations of json.Unmarshaler. It is not safe for concurrent use.
type Decoder struct {
	// MaxElements limits each list, other than one of bytes, and the distinct names of each map.
	MaxElements int

	fields map[reflect.Type][]field
}

// TooManyError reports a list or a map that exceeds Decoder.MaxElements.
type TooManyError struct {
	Field string
	// Count is the length of a list. A map is not counted beyond Limit+1.
	Count, Limit int
}

// Error implements error.
func (e *TooManyError) Error() string {
	return fmt.Sprintf("%s has more than %d elements", e.Field, e.Limit)
}

// Decode decodes one value, which must be valid UTF-8, into the struct to which into points.
func (d *Decoder) Decode(b []byte, into any) error {
	b = bytes.Trim(b, " \t\r\n")
	if json.Valid(b) { // also limits the depth
		return d.decode(b, reflect.ValueOf(into).Elem(), "")
	}
	if json.Valid(b[:valueLength(b)]) {
		return errors.New("unexpected data after the object")
	}
	return json.Unmarshal(b, new(struct{})) // describes the syntax error before it decodes anything
}

// decode sets v, which is the field name or a part of it. Its recursion follows the type of v, so the input cannot
// make it deeper.
func (d *Decoder) decode(raw []byte, v reflect.Value, name string) (err error) {
	if u, ok := reflect.TypeAssert[json.Unmarshaler](v.Addr()); ok {
		return u.UnmarshalJSON(raw)
	}
	switch first, kind := raw[0], v.Kind(); {
	case first == 'n':
		if kind == reflect.Pointer || kind == reflect.Slice || kind == reflect.Map {
			v.SetZero()
		}
	case kind == reflect.Pointer:
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		return d.decode(raw, v.Elem(), name)
	case first == '{' && kind == reflect.Struct:
		return d.decodeStruct(raw, v)
	case first == '{' && kind == reflect.Map:
		return d.decodeMap(raw, v, name)
	case first == '[' && kind == reflect.Slice:
		return d.decodeSlice(raw, v, name)
	case first == '"' && kind == reflect.String:
		v.SetString(textOf(raw))
	case first == '"' && isBytes(v):
		var b []byte
		b, err = bytesOf(raw)
		v.SetBytes(b)
	case (first == 't' || first == 'f') && kind == reflect.Bool:
		v.SetBool(first == 't')
	case !setNumber(v, raw):
		return mismatch(raw, v, name)
	}
	return err
}

func isBytes(v reflect.Value) bool {
	return v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8
}

// setNumber reports whether v is a number that can hold raw.
func setNumber(v reflect.Value, raw []byte) bool {
	switch {
	case v.CanFloat():
		f, err := strconv.ParseFloat(string(raw), v.Type().Bits())
		v.SetFloat(f)
		return err == nil
	case len(raw) > maxIntegerBytes:
	case v.CanInt():
		n, err := strconv.ParseInt(string(raw), 10, v.Type().Bits())
		v.SetInt(n)
		return err == nil
	case v.CanUint():
		n, err := strconv.ParseUint(string(raw), 10, v.Type().Bits())
		v.SetUint(n)
		return err == nil
	}
	return false
}

func mismatch(raw []byte, v reflect.Value, name string) error {
	got, ok := map[byte]string{'{': "object", '[': "array", '"': "string", 't': "bool", 'f': "bool"}[raw[0]]
	if !ok {
		got = "number " + excerpt.Of(raw)
	}
	if name == "" {
		return fmt.Errorf("cannot unmarshal %s into an object", got)
	}
	return fmt.Errorf("cannot unmarshal %s into field %s of type %s", got, name, v.Type())
}

func (d *Decoder) decodeStruct(object []byte, v reflect.Value) error {
	fields := d.fieldsOf(v.Type())
	// A repeated field replaces its earlier value, so only the last one is refused for its length.
	var tooLong []error
	for name, raw := range members(object) {
		i := indexOf(fields, name)
		if i < 0 {
			return fmt.Errorf("unknown field %q", excerpt.Of(textOf(name)))
		}
		f := &fields[i]
		if f.isQuoted && raw[0] != 'n' {
			if raw = numberIn(raw); raw == nil {
				return fmt.Errorf("field %s must be a number in a string", f.name)
			}
		}
		err := d.decode(raw, v.FieldByIndex(f.index), f.name)
		if _, isTooLong := err.(*TooManyError); err != nil && !isTooLong {
			return err
		}
		if err != nil && tooLong == nil {
			tooLong = make([]error, len(fields))
		}
		if tooLong != nil {
			tooLong[i] = err
		}
	}
	return cmp.Or(tooLong...)
}

// numberIn returns the digits or the word null in a string, and otherwise nil.
func numberIn(raw []byte) []byte {
	if raw[0] != '"' || len(raw) > maxNameBytes {
		return nil
	}
	text := textOf(raw)
	if text != "null" && (text == "" || strings.Trim(text, "0123456789") != "") {
		return nil
	}
	return []byte(text)
}

// decodeMap adds to v, as encoding/json does if a field is repeated.
func (d *Decoder) decodeMap(object []byte, v reflect.Value, name string) error {
	if v.IsNil() {
		v.Set(reflect.MakeMap(v.Type()))
	}
	key, element := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
	for quoted, raw := range members(object) {
		if v.Len() > d.MaxElements {
			break
		}
		element.SetZero()
		if err := d.decode(raw, element, name); err != nil {
			return err
		}
		key.SetString(textOf(quoted))
		v.SetMapIndex(key, element)
	}
	if v.Len() > d.MaxElements {
		return &TooManyError{Field: name, Count: v.Len(), Limit: d.MaxElements}
	}
	return nil
}

func (d *Decoder) decodeSlice(array []byte, v reflect.Value, name string) error {
	count := 0
	for range elements(array) {
		count++
	}
	if count > d.MaxElements && !isBytes(v) {
		return &TooManyError{Field: name, Count: count, Limit: d.MaxElements}
	}
	v.Set(reflect.MakeSlice(v.Type(), count, count))
	for i, raw := range elements(array) {
		if err := d.decode(raw, v.Index(i), name); err != nil {
			return err
		}
	}
	return nil
}

// field is a field of a struct, or of a struct that is embedded in it.
type field struct {
	name  string
	index []int
	// isQuoted marks an unsigned integer that is written as a string.
	isQuoted bool
}

func (d *Decoder) fieldsOf(t reflect.Type) []field {
	fields, ok := d.fields[t]
	if ok {
		return fields
	}
	for _, f := range reflect.VisibleFields(t) {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if f.IsExported() && !f.Anonymous && name != "-" {
			fields = append(fields, field{name: cmp.Or(name, f.Name), index: f.Index, isQuoted: options == "string"})
		}
	}
	if d.fields == nil {
		d.fields = make(map[reflect.Type][]field)
	}
	d.fields[t] = fields
	return fields
}

// indexOf returns the index of the field with a name, in any letter case, or -1.
func indexOf(fields []field, quoted []byte) int {
	if len(quoted) > maxNameBytes {
		return -1
	}
	name := textOf(quoted)
	return slices.IndexFunc(fields, func(f field) bool { return strings.EqualFold(f.name, name) })
}
