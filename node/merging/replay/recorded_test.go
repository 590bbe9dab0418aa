package replay

import (
	"cmp"
	"compress/gzip"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
)

// The files testdata/forks-N.json.gz have seeded forks of storage format N, and what the last release that wrote such
// versions has shown for them. Release 0.16 has recorded the formats 4, 7 and 8.

var record = flag.String("replay.record", "", "file to which TestRecordForks writes forks of the current format")

// recordedKey is the history of one key.
type recordedKey struct {
	MergesDeletes bool
	Log           [][]byte
	Forks         []recordedFork
}

type recordedFork struct {
	Object []byte
	NowMs  uint64
	Shown  string
}

// sumWithOrder is like sumCounters, but its first counter depends on the inputs of all merges, and on their order.
func sumWithOrder(base causal.Ancestor, a, b causal.Version) (causal.Value, error) {
	v, err := sumCounters(base, a, b)
	if len(v.Bytes) > 0 {
		v.Bytes[0] += a.Digest()[0] - 3*b.Digest()[0]
	}
	return v, err
}

// runIncrement runs a recorded operation, whose body is the number of a counter.
func runIncrement(v causal.Value, r causal.Request) (causal.Value, error) {
	return causal.Value{Bytes: increment(v.Bytes, int(r.Bytes[0]))}, nil
}

// shown describes what a reader of an object gets.
func (c *testCluster) shown(o causal.Object, nowMs uint64) string {
	if !o.ExpiresInReplay() {
		o = o.Expire(nowMs)
	}
	r := New(o, &c.log, c.resolver)
	s, err := r.Merge()
	if err != nil {
		return "siblings"
	}
	v := s.Value
	return fmt.Sprintf("%v, deleted %t, deadline %d, metadata %v, mark %q", v.Bytes, v.Deleted, v.ExpiresMs, v.Metadata, r.Inexact)
}

func TestRecordedForksKeepTheirResults(t *testing.T) {
	files, _ := filepath.Glob("testdata/forks-*.json.gz") // the pattern is valid
	if len(files) < 3 {
		t.Fatalf("found only %q", files)
	}
	for _, file := range files {
		for i, key := range readRecorded(t, file) {
			c := newCluster(t)
			c.resolver = Resolver{Merge: sumWithOrder, Update: runIncrement, MergesDeletes: key.MergesDeletes}
			for _, entry := range key.Log {
				v, err := causal.DecodeLogEntry(entry)
				assert.OK(t, err)
				c.log.versions[v.Dot()] = v
			}
			for j, fork := range key.Forks {
				o, err := causal.DecodeStored(fork.Object)
				assert.OK(t, err)
				if got := c.shown(o, fork.NowMs); got != fork.Shown {
					t.Errorf("%s, key %d, fork %d:\ngot  %s\nwant %s", file, i, j, got, fork.Shown)
				}
			}
		}
	}
}

func readRecorded(t *testing.T, file string) (keys []recordedKey) {
	f, err := os.Open(file)
	assert.OK(t, err)
	defer f.Close()
	r, err := gzip.NewReader(f)
	assert.OK(t, err)
	assert.OK(t, json.NewDecoder(r).Decode(&keys))
	return keys
}

func TestRecordForks(t *testing.T) {
	if *record == "" {
		t.Skip("needs -replay.record")
	}
	var keys []recordedKey
	for seed := range uint64(48) {
		c := newCluster(t)
		c.resolver = Resolver{Merge: sumWithOrder, Update: runIncrement, MergesDeletes: seed%2 == 0}
		key := recordedKey{MergesDeletes: c.resolver.MergesDeletes, Forks: playAnyRequests(c, seed)}
		for _, d := range slices.SortedFunc(maps.Keys(c.log.versions), causal.Dot.Compare) {
			key.Log = append(key.Log, causal.AppendLogEntry(nil, c.log.versions[d]))
		}
		keys = append(keys, key)
	}
	f, err := os.Create(*record)
	assert.OK(t, err)
	w := gzip.NewWriter(f)
	assert.OK(t, cmp.Or(json.NewEncoder(w).Encode(keys), w.Close(), f.Close()))
}

// playAnyRequests sends all kinds of requests and their retries to random replicas, and returns the forks that arise.
func playAnyRequests(c *testCluster, seed uint64) (forks []recordedFork) {
	rng := rand.New(rand.NewPCG(seed, 7))
	var requests []func(node int)
	for step := range 150 {
		c.seconds++
		switch node, n := rng.IntN(3), rng.IntN(88+int(seed%3)*10); {
		case n < 35 || len(requests) == 0:
			requests = append(requests, anyRequest(c, rng, node, seed%4 >= 2))
		case n < 80:
			requests[max(len(requests)-1-rng.IntN(3), 0)](node)
		case n < 82:
			c.checkpoint(node)
		default:
			c.join(node, rng.IntN(3))
			if c.objects[node].NeedsMerge() && (step%2 == 0 || seed%3 == 0) {
				forks = append(forks, recordedFork{causal.AppendObject(nil, c.objects[node]), c.nowMs(), c.shown(c.objects[node], c.nowMs())})
			}
		}
	}
	return forks
}

// anyRequest reads a replica, and returns a function that sends one request. Refusals are allowed.
func anyRequest(c *testCluster, rng *rand.Rand, node int, hasDeadlines bool) func(node int) {
	h, _ := c.tryRead(node)
	current, _ := c.replayer(node).Merge()
	var flags causal.WriteFlags
	attributes := causal.Value{Metadata: []causal.Field{{Name: "at", Value: fmt.Sprint(c.clock)}}}
	if hasDeadlines {
		attributes.ExpiresMs = c.nowMs() + 1000*(5+rng.Uint64N(100))
	}
	if rng.IntN(2) == 0 {
		flags, attributes = causal.KeepsDeadline|causal.KeepsMetadata, current.Value
	}
	counter := rng.IntN(4)
	w := c.write(h, increment(h.value, counter))
	w.Value.ExpiresMs, w.Value.Metadata = attributes.ExpiresMs, attributes.Metadata
	switch kind := rng.IntN(20); {
	case kind < 2:
		w, flags = c.write(h, nil), 0
	case kind < 3:
		w, flags = c.write(h, nil), causal.DeletesAll
	case kind < 5:
		flags |= causal.Reset
	case kind < 6:
		w, flags = c.write(held{}, w.Value.Bytes), 0
	case kind < 11:
		op := incrementOperation(fmt.Sprint("op", c.clock), counter)
		op.Flags, op.Request = flags, &causal.Request{Value: causal.Value{Bytes: []byte{byte(counter)}, ExpiresMs: c.deadline()}}
		return func(node int) { _ = c.update(node, op) }
	}
	w.Flags |= flags
	return func(node int) {
		w.Value.TimeMs = c.tick()
		_, _, _ = c.send(node, w)
	}
}
