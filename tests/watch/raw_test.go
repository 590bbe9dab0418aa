package watch

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/schema"
	"dynamo/tests/testcluster"
)

// rawStream is a watch whose events a test sees as the node sends them.
type rawStream struct {
	t     testing.TB
	lines *bufio.Reader
	close func()
}

type rawEvent struct {
	name, id, key string
	change        schema.ChangeEvent
}

func (c cluster) openRaw(t testing.TB, node, keyspace string, query url.Values) rawStream {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*testcluster.Timeout)
	t.Cleanup(cancel)
	target := c.Node(node).URL() + client.Path("watch", keyspace) + "?" + query.Encode()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	assert.OK(t, err)
	resp, err := http.DefaultClient.Do(req)
	assert.OK(t, err)
	t.Cleanup(func() { _ = resp.Body.Close() })
	if resp.StatusCode != http.StatusOK {
		t.Fatalf("the watch got the status %d", resp.StatusCode)
	}
	return rawStream{t, bufio.NewReader(resp.Body), cancel}
}

func (s rawStream) next() rawEvent {
	s.t.Helper()
	e := rawEvent{}
	e.change.Answer = &schema.Answer{}
	for {
		line, err := s.lines.ReadString('\n')
		assert.OK(s.t, err)
		field, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		switch field {
		case "event":
			e.name = value
		case "id":
			e.id = value
		case "data":
			assert.OK(s.t, json.Unmarshal([]byte(value), &e.change))
			e.key = string(e.change.KeyBase64)
			if e.change.Key != nil {
				e.key = *e.change.Key
			}
			return e
		}
	}
}

// keysUntil reads up to an event with this name and key. It returns the keys of all changes, and the
// last cursor.
func (s rawStream) keysUntil(name, key string) (keys []string, cursor string) {
	s.t.Helper()
	for found := false; !found || cursor == ""; {
		e := s.next()
		if e.name == schema.EventChange {
			keys = append(keys, e.key)
		}
		cursor = cmp.Or(e.id, cursor)
		found = found || (e.name == name && e.key == key)
	}
	return keys, cursor
}
