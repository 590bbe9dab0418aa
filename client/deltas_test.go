package client

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"dynamo/internal/assert"
	"dynamo/internal/delta"
)

func TestSources(t *testing.T) {
	value := bytes.Repeat([]byte("0123456789"), 100_000)
	d, _ := delta.Append(nil, value, value[1:])
	var s sources
	for i := range 100 {
		e := Event{Key: fmt.Sprint(i), Value: Value{Bytes: bytes.Clone(value)}}
		assert.OK(t, s.expand(&e, nil))
		clear(e.Value.Bytes) // the caller owns the value
	}
	if s.bytes > maxSourceBytes {
		t.Errorf("the sources have %d bytes", s.bytes)
	}
	assert.OK(t, s.expand(&Event{Key: "98"}, nil)) // a delete
	for key, wantErr := range map[string]error{"99": nil, "98": errBadDelta, "0": errBadDelta} {
		e := Event{Key: key, Data: []byte("{}")}
		err := s.expand(&e, d)
		if !errors.Is(err, wantErr) || (err == nil && !bytes.Equal(e.Value.Bytes, value[1:])) {
			t.Errorf("key %s: got %d bytes and %v, want %v", key, len(e.Value.Bytes), err, wantErr)
		}
	}
}
