package sim

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/cluster/peer"
	"dynamo/node/config"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

// seeds can be raised for a longer run.
var seeds = flag.Uint64("seeds", 12, "number of random runs of TestRandomFaults")

// history records which writes were acknowledged, and which were read and then overwritten. The
// overwrite counts even if it was not acknowledged.
type history struct {
	acked    map[string][]string
	replaced map[string]bool
	next     int
}

// faultRun drives one cluster through random writes and faults.
type faultRun struct {
	h   *Harness
	rng *rand.Rand
	ids []string
	history
	log []string
}

func (f *faultRun) logf(format string, args ...any) {
	f.log = append(f.log, fmt.Sprintf(format, args...))
}

// randomNode returns a random running node.
func (f *faultRun) randomNode() string {
	for {
		if id := f.ids[f.rng.IntN(len(f.ids))]; f.h.Node(id) != nil {
			return id
		}
	}
}

// write stores a new value. Half of the writes use the context of a preceding read.
func (f *faultRun) write() {
	id, key := f.randomNode(), fmt.Sprint("k", f.rng.IntN(4))
	f.next++
	value := fmt.Sprint("v", f.next)
	token := ""
	var seen []string
	if f.rng.IntN(2) == 0 {
		ctx, cancel := context.WithTimeout(f.h.Ctx, 2*time.Second)
		a, err := f.h.Node(id).Requests().Get(ctx, coordinator.ReadRequest{Keyspace: "notes", Key: []byte(key)})
		cancel()
		if err == nil {
			token = a.Token
			seen = responseValues(a)
		}
	}
	_, err := f.h.TryPut(Call{Via: id, Keyspace: "notes", Key: key, Value: value, Token: token})
	f.logf("write %s=%s via %s over %v: %v", key, value, id, seen, err)
	for _, v := range seen {
		f.replaced[v] = true
	}
	if err == nil {
		f.acked[key] = append(f.acked[key], value)
	}
}

func responseValues(a coordinator.Response) []string {
	if a.Value != nil {
		return []string{string(a.Value.Bytes)}
	}
	var out []string
	for _, v := range a.Siblings {
		out = append(out, string(v.Bytes))
	}
	return out
}

// fault injects or heals one random fault.
func (f *faultRun) fault() {
	switch f.rng.IntN(4) {
	case 0:
		k := 1 + f.rng.IntN(len(f.ids)-1)
		order := slices.Clone(f.ids)
		f.rng.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
		f.logf("cut %v | %v", order[:k], order[k:])
		f.h.Cut(order[:k], order[k:])
	case 1:
		f.logf("heal")
		f.h.Heal()
	case 2:
		id := f.randomNode()
		f.logf("crash %s", id)
		if err := f.h.Cluster.Crash(f.h.Ctx, id, f.rng.IntN(101)); err != nil {
			f.logf("close after power loss: %v", err)
		}
		f.h.Start(id)
	case 3:
		faults := peer.Faults{MinDelay: 50 * time.Microsecond, MaxDelay: time.Duration(1+f.rng.IntN(100)) * time.Millisecond, Loss: 0.05 * float64(f.rng.IntN(3)), Duplicate: 0.05 * float64(f.rng.IntN(3))}
		f.logf("network %+v", faults)
		f.h.Network.SetFaults(faults)
	}
}

// check heals the cluster, waits for it to converge and compares every replica with the history.
func (f *faultRun) check() {
	f.h.Heal()
	f.h.Network.SetFaults(peer.Faults{MinDelay: 50 * time.Microsecond, MaxDelay: time.Millisecond})
	time.Sleep(30 * time.Second)
	for i := range 4 {
		key := fmt.Sprint("k", i)
		for range 2 { // the second read sees what the first one repaired
			f.h.Get(Call{Via: f.ids[0], Keyspace: "notes", Key: key, Options: coordinator.Options{R: coordinator.QuorumAll}})
			time.Sleep(5 * time.Second)
		}
		a := f.h.Get(Call{Via: f.ids[1], Keyspace: "notes", Key: key})
		got := responseValues(a)
		for _, v := range f.acked[key] {
			if !slices.Contains(got, v) && !f.replaced[v] {
				f.h.Errorf("%s: acknowledged write %s was lost; got %v", key, v, got)
			}
		}
		e, err := f.h.Node(f.ids[0]).Requests().Explain(f.h.Ctx, "notes", []byte(key))
		f.h.Must(err)
		f.compare(key, e)
	}
}

// compare checks that all primaries store the same versions and that no hints remain.
func (f *faultRun) compare(key string, e schema.Explanation) {
	for _, r := range e.Replicas {
		if r.HintFor != "" {
			f.h.Errorf("%s: %s still keeps a hint for %s", key, r.Node, r.HintFor)
			continue
		}
		if fmt.Sprint(r.Context, r.Versions) != fmt.Sprint(e.Replicas[0].Context, e.Replicas[0].Versions) {
			f.h.Errorf("%s: %s and %s differ:\n%v\n%v", key, r.Node, e.Replicas[0].Node, r.Versions, e.Replicas[0].Versions)
		}
	}
}

// TestRandomFaults mixes random writes with partitions, crashes that lose unsynced data, and
// delayed, lost or duplicated messages. At the end, all replicas must be equal, and every
// acknowledged write must be present or replaced by a write that had read it.
func TestRandomFaults(t *testing.T) {
	first, count := testenv.FirstSeed(t), *seeds
	if testing.Short() {
		count = 3 // one for each cluster size
	}
	for seed := first; seed < first+count; seed++ {
		nodes := 3 + int(seed%3)
		t.Run(fmt.Sprintf("seed %d, %d nodes", seed, nodes), func(t *testing.T) {
			simulate(t, newOptions(nodes, seed, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
				f := &faultRun{h: h, rng: rand.New(rand.NewPCG(seed, 2)), history: history{acked: map[string][]string{}, replaced: map[string]bool{}}}
				for i := range nodes {
					f.ids = append(f.ids, fmt.Sprint("n", i+1))
				}
				for range 80 {
					if f.rng.IntN(6) == 0 {
						f.fault()
					}
					f.write()
				}
				f.check()
				acked := 0
				for _, vs := range f.acked {
					acked += len(vs)
				}
				t.Logf("%d of 80 writes acknowledged", acked)
				if acked == 0 {
					t.Error("got no acknowledged writes, want at least one")
				}
				if t.Failed() {
					for _, l := range f.log {
						t.Log(l)
					}
				}
			})
		})
	}
}

// A node restored from a disk snapshot must not issue dots under the identity that it used after the
// snapshot was taken.
func TestRestoredSnapshotGetsNewIdentity(t *testing.T) {
	simulate(t, newOptions(3, 42, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
		h.Stop("n1")
		backup := h.Backup("n1")
		h.Start("n1")
		time.Sleep(time.Second)
		h.Put(Call{Via: "n1", Keyspace: "notes", Key: "k", Value: "after the backup"})
		h.Stop("n1")
		h.Restore("n1", backup)
		h.Start("n1")
		time.Sleep(time.Second)
		h.Put(Call{Via: "n1", Keyspace: "notes", Key: "k", Value: "after the restore"})
		time.Sleep(time.Second)
		got := responseValues(h.Get(Call{Via: "n2", Keyspace: "notes", Key: "k", Options: coordinator.Options{R: coordinator.QuorumAll}}))
		slices.Sort(got)
		if fmt.Sprint(got) != "[after the backup after the restore]" {
			t.Fatalf("got siblings %q, want both writes", got)
		}
		time.Sleep(time.Second)
		e, err := h.Node("n2").Requests().Explain(h.Ctx, "notes", []byte("k"))
		if err != nil || len(e.Replicas[0].Context) != 2 {
			t.Fatalf("got context %+v, %v; want a second actor for the restored disk", e.Replicas[0].Context, err)
		}
	})
}

// A write that is forwarded to a slow primary and then to the next one is applied only once.
// Otherwise a delete with the write's context would miss the duplicate.
func TestForwardedWriteIsAppliedOnce(t *testing.T) {
	for seed := range uint64(6) {
		simulate(t, newOptions(5, 100+seed, keyspace("notes", config.PolicySiblings)), func(t *testing.T, h *Harness) {
			const first, proxy = "n2", "n5"
			slow := peer.Faults{MinDelay: 150 * time.Millisecond, MaxDelay: 700 * time.Millisecond, Duplicate: 0.5}
			h.Network.SetLink(proxy, first, slow)
			h.Network.SetLink(first, proxy, slow)
			var keys []string
			for i := 0; len(keys) < 6; i++ {
				key := fmt.Sprint("k", i)
				at, err := h.Node("n1").Requests().Locate("notes", []byte(key))
				assert.OK(t, err)
				if at.PreferenceList[0] != first || slices.Contains(at.PreferenceList[:3], proxy) {
					continue
				}
				keys = append(keys, key)
				token := h.Put(Call{Via: proxy, Keyspace: "notes", Key: key, Value: "v"})
				h.Put(Call{Via: at.PreferenceList[1], Keyspace: "notes", Key: key, Value: "", Token: token})
				time.Sleep(3 * time.Second) // until the slow primary is tried again
			}
			h.Heal()
			waitConverged(h)
			for _, key := range keys {
				if a := h.Get(Call{Via: "n1", Keyspace: "notes", Key: key, Options: coordinator.Options{R: 3}}); a.Found() {
					t.Errorf("seed %d: %s reappeared after its delete: %+v", seed, key, a)
				}
			}
		})
	}
}
