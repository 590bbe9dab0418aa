package watch

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
)

func (c cluster) testKeys(t *testing.T) {
	keys := []string{"doc/a", "doc/\xff&key=doc/ab", "doc/missing", "doc/a"}
	for i := range 20 { // more than one page of a snapshot
		keys = append(keys, fmt.Sprint("doc/absent/", i))
	}
	for _, key := range []string{keys[0], keys[1], "doc/ab"} {
		c.put(t, "notes", key, "one")
	}
	// The client drops the events of other keys, so this reads the node's own stream.
	s := c.openRaw(t, "n1", "notes", url.Values{"key": keys, "snapshot": {"true"}})
	listed, _ := s.keysUntil("ready", "")
	if want := keys[:2]; !slices.Equal(listed, want) {
		t.Errorf("the snapshot has %q, want %q", listed, want)
	}
	wantOnlyKeys := func(s rawStream, last string) (cursor string) {
		t.Helper()
		changed, cursor := s.keysUntil("change", last)
		for _, key := range changed {
			if !slices.Contains(keys, key) {
				t.Errorf("got an event for %q", key)
			}
		}
		return cursor
	}
	c.put(t, "notes", "doc/ab", "two")
	c.put(t, "notes", "doc/missing", "one")
	cursor := wantOnlyKeys(s, "doc/missing")
	s.close()

	c.put(t, "notes", "doc/ab", "three")
	c.put(t, "notes", "doc/absent/0", "one")
	slices.Reverse(keys)
	s = c.openRaw(t, "n2", "notes", url.Values{"key": keys, "since": {cursor}})
	wantOnlyKeys(s, "doc/absent/0")
	s.close()

	for _, o := range []client.WatchOptions{{Keys: append(keys, "doc/ab")}, {Prefix: "doc/"}, {}} {
		o.Since = cursor
		if err := open(t, c.Client("n3"), "notes", o).end(); !errors.Is(err, client.ErrWatchReset) {
			t.Errorf("with the prefix %q and %d keys: %v", o.Prefix, len(o.Keys), err)
		}
	}

	for query, detail := range map[string]string{
		"key=a&prefix=a":               "not both",
		"key=a&key=":                   "1 to 1024 bytes",
		"prefix=a&prefix=b":            "twice",
		"deltas=true&values=false":     "cannot be combined",
		strings.Repeat("key=a&", 1001): "at most 1000 keys",
	} {
		q, err := url.ParseQuery(query)
		assert.OK(t, err)
		_, err = c.Client().Do(t.Context(), client.Request{Path: client.Path("watch", "notes"), Query: q})
		wantRefusal(t, err, http.StatusBadRequest, detail)
	}
}
