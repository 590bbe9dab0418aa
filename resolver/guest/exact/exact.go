// Package exact decodes JSON losslessly for Go resolvers of either form, so that a merge does not
// alter the data that it passes through.
package exact

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strconv"
	"unicode/utf8"
)

// Decode decodes a sibling's JSON into v without loss, or returns an error that the merge should return.
// Untyped numbers become json.Number and keep all their digits. In addition to the errors of encoding/json,
// Decode rejects unknown fields, invalid UTF-8, lone surrogates and any data after the value.
// It is several times faster if v points to a value without data: zero, except for empty maps.
//
// A json.RawMessage in v is as its writer has spelled it. To compare such messages, decode the result of [Canonical].
func Decode(value []byte, v any) error {
	pointer := reflect.ValueOf(v)
	if pointer.Kind() == reflect.Pointer && !pointer.IsNil() {
		target := pointer.Elem()
		if shortcutFor(target.Type()).tryDecode(value, target) {
			return nil
		}
	}
	return decodeStandard(value, v)
}

// NewDecoder returns a function that has the effect of [Decode] on a zero T. It inspects the type only once,
// so call it during the module's initialization.
func NewDecoder[T any]() func(value []byte) (T, error) {
	shortcut := shortcutFor(reflect.TypeFor[T]())
	return func(value []byte) (v T, err error) {
		if !shortcut.tryDecode(value, reflect.ValueOf(&v).Elem()) {
			err = decodeStandard(value, &v)
		}
		return v, err
	}
}

// decodeStandard is Decode with encoding/json alone.
func decodeStandard(value []byte, v any) error {
	if !utf8.Valid(value) || hasLoneSurrogate(value) {
		return errors.New("decode JSON: text that is not valid Unicode")
	}
	d := json.NewDecoder(bytes.NewReader(value))
	d.UseNumber()
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return fmt.Errorf("decode JSON: %w", err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return errors.New("decode JSON: something follows the value")
	}
	return nil
}

// hasLoneSurrogate reports whether b contains an escaped lone surrogate, such as \ud83d.
func hasLoneSurrogate(b []byte) bool {
	high := false
	for i := 0; i < len(b); i++ {
		unit := uint64(0)
		if b[i] == '\\' {
			if i+5 < len(b) && b[i+1] == 'u' {
				unit, _ = strconv.ParseUint(string(b[i+2:i+6]), 16, 16)
				i += 4
			}
			i++
		}
		if low := unit>>10 == 0xdc00>>10; low != high {
			return true
		}
		high = unit>>10 == 0xd800>>10
	}
	return high
}
