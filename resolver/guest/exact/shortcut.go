package exact

import (
	"encoding"
	"encoding/json"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Package encoding/json makes several calls for each byte, and calls are expensive in WebAssembly: three values
// of 1 MiB would take longer than a merge may. This file is a shortcut for ordinary types and valid input.
// decodeStandard still defines the result. It gets each part that the shortcut does not know, such as a type with
// its own UnmarshalJSON, and the whole value after any failure, so it also words all errors.

// decoder reads the next value into v, which is addressable, and zero except for empty maps. It reports whether it succeeded.
type decoder func(s *scanner, v reflect.Value) bool

// shortcutFor returns the decoder of a type, or nil if there is no shortcut for it.
func shortcutFor(t reflect.Type) decoder { return decoders{}.of(t) }

// tryDecode decodes a whole text into v. If it returns false, v is unchanged.
func (d decoder) tryDecode(encoded []byte, v reflect.Value) bool {
	maps, isEmpty := appendEmptyMaps(nil, v)
	if d == nil || !isEmpty {
		return false
	}
	before := reflect.New(v.Type()).Elem()
	before.Set(v)
	if d.decodeAll(encoded, v) {
		return true
	}
	v.Set(before)
	for _, m := range maps {
		m.Clear()
	}
	return false
}

// appendEmptyMaps appends the empty maps in v, and reports whether all the rest of v is zero. An update
// function typically creates such maps before it decodes, because the key may have no value.
func appendEmptyMaps(maps []reflect.Value, v reflect.Value) (_ []reflect.Value, isEmpty bool) {
	switch {
	case v.IsZero():
		return maps, true
	case v.Kind() == reflect.Map:
		return append(maps, v), v.Len() == 0 && v.CanSet()
	case v.Kind() != reflect.Struct:
		return nil, false
	}
	numFields := v.NumField() // projects compile this file with Go 1.24, which has no Value.Fields
	for i := range numFields {
		if maps, isEmpty = appendEmptyMaps(maps, v.Field(i)); !isEmpty {
			return nil, false
		}
	}
	return maps, true
}

func (d decoder) decodeAll(encoded []byte, v reflect.Value) bool {
	s := scanner{text: string(encoded)}
	if !utf8.Valid(encoded) || !d.decode(&s, v) {
		return false
	}
	s.peek()
	return s.at == len(s.text)
}

// decode calls d, unless the value is null, which only sets a map to nil. A nil decoder calls decodeStandard.
func (d decoder) decode(s *scanner, v reflect.Value) bool {
	if d == nil {
		// encoding/json ignores the methods of an unnamed struct, except at the top level.
		isUnnamed := v.Kind() == reflect.Struct && v.Type().Name() == ""
		return !isUnnamed && decodeStandard([]byte(s.skipValue()), v.Addr().Interface()) == nil
	}
	if s.peek() == 'n' && v.Type() != reflect.TypeFor[json.RawMessage]() {
		if v.Kind() == reflect.Map {
			v.SetZero()
		}
		return s.word("null")
	}
	return d(s, v)
}

// decoders has the decoders that have been built, or are being built.
type decoders map[reflect.Type]decoder

func (known decoders) of(t reflect.Type) decoder {
	d, ok := known[t]
	if !ok {
		// A type that contains itself refers to its decoder before that exists.
		known[t] = func(s *scanner, v reflect.Value) bool { return d.decode(s, v) }
		d = known.build(t)
		known[t] = d
	}
	return d
}

func (known decoders) build(t reflect.Type) decoder {
	if t == reflect.TypeFor[json.RawMessage]() {
		return decodeRawMessage
	}
	if decodesItself(t) || t == reflect.TypeFor[json.Number]() {
		return nil
	}
	switch t.Kind() {
	case reflect.Bool:
		return decodeBool
	case reflect.String:
		return decodeString
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return decodeInt
	case reflect.Uint, reflect.Uint16, reflect.Uint32, reflect.Uint64: // not Uint8, whose slices are base64
		return decodeUint
	case reflect.Float32, reflect.Float64:
		return decodeFloat
	case reflect.Interface:
		if t.NumMethod() == 0 {
			return decodeAny
		}
	case reflect.Struct:
		return known.structDecoder(t)
	case reflect.Pointer:
		if element := known.of(t.Elem()); element != nil {
			return pointerDecoder(element)
		}
	case reflect.Slice:
		if element := known.of(t.Elem()); element != nil {
			return sliceDecoder(element)
		}
	case reflect.Map:
		hasPlainKeys := t.Key().Kind() == reflect.String && !decodesItself(t.Key())
		if element := known.of(t.Elem()); element != nil && hasPlainKeys {
			return mapDecoder(t, element)
		}
	}
	return nil
}

func decodesItself(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	return p.Implements(reflect.TypeFor[json.Unmarshaler]()) || p.Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}

func decodeBool(s *scanner, v reflect.Value) bool {
	v.SetBool(s.word("true"))
	return v.Bool() || s.word("false")
}

func decodeString(s *scanner, v reflect.Value) bool {
	text, ok := s.string()
	v.SetString(text)
	return ok
}

func decodeInt(s *scanner, v reflect.Value) bool {
	n, err := strconv.ParseInt(s.number(), 10, 64)
	v.SetInt(n)
	return err == nil && !v.OverflowInt(n)
}

func decodeUint(s *scanner, v reflect.Value) bool {
	n, err := strconv.ParseUint(s.number(), 10, 64)
	v.SetUint(n)
	return err == nil && !v.OverflowUint(n)
}

func decodeFloat(s *scanner, v reflect.Value) bool {
	n, err := strconv.ParseFloat(s.number(), v.Type().Bits())
	v.SetFloat(n)
	return err == nil
}

func decodeAny(s *scanner, v reflect.Value) bool {
	value, ok := s.value()
	if ok {
		v.Set(reflect.ValueOf(value))
	}
	return ok
}

func decodeRawMessage(s *scanner, v reflect.Value) bool {
	s.peek()
	start := s.at
	if !s.skipValid() {
		return false
	}
	v.SetBytes([]byte(s.text[start:s.at]))
	return true
}

func pointerDecoder(element decoder) decoder {
	return func(s *scanner, v reflect.Value) bool {
		v.Set(reflect.New(v.Type().Elem()))
		return element(s, v.Elem())
	}
}

func sliceDecoder(element decoder) decoder {
	return func(s *scanner, v reflect.Value) bool {
		ok := s.sequence('[', ']', func() bool {
			i := v.Len()
			v.Grow(1)
			v.SetLen(i + 1)
			return element.decode(s, v.Index(i))
		})
		if v.IsNil() {
			v.Set(reflect.MakeSlice(v.Type(), 0, 0))
		}
		return ok
	}
}

func mapDecoder(t reflect.Type, element decoder) decoder {
	return func(s *scanner, v reflect.Value) bool {
		if v.IsNil() {
			v.Set(reflect.MakeMap(t))
		}
		key, value := reflect.New(t.Key()).Elem(), reflect.New(t.Elem()).Elem()
		return s.sequence('{', '}', func() bool {
			name, ok := s.name()
			value.SetZero()
			if !ok || !element.decode(s, value) {
				return false
			}
			key.SetString(name)
			v.SetMapIndex(key, value)
			return true
		})
	}
}

// structField is a field that encoding/json decodes.
type structField struct {
	name    string
	index   int
	decoder decoder
}

// maxFields is the number of bits in which a struct's decoder notes the fields that it has seen.
const maxFields = 64

// structDecoder returns nil for a struct with embedded fields, unusual tags or several fields of one name.
func (known decoders) structDecoder(t reflect.Type) decoder {
	var fields []structField
	numFields := t.NumField() // projects compile this file with Go 1.24, which has no Type.Fields
	for i := range numFields {
		f := t.Field(i)
		tag := f.Tag.Get("json")
		if !f.Anonymous && (!f.IsExported() || tag == "-") {
			continue
		}
		name, isPlain := fieldName(f.Name, tag)
		if !isPlain || f.Anonymous || len(fields) == maxFields || findField(fields, name) >= 0 {
			return nil
		}
		fields = append(fields, structField{name, i, known.of(f.Type)})
	}
	return func(s *scanner, v reflect.Value) bool {
		var seen uint64
		return s.sequence('{', '}', func() bool {
			name, ok := s.name()
			i := findField(fields, name)
			if !ok || i < 0 || seen&(1<<i) != 0 { // a repeated field would not be zero
				return false
			}
			seen |= 1 << i
			return fields[i].decoder.decode(s, v.Field(fields[i].index))
		})
	}
}

// fieldName returns the JSON name of a field, and whether its tag says nothing else that affects decoding.
func fieldName(goName, tag string) (name string, isPlain bool) {
	const ordinary = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-.$@"
	parts := strings.Split(tag, ",")
	affectsDecoding := func(option string) bool { return option != "omitempty" && option != "omitzero" }
	isPlain = strings.Trim(parts[0], ordinary) == "" && !slices.ContainsFunc(parts[1:], affectsDecoding)
	if parts[0] == "" {
		return goName, isPlain
	}
	return parts[0], isPlain
}

// findField returns the position of a field, or -1. Like encoding/json, it ignores case if nothing matches exactly.
func findField(fields []structField, name string) int {
	for i := range fields {
		if fields[i].name == name {
			return i
		}
	}
	return slices.IndexFunc(fields, func(f structField) bool { return strings.EqualFold(f.name, name) })
}
