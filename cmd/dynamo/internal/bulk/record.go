// Package bulk imports and exports the values of a keyspace through the HTTP API.
//
// A [Source] turns a file into records, and a [Writer] stores them. The Writer reads each key and
// writes with that context, so repeating an import changes nothing.
package bulk

import (
	"bytes"
	"encoding/json"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// File formats.
const (
	FormatNDJSON = "ndjson"
	FormatJSON   = "json"
	FormatCSV    = "csv"
)

const (
	mediaJSON  = "application/json"
	mediaBytes = "application/octet-stream"
)

// FormatOf returns the format that a file name suggests, or "".
func FormatOf(name string) string {
	switch filepath.Ext(strings.TrimSuffix(strings.ToLower(name), ".gz")) {
	case ".csv":
		return FormatCSV
	case ".json":
		return FormatJSON
	case ".ndjson", ".jsonl":
		return FormatNDJSON
	}
	return ""
}

// Value is a value with its attributes, as in a line of a batch.
type Value struct {
	// Bytes is nil if a line has no value, and empty for an empty value.
	Bytes       []byte            `json:"value_base64,omitzero"`
	ContentType string            `json:"content_type,omitempty"`
	Expires     time.Time         `json:"expires,omitzero"`
	TTL         json.RawMessage   `json:"ttl,omitempty"`
	Meta        map[string]string `json:"meta,omitempty"`
}

// storedAs reports whether writing v in place of stored would change nothing.
func (v Value) storedAs(stored Value) bool {
	sameDeadline := v.Expires.Equal(stored.Expires) && (v.TTL == nil || string(v.TTL) == "0")
	return sameDeadline && v.sameContent(stored)
}

func (v Value) sameContent(w Value) bool {
	return bytes.Equal(v.Bytes, w.Bytes) && v.ContentType == w.ContentType && maps.Equal(v.Meta, w.Meta)
}

// Record is the wanted state of a key: one value, several siblings, or none for a delete.
type Record struct {
	Key    string
	Values []Value
	// Line is the record's line in its file, or 0.
	Line int
}

func (r Record) size() int {
	n := len(r.Key)
	for _, v := range r.Values {
		n += len(v.Bytes)
	}
	return n
}

// jsonKey is a key in JSON, which needs base64 if it is not UTF-8.
type jsonKey struct {
	Key       string `json:"key,omitempty"`
	KeyBase64 []byte `json:"key_base64,omitempty"`
}

func newJSONKey(key string) jsonKey {
	if utf8.ValidString(key) {
		return jsonKey{Key: key}
	}
	return jsonKey{KeyBase64: []byte(key)}
}

func (k jsonKey) key() string { return k.Key + string(k.KeyBase64) }

// batchLine is a line of a batch request, and of an export.
type batchLine struct {
	Op string `json:"op"`
	jsonKey
	Value
	Context        string `json:"context,omitempty"`
	IdempotencyKey string `json:"idempotency_key,omitempty"`
}

// version is a value or a sibling in a response.
type version struct {
	Value
	Time    time.Time `json:"time"`
	Deleted bool      `json:"deleted"`
}

// readResult is the state of a key in a listing or a batch response.
type readResult struct {
	version
	Context       string    `json:"context"`
	Siblings      []version `json:"siblings"`
	ResolverError string    `json:"resolver_error"`
}

// versions returns the key's values, oldest first.
func (r readResult) versions() []version {
	if r.Bytes != nil {
		return []version{r.version}
	}
	live := slices.DeleteFunc(slices.Clone(r.Siblings), func(v version) bool { return v.Deleted })
	slices.SortStableFunc(live, func(a, b version) int { return a.Time.Compare(b.Time) })
	return live
}

func newEncoder(w io.Writer) *json.Encoder {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	return e
}
