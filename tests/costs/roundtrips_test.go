package costs

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"os"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	dynamo "dynamo/client"
	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/cluster/peer"
	"dynamo/node/config"
	"dynamo/node/schema"
	"dynamo/plugins"
	"dynamo/sim"
)

const (
	// roundTrip is that between any two nodes. Nothing else takes virtual time, so the latency of a request
	// counts its sequential round trips.
	roundTrip = 20 * time.Millisecond
	// tripLines is the number of lines in a batch.
	tripLines = 100

	addOne = `{"add":{"lines.0.qty":1}}`
)

// tripCase is a request whose round trips are counted.
type tripCase struct {
	name, keyspace string
	keys           int
	// areNew means that the keys have no values yet.
	areNew bool
	send   func(tripRequest) error
}

// tripRequest has the arguments of one request.
type tripRequest struct {
	ctx      context.Context
	client   *dynamo.Client
	keyspace string
	keys     []string
	// reads has the current value of each key.
	reads []dynamo.BatchResult
}

func tripCases() []tripCase {
	var none dynamo.CallOptions
	value := cartAfter(1)
	get := func(r tripRequest) error { return errorOf(r.client.Get(r.ctx, r.keyspace, r.keys[0], none)) }
	list := func(r tripRequest) error { return errorOf(r.client.List(r.ctx, r.keyspace, r.keys[0], "", 10)) }
	put := func(r tripRequest) error { return errorOf(r.client.Put(r.ctx, r.keyspace, r.keys[0], value, none)) }
	remove := func(r tripRequest) error { return errorOf(r.client.Delete(r.ctx, r.keyspace, r.keys[0], none)) }
	putAfterRead := func(r tripRequest) error {
		return errorOf(r.client.Put(r.ctx, r.keyspace, r.keys[0], value, dynamo.CallOptions{Context: r.reads[0].Value.Context}))
	}
	removeAfterRead := func(r tripRequest) error {
		return errorOf(r.client.Delete(r.ctx, r.keyspace, r.keys[0], dynamo.CallOptions{Context: r.reads[0].Value.Context}))
	}
	apply := func(r tripRequest) error {
		return errorOf(r.client.Apply(r.ctx, r.keyspace, r.keys[0], []byte(addOne), none))
	}
	swap := func(r tripRequest) error {
		return errorOf(r.client.CompareAndSet(r.ctx, r.keyspace, r.keys[0], r.reads[0].Value.ETag, value, none))
	}
	update := func(r tripRequest) error {
		return errorOf(r.client.Update(r.ctx, r.keyspace, r.keys[0], func(dynamo.Value) ([]byte, error) { return value, nil }))
	}

	const stored, missing = false, true
	return []tripCase{
		{"plain-get", plainKeyspace, 1, stored, get},
		{"plain-put", plainKeyspace, 1, stored, put},
		{"plain-delete", plainKeyspace, 1, stored, remove},
		{"plain-compare-and-set", plainKeyspace, 1, stored, swap},
		{"get", cartKeyspace, 1, stored, get},
		{"list", cartKeyspace, 1, stored, list},
		{"put-context", cartKeyspace, 1, stored, putAfterRead},
		{"put-new", cartKeyspace, 1, missing, put},
		{"update", cartKeyspace, 1, stored, update},
		{"update-new", cartKeyspace, 1, missing, update},
		{"operation", cartKeyspace, 1, stored, apply},
		{"compare-and-set", cartKeyspace, 1, stored, swap},
		{"delete", cartKeyspace, 1, stored, remove},
		{"delete-context", cartKeyspace, 1, stored, removeAfterRead},
		{"batch-plain-put", plainKeyspace, tripLines, stored, batchOf(dynamo.BatchPut, value, withoutContexts)},
		{"batch-plain-delete", plainKeyspace, tripLines, stored, batchOf(dynamo.BatchDelete, nil, withoutContexts)},
		{"batch-get", cartKeyspace, tripLines, stored, batchOf(dynamo.BatchGet, nil, withoutContexts)},
		{"batch-put-context", cartKeyspace, tripLines, stored, batchOf(dynamo.BatchPut, value, withContexts)},
		{"batch-put-new", cartKeyspace, tripLines, missing, batchOf(dynamo.BatchPut, value, withoutContexts)},
		{"batch-operation", cartKeyspace, tripLines, stored, batchOf(dynamo.BatchApply, []byte(addOne), withoutContexts)},
		{"batch-operation-one-key", cartKeyspace, 1, stored, batchOf(dynamo.BatchApply, []byte(addOne), withoutContexts)},
		{"batch-delete", cartKeyspace, tripLines, stored, batchOf(dynamo.BatchDelete, nil, withoutContexts)},
		{"batch-delete-context", cartKeyspace, tripLines, stored, batchOf(dynamo.BatchDelete, nil, withContexts)},
	}
}

func errorOf[T any](_ T, err error) error { return err }

const withContexts, withoutContexts = true, false

// batchOf returns a function that sends a batch, whose lines use the request's keys in turn.
func batchOf(op dynamo.BatchOp, value []byte, sendsContexts bool) func(tripRequest) error {
	return func(r tripRequest) error {
		items := make([]dynamo.BatchItem, tripLines)
		for i := range items {
			key := i % len(r.keys)
			items[i] = dynamo.BatchItem{Op: op, Key: r.keys[key], Value: value}
			if sendsContexts {
				items[i].Context = r.reads[key].Value.Context
			}
		}
		return errorOf(r.client.Batch(r.ctx, r.keyspace, items, dynamo.BatchOptions{}))
	}
}

// TestRoundTrips counts the sequential round trips between nodes up to the response. They depend on the place of the
// receiving node in the key's preference list, so it tries each. The fourth node is not a primary.
func TestRoundTrips(t *testing.T) {
	if !*enabled {
		t.Skip(`run by "make costs"`)
	}
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	onThree := countTrips(t, 3, 0, 1, 2)
	onFour := countTrips(t, 4, 3)

	var got table
	for i, c := range tripCases() {
		got = append(got, row{load: c.name, counts: []float64{slices.Min(onThree[i]), slices.Max(onThree[i]), onFour[i][0]}})
	}
	names := []string{"fewest-trips", "most-trips", "via-fourth-node"}
	_, err := os.Stdout.Write(got.format(names))
	assert.OK(t, err)
	checkTable(t, "testdata/roundtrips.txt", got, names)
}

// countTrips returns, for each case, the round trips through the nodes at some places of the preference list.
func countTrips(t *testing.T, nodes int, places ...int) (trips [][]float64) {
	synctest.Test(t, func(t *testing.T) {
		h := startDistantCluster(t, nodes)
		for _, c := range tripCases() {
			var counts []float64
			for _, place := range places {
				r := c.prepare(h, place)
				began := time.Now()
				if err := c.send(r); err != nil {
					t.Fatalf("%s: %v", c.name, err)
				}
				counts = append(counts, math.Round(float64(time.Since(began))/float64(roundTrip)))
				if c.keys > 1 {
					break // the node has each place for some of the keys
				}
			}
			trips = append(trips, counts)
		}
	})
	return trips
}

func startDistantCluster(t *testing.T, nodes int) *sim.Harness {
	return startTripCluster(t, sim.Config(nodes, 16), roundTrip)
}

// startTripCluster starts a cluster with the keyspaces of tripCases. It can be intercepted if its network has no delay.
func startTripCluster(t *testing.T, file *config.Cluster, roundTrip time.Duration) *sim.Harness {
	file.Limits.ResolverTimeout = time.Hour // it runs on the real clock
	h := sim.NewHarness(t.Context(), t, sim.New(sim.Options{
		Config: file, Seed: 1, Logger: slog.New(slog.DiscardHandler), Now: time.Now,
		ModuleCache: testenv.ModuleCache(), Builtins: plugins.Module, LawRounds: 1, TrustSummaries: true, Interceptable: roundTrip == 0,
	}))
	t.Cleanup(h.Close)
	h.Slow(peer.Faults{MinDelay: roundTrip / 2, MaxDelay: roundTrip / 2}, h.IDs...)
	h.StartAll()
	admin := dialNode(h, "n1")
	h.MustDo(admin.CreateKeyspace(h.Ctx, plainKeyspace, schema.KeyspaceChange{Conflict: new("lww")}))
	h.MustDo(admin.CreateKeyspace(h.Ctx, cartKeyspace, schema.KeyspaceChange{Ancestors: new(true), Strict: new(true)}))
	h.MustDo(admin.UploadResolver(h.Ctx, cartKeyspace, dynamo.Upload{Rules: []byte(cartRules)}))
	wait(30 * time.Second) // until the new disks count toward R

	// The first update activates the storage formats, which takes round trips of its own.
	h.MustDo(admin.Update(h.Ctx, cartKeyspace, "first", func(dynamo.Value) ([]byte, error) { return cartAfter(0), nil }))
	return h
}

func dialNode(h *sim.Harness, id string) *dynamo.Client {
	c, err := dynamo.New(dynamo.Options{Endpoints: []string{"http://" + id}, HTTP: &http.Client{Transport: h.Cluster}, FailFast: true})
	h.Must(err)
	return c
}

// prepare creates and reads the keys of a request to the node at a place in the first key's preference list.
func (c tripCase) prepare(h *sim.Harness, place int) tripRequest {
	r := tripRequest{ctx: h.Ctx, keyspace: c.keyspace}
	var puts, gets []dynamo.BatchItem
	for i := range c.keys {
		key := fmt.Sprintf("%s-%d-%d", c.name, place, i)
		r.keys = append(r.keys, key)
		puts = append(puts, dynamo.BatchItem{Op: dynamo.BatchPut, Key: key, Value: cartAfter(0)})
		gets = append(gets, dynamo.BatchItem{Op: dynamo.BatchGet, Key: key})
	}
	at, err := h.Node("n1").Requests().Locate(c.keyspace, []byte(r.keys[0]))
	h.Must(err)
	r.client = dialNode(h, at.PreferenceList[place])
	if !c.areNew {
		h.MustDo(r.client.Batch(h.Ctx, c.keyspace, puts, dynamo.BatchOptions{W: "all"}))
	}
	r.reads, err = r.client.Batch(h.Ctx, c.keyspace, gets, dynamo.BatchOptions{})
	h.Must(err)
	wait(5 * roundTrip)
	return r
}
