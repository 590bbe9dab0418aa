package parse

import (
	"bytes"
	"testing"

	"dynamo/examples/cart-merge/cart"
)

// FuzzMerge compares Merge with package cart.
func FuzzMerge(f *testing.F) {
	f.Add([]byte(`{"items":{"pear":1,"apple":2}}`), []byte(` { "items" : { "" : 0 , "\u00e9\ud83d\ude00\n\"" : 9007199254740991 } } `))
	f.Add([]byte(`{"items":{"a":1,"\u0061":2}}`), []byte(`{"\u0069tems":{"\u2028 \u0000<":1}}`))
	f.Add([]byte(`{"items":{"\ufffd":1}}`), []byte(`{"items":{"a":01}}`))
	f.Add([]byte(`{"items":{"\ud83dx":1}}`), []byte(`{"items":{"a":1,}}`))
	f.Add([]byte("{\"items\":{\"\xff\":1}}"), []byte(`{"items":{"a":1.0}}`))
	f.Add([]byte(`{"items":{"\`), []byte(`{"items":{}}x`))
	f.Add([]byte(`{"items":{"a":3.0,"b":0.3e1,"c":-0}}`), []byte("\ufeff"+`{"items":{"a":30E-1,"b":0.0}}`))
	f.Add([]byte(`{"items":{"a":1e9223372036854775807}}`), []byte(`{"items":{"a":0e-99999999999999999999}}`))
	f.Add([]byte(`{"items":{"a":10000000000000000000e-18}}`), []byte(`{"items":{"a":0.000000000000000000001E+21}}`))
	f.Add([]byte(`{"items":{"a":1.5}}`), []byte(`{"items":{"a":00.0}}`))
	f.Add([]byte(`{"items":null}`), []byte(`{"\`))
	f.Fuzz(func(t *testing.T, a, b []byte) {
		want, wantErr := cart.Merge([][]byte{a, b})
		got, err := Merge([][]byte{a, b})
		if (err != nil) != (wantErr != nil) || (err == nil && !bytes.Equal(got, want)) {
			t.Errorf("%q, %q: got %q, %v, want %q, %v", a, b, got, err, want, wantErr)
		}
	})
}

// FuzzMergeFrom compares MergeFrom with package cart.
func FuzzMergeFrom(f *testing.F) {
	f.Add([]byte(`{"items":{"a":3,"b":1,"c":2}}`), []byte(`{"items":{"a":4,"c":1}}`), []byte(`{"items":{"a":6,"b":1,"d":1}}`))
	f.Add([]byte(`{"items":{"a":5,"b":2,"c":2}}`), []byte(`{"items":{"a":1}}`), []byte(`{"items":{"a":2,"b":3,"c":1}}`))
	f.Add([]byte(`{"items":{}}`), []byte(`{"items":{"a":9007199254740991}}`), []byte(`{"items":{"a":1}}`))
	f.Fuzz(func(t *testing.T, before, a, b []byte) {
		want, wantErr := cart.MergeFrom(before, a, b)
		got, err := MergeFrom(before, a, b)
		if (err != nil) != (wantErr != nil) || (err == nil && !bytes.Equal(got, want)) {
			t.Errorf("%q, %q, %q: got %q, %v, want %q, %v", before, a, b, got, err, want, wantErr)
		}
	})
}
