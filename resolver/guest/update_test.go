package guest

import (
	"errors"
	"reflect"
	"testing"

	"dynamo/resolver/sandbox/frame"
)

func TestAnswerUpdate(t *testing.T) {
	request := frame.AppendUpdate(nil, frame.UpdateRequest{})
	for _, c := range []struct {
		request []byte
		result  Result
		err     error
		want    frame.Status
	}{
		{request, Value("", []byte("1")), nil, frame.StatusValue},
		{request, Deleted(), nil, frame.StatusDeleted},
		{request, Keep(), nil, frame.StatusKeep},
		{request, Keep(), errors.New("refused"), frame.StatusError},
		{request, Select(0), nil, frame.StatusError},
		{request, Result{}, nil, frame.StatusError},
		{request[:len(request)-1], Keep(), nil, frame.StatusError},
	} {
		b := AnswerUpdate(c.request, func(UpdateRequest) (Result, error) { return c.result, c.err })
		if got, err := frame.DecodeResponse(b, 1, 10); err != nil || got.Status != c.want {
			t.Errorf("%+v, %v: got %+v, %v", c.result, c.err, got, err)
		}
	}
}

// FuzzDecodeUpdate compares the decoder with that of the host.
func FuzzDecodeUpdate(f *testing.F) {
	f.Add(frame.AppendUpdate(nil, frame.UpdateRequest{Value: frame.Sibling{Deleted: true}}))
	f.Add(frame.AppendUpdate(nil, frame.UpdateRequest{
		Keyspace: "carts", Key: []byte("k"), Value: frame.Sibling{Value: []byte("5"), ContentType: "a/b", TimeMs: 1},
		Operation: []byte("+1"), ContentType: "c/d", TimeMs: 2, ID: "w/7",
	}))
	f.Fuzz(func(t *testing.T, b []byte) {
		got, err := decodeUpdate(b)
		h, hostErr := frame.DecodeUpdate(b)
		value := Sibling{h.Value.Value, h.Value.ContentType, h.Value.TimeMs, h.Value.Deleted}
		want := UpdateRequest{h.Keyspace, h.Key, value, h.Operation, h.ContentType, h.TimeMs, h.ID}
		if hostErr == nil && (err != nil || !reflect.DeepEqual(got, want)) {
			t.Fatalf("got %+v, %v, want %+v", got, err, want)
		}
	})
}
