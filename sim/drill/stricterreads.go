package drill

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/node/services/feed"
	"dynamo/node/services/listing"
	"dynamo/sim/history"
	"dynamo/sim/oracle"
)

// stricterReadDrills list the drills in which sloppy writes bypass full primaries. However a client then reads, it must
// get what a plain GET gets, with the same mark.
func stricterReadDrills() []Drill {
	return []Drill{
		{"strict-reads-beside-full-disks", history.NotLost, 5, strictReadsBesideFullDisks, nil},
		{"undo-beside-full-disks", history.NotLost, 5, onCounter(withAncestors, undoBesideFullDisks), withLongContexts},
		{"strict-put-beside-full-disk", history.NotLost, 5, onCounter(withAncestors, strictPutBesideFullDisk), withLongContexts},
	}
}

func strictReadsBesideFullDisks(s *stage) {
	s.Wait(10 * time.Second)
	key, nodes := s.pickKey(notes, 0)
	s.expectSnapshot(nodes[0], feed.Request{}, "", "")
	s.setFree(scarceBytes, nodes[:2]...)
	s.Write(nodes[2], coordinator.WriteRequest{Keyspace: notes, Key: []byte(key), Value: causal.Value{Bytes: []byte("new")}})

	for _, via := range s.IDs {
		requests := s.Node(via).Requests()
		for _, o := range []coordinator.Options{{}, {PrimariesOnly: true}, {PrimariesOnly: true, R: coordinator.QuorumAll}} {
			check := func(kind string, got coordinator.Response, err error) {
				if err != nil || got.Value == nil || string(got.Value.Bytes) != "new" || got.Inexact != partialMark {
					s.Errorf("%s through %s with %+v: got %+v, %v; want the value with a mark", kind, via, o, got, err)
				}
			}
			read := coordinator.ReadRequest{Keyspace: notes, Key: []byte(key), Options: o}
			got, err := requests.Get(s.Ctx, read)
			check("read", got, err)
			line := requests.GetMany(s.Ctx, []coordinator.ReadRequest{read}, coordinator.BatchOptions{})[0]
			check("batch", line.Answer, line.Err)
			page, err := requests.List(s.Ctx, listing.Request{Keyspace: notes, Limit: 10, Values: true, Options: o})
			if len(page.Entries) != 1 || page.Inexact != partialMark {
				s.Fatalf("listing through %s with %+v: got %+v, %v; want the key with a mark", via, o, page, err)
			}
			check("listing", *page.Entries[0].Answer, err)
		}
		s.expectSnapshot(via, feed.Request{}, key, partialMark)
		s.expectSnapshot(via, feed.Request{Keys: []string{key}}, key, partialMark)
	}
}

// snapshotSink collects the keys and the mark of a snapshot, and then ends the stream.
type snapshotSink struct {
	keys, mark string
	end        context.CancelCauseFunc
}

func (k *snapshotSink) Changes(events []*feed.Event, _ string) error {
	for _, e := range events {
		k.keys += string(e.Key)
	}
	return nil
}

func (k *snapshotSink) Ready(_ string, data schema.ReadyEvent) error {
	k.mark = data.Inexact
	k.end(nil)
	return context.Canceled
}

func (*snapshotSink) Progress(string, schema.ProgressEvent) error { return nil }

// expectSnapshot checks the snapshot of a keyspace with at most one key.
func (s *stage) expectSnapshot(via string, watch feed.Request, key, mark string) {
	ctx, cancel := context.WithCancelCause(s.Ctx)
	defer cancel(nil)
	watch.Keyspace, watch.Snapshot = notes, true
	stream, err := s.Node(via).Feed().Open(ctx, watch)
	s.Must(err)
	got := &snapshotSink{end: cancel}
	err = stream.Run(ctx, cancel, got)
	if got.keys != key || got.mark != mark {
		s.Errorf("the snapshot through %s has %q with the mark %q, want %q and %q; it ended with %v", via, got.keys, got.mark, key, mark, err)
	}
}

// undoBesideFullDisks changes a key that only fallbacks can store. A revert cannot find that change, and must say so.
func undoBesideFullDisks(c *counter) {
	c.Wait(10 * time.Second)
	c.put(0, c.get(0, 0), 1)
	before := c.mark()
	token := c.get(0, 1)
	c.setFree(scarceBytes, c.nodes[:3]...)
	c.query = ""
	c.put(3, token, 2)

	for _, q := range []oracle.Request{
		{Method: http.MethodGet, Path: "/v1/kv/" + oracle.Keyspace + "?sloppy=false"},
		{Method: http.MethodGet, Path: fmt.Sprintf("/v1/history/%s?since=%s", oracle.Keyspace, before)},
		{Method: http.MethodPost, Path: c.historyPath() + "?revert_to=" + before},
	} {
		r := c.request(0, q.Method, q.Path, "", http.StatusOK)
		if !strings.Contains(string(r.Body), `"inexact":"partial"`) {
			c.Errorf("%s %s: got %s, want the mark partial", q.Method, q.Path, r.Body)
		}
	}
}

// strictPutBesideFullDisk creates a key with sloppy=false while one primary has just been full and another is silent.
// A majority is up, so the write is marked and not refused.
func strictPutBesideFullDisk(c *counter) {
	c.Wait(10 * time.Second)
	c.setFree(scarceBytes, c.nodes[1])
	for i := range 16 { // The node must refuse one of them.
		c.Write(c.nodes[0], coordinator.WriteRequest{Keyspace: notes, Key: fmt.Append(nil, i), Value: causal.Value{Bytes: []byte("new")}})
	}
	c.setFree(ampleBytes, c.nodes[1])
	c.Pause(c.nodes[2])
	defer c.Resume(c.nodes[2])

	c.query = "?sloppy=false"
	if r := c.send(0, putRequest("", 1), http.StatusNoContent); r.Inexact != partialMark {
		c.Errorf("got %v, want the mark partial", r)
	}
}
