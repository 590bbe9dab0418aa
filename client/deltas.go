package client

import (
	"bytes"
	"container/list"
	"encoding/json"
	"errors"
	"fmt"

	"dynamo/internal/delta"
)

const (
	// maxSourceBytes bounds the values that a connection keeps. A node keeps no more for all of its
	// watchers, so a delta's source is normally here.
	maxSourceBytes = 64 << 20
	// sourceOverheadBytes is about the memory of a source without its key and value.
	sourceOverheadBytes = 128
)

var errBadDelta = errors.New("failed to apply a delta")

// sources holds the latest value of each key of one connection, from which the next event may be a delta.
// The least recently changed value is evicted first. The zero value is empty.
type sources struct {
	byKey map[string]*list.Element
	// order has the elements of byKey, the most recent one last.
	order list.List
	bytes int
}

type source struct {
	key   string
	value []byte
}

func (s source) size() int { return sourceOverheadBytes + len(s.key) + len(s.value) }

// expand turns an event with the delta d into one with the whole value, and keeps a copy of the value.
// It must be called for each change. d is nil if the event is whole.
func (s *sources) expand(e *Event, d []byte) (err error) {
	previous := s.take(e.Key)
	if d != nil {
		e.Value.Bytes, err = delta.Apply(previous, d)
		if err != nil {
			return fmt.Errorf("%w to the key %q: %w", errBadDelta, e.Key, err)
		}
		e.Data, err = withWholeValue(e.Data, e.Value.Bytes)
		if err != nil {
			return fmt.Errorf("%w: %w", errBadStream, err)
		}
	}
	if len(e.Value.Bytes) >= delta.MinBytes {
		s.add(source{e.Key, bytes.Clone(e.Value.Bytes)})
	}
	return nil
}

// take removes and returns the value of a key, or nil.
func (s *sources) take(key string) []byte {
	element := s.byKey[key]
	if element == nil {
		return nil
	}
	src := s.order.Remove(element).(source)
	delete(s.byKey, key)
	s.bytes -= src.size()
	return src.value
}

func (s *sources) add(src source) {
	if s.byKey == nil {
		s.byKey = make(map[string]*list.Element)
	}
	s.byKey[src.key] = s.order.PushBack(src)
	s.bytes += src.size()
	for s.bytes > maxSourceBytes {
		s.take(s.order.Front().Value.(source).key)
	}
}

// withWholeValue replaces delta_base64 with value_base64 in the data of an event.
func withWholeValue(data json.RawMessage, value []byte) (json.RawMessage, error) {
	var raw map[string]json.RawMessage
	if err := json.Unmarshal(data, &raw); err != nil {
		return nil, err
	}
	fields := map[string]any{"value_base64": value}
	for name, field := range raw {
		if name != "delta_base64" {
			fields[name] = field
		}
	}
	return json.Marshal(fields)
}
