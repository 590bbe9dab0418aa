package frame

import (
	"encoding/hex"
	"errors"
	"reflect"
	"testing"
)

func sampleUpdate(value Sibling) UpdateRequest {
	return UpdateRequest{
		Keyspace: "carts", Key: []byte("k"), Value: value,
		Operation: []byte("+1"), ContentType: "c/d", TimeMs: 2, ID: "w/7",
	}
}

func TestUpdateGolden(t *testing.T) {
	const (
		header = "44594d31" + "04000000" + "05000000" + "6361727473" + "01000000" + "6b" + "03000000"
		op     = "04000000" + "0200000000000000" + "03000000" + "632f64" + "02000000" + "2b31"
		id     = "08000000" + "0000000000000000" + "00000000" + "03000000" + "772f37"
	)
	for record, value := range map[string]Sibling{
		"00000000" + "0100000000000000" + "03000000" + "612f62" + "01000000" + "35": {Value: []byte("5"), ContentType: "a/b", TimeMs: 1},
		"01000000" + "0000000000000000" + "00000000" + "00000000":                   {Value: []byte{}, Deleted: true},
	} {
		req := sampleUpdate(value)
		b := AppendUpdate(nil, req)
		if got, want := hex.EncodeToString(b), header+record+op+id; got != want {
			t.Fatalf("got  %s\nwant %s", got, want)
		}
		if got := UpdateSize(req); got != len(b) {
			t.Errorf("UpdateSize = %d, want %d", got, len(b))
		}
		if got, err := DecodeUpdate(b); err != nil || !reflect.DeepEqual(got, req) {
			t.Errorf("decoded %+v, %v", got, err)
		}
		for n := range b {
			if _, err := DecodeUpdate(b[:n]); !errors.Is(err, ErrMalformed) {
				t.Errorf("the first %d bytes gave %v", n, err)
			}
		}
	}
	if _, err := DecodeUpdate(AppendRequest(nil, sampleRequest())); !errors.Is(err, ErrMalformed) {
		t.Errorf("a merge request gave %v", err)
	}
}

func FuzzDecodeUpdate(f *testing.F) {
	f.Add(AppendUpdate(nil, sampleUpdate(Sibling{Value: []byte("5")})))
	f.Add(AppendUpdate(nil, sampleUpdate(Sibling{Deleted: true})))
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := DecodeUpdate(b)
		if err != nil {
			return
		}
		again, err := DecodeUpdate(AppendUpdate(nil, r))
		if err != nil || !reflect.DeepEqual(r, again) {
			t.Fatalf("%+v became %+v, %v", r, again, err)
		}
	})
}
