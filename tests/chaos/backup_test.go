package chaos

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"dynamo/client"
	"dynamo/sim/history"
	"dynamo/tests/testcluster"
)

const (
	backedUp = "backed-up"
	// A writer makes writesPerKey writes to a key, of which the last is a delete for every other key.
	backupWriters, writesPerKey = 3, 4
	restoredPoints              = 4
)

// keyHistory counts the writes to one key.
type keyHistory struct {
	sent, acked             int
	deleteSent, deleteAcked bool
}

// restorePoint is a complete backup with the state of all keys at its start and at its end.
type restorePoint struct {
	ID            string
	before, after []keyHistory
	// unmerged is true if the command warned of siblings that it could not merge.
	unmerged bool
}

// backups takes backups during the storm. Its clients add 1 to counters with sloppy=false, since a
// backup covers only writes that primaries have acknowledged. All clients share counter 0.
type backups struct {
	run    *run
	dir    string
	points []restorePoint
	failed int

	mu   sync.Mutex
	keys []keyHistory
}

func newBackups(r *run) *backups {
	r.createCounters(backedUp)
	return &backups{run: r, dir: filepath.Join(r.c.Dir, "backups"), keys: make([]keyHistory, 1)}
}

func (b *backups) locked(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

func (b *backups) work(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for i := range backupWriters {
		u := &user{run: b.run, r: rand.New(rand.NewPCG(b.run.seed, uint64(1000+i)))}
		key := 0
		wg.Go(func() {
			u.work(ctx, func(context.Context) {
				if u.seq%writesPerKey == 0 {
					b.locked(func() { key, b.keys = len(b.keys), append(b.keys, keyHistory{}) })
				}
				u.seq++
				b.write(u, 0, false)
				b.write(u, key, u.seq%(2*writesPerKey) == 0)
			})
		})
	}
	// The first backup may outlast the storm, so that there is always one to check.
	first, cancel := context.WithTimeout(context.WithoutCancel(ctx), testcluster.Timeout)
	defer cancel()
	for limit := first; limit.Err() == nil; <-time.After(500 * time.Millisecond) {
		if err := b.take(limit); err != nil { // the end of the storm kills a running command
			b.failed++
		} else {
			limit = ctx
		}
	}
}

func (b *backups) write(u *user, key int, remove bool) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	req := client.Request{Method: "DELETE", Path: client.Path("kv", backedUp, fmt.Sprint(key)), Query: url.Values{"sloppy": {"false"}}}
	b.locked(func() {
		b.keys[key].deleteSent = remove
		if !remove {
			req.Method, req.Body = "POST", []byte(increment)
			b.keys[key].sent++
		}
	})
	via := u.randomServer()
	if _, err := via.client.Do(ctx, req); b.run.outcome(req.Method+" "+req.Path+" via "+via.ID, err) == history.Acked {
		b.locked(func() {
			b.keys[key].deleteAcked = remove
			if !remove {
				b.keys[key].acked++
			}
		})
	}
}

func (b *backups) take(ctx context.Context) error {
	c := b.run.c
	args := []string{"backup", b.dir, "-o", "json", "--ca=" + c.caFile}
	members := c.members()
	for i := range members {
		args = append(args, "--endpoint", members[(i+len(b.points)+b.failed)%len(members)].URL())
	}
	var p restorePoint
	b.locked(func() { p.before = slices.Clone(b.keys) })
	out, warnings, err := b.run.c.command(ctx, args...)
	if err != nil {
		return err
	}
	b.locked(func() { p.after = slices.Clone(b.keys) })
	p.unmerged = strings.Contains(warnings, "could not be merged") || (len(b.points) > 0 && b.points[len(b.points)-1].unmerged)
	err = json.Unmarshal(out, &p)
	b.points = append(b.points, p)
	return err
}

// check restores some of the backups taken during the storm into a smaller cluster. It then restores
// a final incremental backup and compares the other clients' keyspaces with the originals.
func (b *backups) check(ctx context.Context) {
	t, during := b.run.t, len(b.points)
	must := func(args ...string) []byte {
		out, _, err := b.run.c.command(ctx, args...)
		if err != nil {
			t.Error(err)
		}
		return out
	}
	testcluster.Eventually(t, "backup after the storm", func() error { return b.take(ctx) })
	if during == 0 {
		t.Error("no backup was completed during the storm")
	}
	b.points[during].unmerged = false // the cluster is healthy, so the store must merge all siblings
	must("backup", "verify", b.dir)
	target := testcluster.New(t, testcluster.Config{Binary: b.run.c.Binary, Name: "restored", Nodes: testcluster.Nodes(t, 2)})
	defer target.Close()
	target.Start()
	target.WaitReady()
	endpoint := "--endpoint=" + target.Nodes[0].URL()

	for i := during - 1; i >= 0; i -= during/restoredPoints + 1 {
		keyspace := fmt.Sprint("point", i)
		must("restore", b.dir, endpoint, "--at", b.points[i].ID, "--keyspace", backedUp, "--as", keyspace)
		b.checkPoint(ctx, target.Client(), keyspace, b.points[i])
	}
	must("restore", b.dir, endpoint)
	b.checkPoint(ctx, target.Client(), backedUp, b.points[during])
	for _, keyspace := range b.run.keyspaces {
		want := must("export", keyspace, "--endpoint", b.run.c.members()[0].URL(), "--ca="+b.run.c.caFile)
		if got := must("export", keyspace, endpoint); !bytes.Equal(got, want) {
			t.Errorf("the restored keyspace %s differs from the original:\n%.2000s\nwant\n%.2000s", keyspace, got, want)
		}
	}
	t.Logf("backups: %d complete and %d failed or killed during the storm, %d counters, %d increments of the busy one", during, b.failed, len(b.keys), b.keys[0].acked)
}

func (b *backups) checkPoint(ctx context.Context, c *client.Client, keyspace string, p restorePoint) {
	for key, before := range p.before {
		after := p.after[key]
		lower, upper := before.acked, after.sent
		if after.deleteSent {
			lower = 0
		}
		if before.deleteAcked {
			upper -= before.acked // increments with an unknown outcome can survive the delete
		}
		var value struct{ N int }
		v, err := c.Get(ctx, keyspace, fmt.Sprint(key), client.CallOptions{})
		if len(v.Siblings) > 0 && p.unmerged {
			continue
		}
		if v.Found {
			err = json.Unmarshal(v.Bytes, &value)
		}
		if err != nil || value.N < lower || value.N > upper {
			b.run.t.Errorf("point %s, counter %d: got %q (%d siblings, error %v), want %d to %d", p.ID, key, v.Bytes, len(v.Siblings), err, lower, upper)
		}
	}
}
