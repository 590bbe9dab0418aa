package client

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"dynamo/internal/assert"
)

// scriptedStreams answers each request with the next script: "down", a status, or a stream. A stream
// that ends in "…" stays open.
type scriptedStreams struct {
	scripts []string
	log     []string
}

func (s *scriptedStreams) RoundTrip(r *http.Request) (*http.Response, error) {
	script := s.scripts[0]
	s.scripts, s.log = s.scripts[1:], append(s.log, r.URL.Host+"?"+r.URL.RawQuery)
	if script == "down" {
		return nil, errors.New("down")
	}
	resp := &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {"text/event-stream"}, HeaderNode: {"n1"}}}
	_, _ = fmt.Sscan(script, &resp.StatusCode)
	body, w := io.Pipe()
	resp.Body = body
	go func() {
		_, _ = io.WriteString(w, script)
		if strings.HasSuffix(script, "…") {
			<-r.Context().Done()
		}
		_ = w.Close()
	}()
	return resp, nil
}

func TestWatchReconnects(t *testing.T) {
	const (
		ready  = ": comment\n\nevent: ready\r\nid: c1\r\ndata: {}\r\n\r\nevent: new\ndata: 1\n\n"
		change = "event: change\ndata: {\"key_base64\":\"aw==\"}\n\n"
		reset  = "event: reset\nid: \ndata: {\"reason\":\"old\"}\n\n"
		denied = "HTTP 403 Forbidden"
	)
	for name, tc := range map[string]struct {
		snapshot      bool
		scripts, want []string
	}{
		"cut-off event": {
			scripts: []string{ready + "event: change\nid: c2\ndata: {}\n", "503", "down", ready + change, "403"},
			want:    []string{"b?", "ready c1", "a?since=c1", "a?since=c1", "b?since=c1", "progress c1", "change k c1", "b?since=c1", denied},
		},
		"silence":     {scripts: []string{ready + "…", "403"}, want: []string{"b?", "ready c1", "a?since=c1", denied}},
		"no endpoint": {scripts: []string{"down", "down"}, want: []string{"b?", "a?", `Get "http://b/v1/watch/ks": down; Get "http://a/v1/watch/ks": down`}},
		"reset":       {scripts: []string{reset}, want: []string{"b?", "the watch was reset: old"}},
		"new snapshots": {
			snapshot: true,
			scripts:  []string{change, ready + reset, ready, "403"},
			want: []string{
				"b?snapshot=true", "change k", "reset", "a?snapshot=true", "ready c1", "reset", "a?snapshot=true", "ready c1", "b?since=c1", denied,
			},
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &scriptedStreams{scripts: tc.scripts}
			c, err := New(Options{Endpoints: []string{"http://a", "http://b"}, HTTP: &http.Client{Transport: s}})
			assert.OK(t, err)
			c.endpoints = c.newEndpoints(0)
			for e, err := range c.Watch(t.Context(), "ks", WatchOptions{Snapshot: tc.snapshot}) {
				if err != nil {
					s.log = append(s.log, err.Error())
				} else {
					s.log = append(s.log, strings.Join(strings.Fields(fmt.Sprintln(e.Type, e.Key, e.Cursor)), " "))
				}
			}
			if !slices.Equal(s.log, tc.want) {
				t.Errorf("%s:\n got %q\nwant %q", name, s.log, tc.want)
			}
		})
	}
}

func TestWatchCatchesUp(t *testing.T) {
	const stream = "event: ready\nid: c1\ndata: {\"catching_up\":true}\n\nevent: progress\nid: c2\ndata: {\"caught_up\":true}\n\n"
	synctest.Test(t, func(t *testing.T) {
		c, err := New(Options{Endpoints: []string{"http://a"}, HTTP: &http.Client{Transport: &scriptedStreams{scripts: []string{stream, stream, "403"}}}})
		assert.OK(t, err)
		var got []string
		for e, err := range c.Watch(t.Context(), "ks", WatchOptions{Since: "c1"}) {
			if err == nil {
				got = append(got, fmt.Sprint(e.Type, " ", e.CatchingUp, e.CaughtUp))
			}
		}
		if want := []string{"ready true false", "progress false true", "progress true false", "progress false true"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func FuzzEventReader(f *testing.F) {
	f.Add("event: change\nid: 1\ndata: {\"key\":\"k\",\ndata: \"value_base64\":\"\"}\n\n")
	f.Fuzz(func(t *testing.T, stream string) {
		if e, err := newEventReader(strings.NewReader(stream)).next(); err == nil {
			if _, v, _, _ := decodeChange(e.data); len(v.Bytes) > len(stream) || strings.Contains(e.id, "\n") {
				t.Errorf("got %+v", e)
			}
		}
	})
}
