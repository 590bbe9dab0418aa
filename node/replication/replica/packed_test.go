package replica

import (
	"errors"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/storage/store"
)

// writeEdits stores the next states of the document in one batch, as the coordinator of a key does.
func (f *fixture) writeEdits(t *testing.T, first, last uint64) Written {
	t.Helper()
	target := f.target("notes", "k")
	o, err := f.Read(target, false)
	assert.OK(t, err)
	batch, seen := causal.Batch{Snapshot: o, Seen: o.Context}, o.Basis().All()
	for n := first; n <= last; n++ {
		change := causal.Change{ID: causal.WriteID{byte(n)}}
		batch.Drafts = append(batch.Drafts, causal.Draft{Value: document(n), Change: change, Seen: seen})
		seen = seen.Union(causal.DotsOf(causal.DraftDot(int(n - first))))
	}
	written, err := f.writeOne(t.Context(), Write{Target: target, Batch: &batch})
	assert.OK(t, err)
	return written
}

func TestPackedWrite(t *testing.T) {
	sender, current, behind := newFixture(t), newFixture(t), newFixture(t)
	target := sender.target("notes", "k")
	first := sender.writeEdits(t, 1, 1)
	if _, ok := first.Packed(first.Message(target, store.Buffered)); ok {
		t.Error("the first write of a key is packed")
	}
	assert.OK(t, current.Apply(t.Context(), target, first.Object, "", store.Buffered))

	written := sender.writeEdits(t, 2, 6) // three of these go to the log at once
	m, ok := written.Packed(written.Message(target, store.Buffered))
	if size := len(m.AppendTo(nil)); !ok || size > 1000 || len(m.Log) != 3 {
		t.Fatalf("got a message of %d bytes with %d log entries", size, len(m.Log))
	}
	_, err := current.serveApply(t.Context(), "n2", &m)
	assert.OK(t, err)
	all := written.Object.Basis().All()
	current.wantDocuments(t, all, all)

	_, err = behind.serveApply(t.Context(), "n2", &m)
	refusal, _ := errors.AsType[*problem.Error](AsProblem(err))
	stored, _ := behind.Read(target, false)
	if refusal == nil || refusal.Code != problem.PastMissing || !stored.IsZero() {
		t.Errorf("a replica without the source answers %v, and has stored %v", err, stored.Context)
	}
}

func TestPackedReply(t *testing.T) {
	const held = 50
	f := newFixture(t)
	want := f.applyEdits(t, held, "")
	wantPacked := map[int]bool{
		held + 2:  false, // the reader no longer has this node's versions
		held + 1:  true,  // its past has this node's sibling
		held - 1:  true,  // its sibling is in this node's past
		held - 10: true,  // or in the log
		held - 45: false, // or at the end of a long chain
	}
	var reader causal.Object
	for n := 1; n <= held+2; n++ {
		reader = edit(reader)
		packed, ok := wantPacked[n]
		if !ok {
			continue
		}
		m := &wire.Read{Target: f.target("notes", "k"), WantObject: true, Have: reader.SourceDots()}
		if _, answered := f.ReadCached(m.AppendTo(nil), nil); answered {
			t.Errorf("reader with version %d: the reply comes from the cache, and is whole", n)
		}
		reply, err := f.serveRead(t.Context(), m)
		assert.OK(t, err)
		got, err := causal.DecodePacked(reply.Object, reader.FindSource)
		if err != nil || !got.Equal(want) || packed != (len(reply.Object) < 1000) {
			t.Errorf("reader with version %d: got %d bytes and error %v", n, len(reply.Object), err)
		}
	}
}
