package replica

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store"
)

// document returns the nth state of a value so large that an object has room for one past version.
func document(n uint64) causal.Value {
	b := make([]byte, 64<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
	b[0], b[1], b[len(b)-1] = byte(n), byte(n>>8), byte(n)
	return causal.Value{Bytes: b, TimeMs: n}
}

// edit returns o after the remote node has written the next state of the document.
func edit(o causal.Object) causal.Object {
	o, _ = o.PutWithHistory(o.Basis(), remoteActor(), document(o.Context.Counter(remoteActor())+1))
	return o
}

// applyEdits replicates n edits of the document to f, one at a time, and returns the last object.
func (f *fixture) applyEdits(t *testing.T, n int, hintFor string) (o causal.Object) {
	t.Helper()
	for range n {
		o = edit(o)
		assert.OK(t, f.Apply(t.Context(), f.target("notes", "k"), o, hintFor, store.Buffered))
	}
	return o
}

// entries pages through the entries that f has of some dots.
func (f *fixture) entries(t *testing.T, dots causal.Dots, packed bool) map[causal.Dot][]byte {
	t.Helper()
	found := make(map[causal.Dot][]byte)
	for more := true; more; {
		reply, err := f.History(&wire.History{Target: f.target("notes", "k"), Dots: dots, Values: true, Packed: packed})
		assert.OK(t, err)
		for i, d := range reply.Dots.List(len(reply.Entries)) {
			found[d] = reply.Entries[i]
		}
		dots, more = dots.Minus(reply.Dots), reply.More
	}
	return found
}

// wantDocuments checks that f returns the right value for each dot in want, and none for the others.
func (f *fixture) wantDocuments(t *testing.T, dots, want causal.Dots) {
	t.Helper()
	found := f.entries(t, dots, false)
	for d, entry := range found {
		v, err := causal.DecodeLogEntry(entry)
		if err != nil || !bytes.Equal(v.Bytes, document(d.Counter).Bytes) {
			t.Fatalf("%s has a wrong value: %v", d, err)
		}
	}
	if got := causal.DotsOf(slices.Collect(maps.Keys(found))...); !got.Equal(want) {
		t.Errorf("found the versions %v, want %v", []causal.Range(got), []causal.Range(want))
	}
}

// fill stores entries of another node in f.
func (f *fixture) fill(t *testing.T, entries ...[]byte) {
	t.Helper()
	_, err := f.serveVersionsPut(t.Context(), &wire.VersionsPut{Target: f.target("notes", "k"), Entries: entries})
	assert.OK(t, err)
}

func remoteDot(n uint64) causal.Dot { return causal.Dot{Actor: remoteActor(), Counter: n} }

func TestChainsInTheLog(t *testing.T) {
	const versions = 300
	all := remoteDots(1, versions)
	f := newFixture(t)
	last := f.applyEdits(t, versions, "")
	f.wantDocuments(t, all, all)
	stored := f.entries(t, remoteDots(1, versions-2), true)
	for d, entry := range stored {
		if wantWhole := d.Counter == 255; wantWhole != (len(entry) > 200) {
			t.Errorf("the entry of %s has %d bytes", d, len(entry))
		}
	}

	// The entry of another key with the same dot: its delta does not apply.
	wrong, err := causal.DecodeLogEntry(f.entries(t, remoteDots(200, 200), false)[remoteDot(200)])
	assert.OK(t, err)
	wrong.Bytes[1000]++
	wrongEntry := causal.AppendLogEntry(nil, wrong)

	for _, tt := range []struct {
		name string
		// lost is left out of the copy, or replaced.
		lost        uint64
		replacement []byte
		want        causal.Dots
	}{
		{name: "oldest entry is trimmed", lost: 1, want: remoteDots(2, versions)},
		{name: "link is missing", lost: 200, want: remoteDots(201, versions)},
		{name: "whole entry is missing", lost: 255, want: remoteDots(256, versions)},
		{name: "link to the object is missing", lost: 298, want: all.Minus(remoteDots(256, 298))},
		{name: "link has another value", lost: 200, replacement: wrongEntry, want: remoteDots(201, versions)},
	} {
		t.Run(tt.name, func(t *testing.T) {
			g := newFixture(t)
			assert.OK(t, g.Apply(t.Context(), g.target("notes", "k"), last, "", store.Buffered))
			copied := maps.Clone(stored)
			delete(copied, remoteDot(tt.lost))
			g.fill(t, slices.Collect(maps.Values(copied))...)
			if tt.replacement != nil {
				g.fill(t, tt.replacement)
			}
			g.wantDocuments(t, all.Minus(remoteDots(tt.lost, tt.lost)), tt.want)

			summaries, err := g.History(&wire.History{Target: g.target("notes", "k"), Dots: all})
			if err != nil || len(summaries.Entries) < versions-1 {
				t.Errorf("got %d summaries and error %v: a broken chain must not hide writes", len(summaries.Entries), err)
			}
			g.fill(t, stored[remoteDot(tt.lost)])
			g.wantDocuments(t, remoteDots(1, 1).Union(remoteDots(256, 256)), remoteDots(1, 1).Union(remoteDots(256, 256)))
		})
	}
}

func TestChainsOutliveTheirHint(t *testing.T) {
	f := newFixture(t)
	hint := f.applyEdits(t, 10, "n2")
	f.wantDocuments(t, remoteDots(1, 10), remoteDots(1, 10))
	ref := Ref(f.state.View(), f.target("notes", "k"), "n2")
	_, err := f.store.DeleteHints([]store.HintContent{{Ref: ref, Content: hint.Hash()}})
	assert.OK(t, err)
	f.wantDocuments(t, remoteDots(1, 10), remoteDots(1, 10))
}

// A collapsed version has the key of its last part in the log.
func TestCollapsedVersionKeepsTheChain(t *testing.T) {
	f := newFixture(t)
	target, other := f.target("notes", "k"), causal.Actor{Node: causal.NodeID{1}, Incarnation: 1, Seq: 1}
	o := f.applyEdits(t, 5, "")
	fork, _ := causal.Object{}.PutWithHistory(causal.Basis{}, other, document(100))
	o, err := o.Join(fork).Collapse(document(101), causal.Provenance{Epoch: 1})
	assert.OK(t, err)
	assert.OK(t, f.Apply(t.Context(), target, o, "", store.Buffered))
	for range 4 {
		o = edit(o)
		assert.OK(t, f.Apply(t.Context(), target, o, "", store.Buffered))
	}
	f.wantDocuments(t, remoteDots(1, 9), remoteDots(1, 9))
}

func TestFillSkipsPackedEntriesOfPurgedKey(t *testing.T) {
	f, g := newFixture(t), newFixture(t)
	o := f.applyEdits(t, 5, "")
	assert.OK(t, g.Apply(t.Context(), g.target("notes", "k"), o.Erase(10), "", store.Buffered))
	g.fill(t, slices.Collect(maps.Values(f.entries(t, remoteDots(1, 3), true)))...)
	if found := g.entries(t, remoteDots(1, 3), true); len(found) > 0 {
		t.Errorf("the log has %d entries of a purged key", len(found))
	}
}
