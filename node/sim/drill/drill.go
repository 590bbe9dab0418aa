// Package drill runs scripted scenarios that random chaos tests rarely reach. Each [Drill] checks
// one guarantee on a small simulated cluster. A seed selects the keys, and thereby the role of each
// node. [All] lists the drills.
package drill

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"dynamo/node/causal"
	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/peer"
	"dynamo/node/sim"
	"dynamo/node/sim/history"
	"dynamo/node/store"
)

// Drill is one scenario test.
type Drill struct {
	// Name describes the scenario, and Promise the guarantee that it checks.
	Name, Promise string
	nodes         int
	play          func(*stage, context.Context) error
	// configure, if set, adjusts the cluster before it starts.
	configure func(*sim.Options)
}

// All lists the drills.
func All() []Drill {
	return slices.Concat([]Drill{
		{"hint-holders-lose-power", history.NotLost, 5, hintHoldersLosePower, nil},
		{"hint-grows-on-its-way", history.NotLost, 4, hintUpdatedDuringHandoff, nil},
		{"wiped-disk-writes", history.NotLost, 5, wipedDiskWrites, nil},
		{"write-is-handed-on", history.NoResurrection, 5, writeIsForwardedTwice, nil},
		{"strict-read-sees-strict-write", history.Strict, 3, strictReadSeesWrite, nil},
		{"strict-read-beside-fallbacks", history.Strict, 5, strictReadIgnoresFallbacks, nil},
		{"unsure-node-is-read", history.Strict, 3, recoveringNodeIsRead, nil},
		{"unsure-node-is-restarted", history.Strict, 3, recoveringNodeIsRestarted, nil},
		{"token-of-a-write", history.NotLost, 3, writeTokenOmitsSiblings, nil},
		{"lagging-node-replaces-a-write", history.NoResurrection, 3, laggingNodeReplacesWrite, nil},
		{"context-is-kept", history.NotLost, 3, contextOutlivesGC, nil},
		{"buffered-end-is-lost", history.NotLost, 5, unsyncedTailIsLost, nil},
		{"delete-while-one-is-away", history.NoResurrection, 3, deleteWhileNodeIsDown, nil},
		{"drop-while-one-is-away", history.DropsAll, 3, dropWhileNodeIsDown, withShortRetention},
		{"owners-leave", history.Strict, 6, ownersLeave, nil},
		{"copies-change", history.Strict, 5, replicationFactorChanges, nil},
		{"far-zones-see-writes", history.Fresh, 6, farZonesSeeWrites, nil},
		{"cut-zones-see-writes", history.Fresh, 6, cutZonesSeeWrites, nil},
		{"one-clock-is-wrong", history.Accepted, 3, oneClockIsWrong, nil},
		{"skewed-writers-leave-a-winner", history.NotLost, 4, skewedWritersLeaveAWinner, withLatest},
		{"slow-clock-overwrites", history.NotLost, 4, slowClockOverwrites, withLatest},
		{"clock-was-years-ahead", history.NotLost, 4, clockWasYearsAhead, withLatest},
		{"all-clocks-were-ahead", history.NotLost, 4, allClocksWereAhead, withLatest},
		{"tombstone-from-the-future", history.Collected, 1, tombstoneFromTheFuture, withSingleCopies},
		{"tombstone-behind-conflicts", history.Collected, 1, tombstoneBehindConflicts, withSingleCopies},
		{"removed-disk-returns", history.NoResurrection, 5, removedDiskReturns, nil},
		{"removed-beside-a-cut", history.NoResurrection, 3, removeDuringPartition, withBaskets},
		{"removed-among-three", history.NoResurrection, 3, removeAmongThreeSiblings, withBaskets},
		{"write-is-repeated", history.NoResurrection, 3, writeIsRepeated, withBaskets},
		{"ancestor-is-elsewhere", history.NoResurrection, 3, ancestorIsElsewhere, withBaskets},
		{"ancestor-is-missing", history.NotLost, 3, ancestorIsMissing, withBaskets},
		{"written-on-one-of-two", history.NoResurrection, 3, writtenOnOneOfTwo, withBaskets},
		{"written-twice-on-one-of-two", history.NoResurrection, 3, writtenTwiceOnOneOfTwo, withBaskets},
		{"removed-beside-a-cut-format-2", history.NoResurrection, 3, removeDuringPartition, withFormat2Baskets},
		{"removed-among-three-format-2", history.NoResurrection, 3, removeAmongThreeSiblings, withFormat2Baskets},
		{"write-is-repeated-format-2", history.NoResurrection, 3, writeIsRepeated, withFormat2Baskets},
		{"written-on-one-of-two-format-2", history.NoResurrection, 3, writtenOnOneOfTwo, withFormat2Baskets},
		{"written-twice-on-one-of-two-format-2", history.NoResurrection, 3, writtenTwiceOnOneOfTwo, withFormat2Baskets},
	}, exactMerges(), partitionDrills(), undoDrills(), expiryDrills(), trashDrills(), watchDrills(), damageDrills(), membershipCommands(), conditionDrills())
}

// Find returns the drill or scenario with a name.
func Find(name string) (Drill, bool) {
	for _, d := range append(All(), Scenarios()...) {
		if d.Name == name {
			return d, true
		}
	}
	return Drill{}, false
}

// Options configure one run of a drill.
type Options struct {
	Seed        uint64
	Logger      *slog.Logger
	Now         func() time.Time
	ModuleCache string
	// Builtins looks up a built-in resolver module.
	Builtins func(name string) ([]byte, bool)
	// Changes and Clients, if set, override the size of a scenario.
	Changes, Clients int
	// Summary, if set, receives the statistics of a scenario.
	Summary func(line string)
}

const (
	// Both keyspaces keep siblings. Writes to notes are synced; writes to buffered are not.
	notes, buffered = "notes", "quick"
	// baskets merges siblings with their ancestors.
	baskets = "baskets"

	contextLifetime = 12 * time.Second
	settleAfter     = 18 * time.Second
	// detectionDelay is the time until every node has noticed a change in reachability.
	detectionDelay = 3 * time.Second
	// convergeTimeout limits the wait for replicas to converge.
	convergeTimeout = 3 * time.Minute
)

// Run executes the drill on a new cluster and returns the violations. An error means that the drill
// could not finish, which also counts as a failure.
func (d Drill) Run(ctx context.Context, o Options) (broken []string, err error) {
	keyspace := func(name string, d config.Durability) config.Keyspace {
		return config.Keyspace{Name: name, N: 3, R: 2, W: 2, Conflict: config.PolicySiblings, Durability: d, MaxValueBytes: 1 << 16}
	}
	c := sim.Config(d.nodes, 16, keyspace(notes, config.DurabilitySync), keyspace(buffered, config.DurabilityBuffered))
	c.Limits.RequestTimeout, c.Limits.MaxTimeout = 2*time.Second, 5*time.Second
	c.Limits.ContextLifetime, c.Limits.SettleAfter = contextLifetime, settleAfter
	options := sim.Options{
		Config:           c,
		Seed:             o.Seed,
		Logger:           o.Logger,
		Now:              o.Now,
		ModuleCache:      o.ModuleCache,
		Builtins:         o.Builtins,
		LawRounds:        1,
		PauseNetworkOnly: true,
	}
	if d.configure != nil {
		d.configure(&options)
	}
	s := &stage{opts: o, c: sim.New(options), limits: c.Limits}
	for _, n := range c.Nodes {
		s.c.SetFree(n.ID, ampleBytes)
		if !slices.Contains(options.Spare, n.ID) {
			s.ids = append(s.ids, n.ID)
		}
	}
	defer func() {
		if closeErr := s.c.Close(ctx); err == nil {
			err = closeErr
		}
	}()
	if err := s.c.StartAll(ctx); err != nil {
		return nil, err
	}
	err = d.play(s, ctx)
	return s.violations, err
}

// stage holds the cluster and state of a running drill.
type stage struct {
	opts       Options
	c          *sim.Cluster
	limits     config.Limits
	ids        []string
	violations []string
}

func (s *stage) violatef(format string, args ...any) {
	s.violations = append(s.violations, fmt.Sprintf(format, args...))
}

// pickKey picks a key and returns it with its preference list: primaries, then fallbacks.
func (s *stage) pickKey(keyspace string, number int) (key string, nodes []string, err error) {
	key = fmt.Sprintf("k%d-%d", s.opts.Seed, number)
	at, err := s.c.Node(s.ids[0]).Requests().Locate(keyspace, []byte(key))
	if err == nil && len(at.PreferenceList) < len(s.ids) {
		err = fmt.Errorf("drill: the preference list of %s has only %v", key, at.PreferenceList)
	}
	return key, at.PreferenceList, err
}

// call is one write or read via a node.
type call struct {
	via, keyspace, key string
	// value is the value to write, or "" for a delete.
	value, token string
	coordinator.Options
}

func (s *stage) write(ctx context.Context, q call) (token string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	a, err := s.c.Node(q.via).Requests().Write(ctx, coordinator.WriteRequest{
		Keyspace: q.keyspace, Key: []byte(q.key), Options: q.Options, Token: q.token,
		Value: causal.Value{Bytes: []byte(q.value), ContentType: "text/plain", Deleted: q.value == ""},
	})
	if err != nil {
		return "", fmt.Errorf("drill: write of %q via %s: %w", q.value, q.via, err)
	}
	return a.Token, nil
}

func (s *stage) writeRequest(ctx context.Context, via string, req coordinator.WriteRequest) error {
	ctx, cancel := context.WithTimeout(ctx, s.limits.RequestTimeout)
	defer cancel()
	_, err := s.c.Node(via).Requests().Write(ctx, req)
	return err
}

// writeBatch writes different keys of one keyspace in the way of the batch route.
func (s *stage) writeBatch(ctx context.Context, via string, reqs []coordinator.WriteRequest) error {
	ctx, cancel := context.WithTimeout(ctx, s.limits.MaxTimeout)
	defer cancel()
	for i, r := range s.c.Node(via).Requests().WriteMany(ctx, reqs) {
		if r.Alone {
			r.Err = s.writeRequest(ctx, via, reqs[i])
		}
		if r.Err != nil {
			return fmt.Errorf("drill: write of key %q via %s: %w", reqs[i].Key, via, r.Err)
		}
	}
	return nil
}

func (s *stage) read(ctx context.Context, q call) (values []string, token string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	a, err := s.c.Node(q.via).Requests().Get(ctx, coordinator.ReadRequest{Keyspace: q.keyspace, Key: []byte(q.key), Options: q.Options})
	if err != nil {
		return nil, "", fmt.Errorf("drill: read via %s: %w", q.via, err)
	}
	for _, v := range a.Siblings {
		values = append(values, string(v.Bytes))
	}
	if a.Value != nil {
		values = append(values, string(a.Value.Bytes))
	}
	slices.Sort(values)
	return values, a.Token, nil
}

// expect checks that a key has exactly the wanted values after the cluster has recovered.
func (s *stage) expect(ctx context.Context, keyspace, key string, want ...string) error {
	if err := s.converge(ctx); err != nil {
		return err
	}
	for _, id := range s.ids {
		got, _, err := s.read(ctx, call{via: id, keyspace: keyspace, key: key, Options: coordinator.Options{R: coordinator.QuorumAll}})
		if err != nil {
			return err
		}
		if slices.Sort(want); !slices.Equal(got, want) {
			s.violatef("%s/%s via %s is %q, want %q", keyspace, key, id, got, want)
			return nil
		}
	}
	return nil
}

// converge clears all faults and waits until the replicas are equal and no hints remain.
func (s *stage) converge(ctx context.Context) error {
	s.c.Heal()
	s.c.ClearSlow()
	if err := s.boot(ctx, s.ids...); err != nil {
		return err
	}
	return s.until(ctx, convergeTimeout, "the replicas become equal", func() bool {
		type tree struct {
			partition uint32
			keyspace  string
		}
		first := map[tree]string{}
		for _, id := range s.ids {
			n := s.c.Node(id)
			if n.Recovering() || n.Hints() > 0 {
				return false
			}
			for _, p := range n.Partitions() {
				at, sum := tree{p.Partition, p.Keyspace}, fmt.Sprint(p.Sum, p.Count)
				if was, ok := first[at]; ok && was != sum || !p.Sound {
					return false
				}
				first[at] = sum
			}
		}
		return true
	})
}

// until waits for a condition.
func (s *stage) until(ctx context.Context, limit time.Duration, what string, met func() bool) error {
	for began := s.opts.Now(); !met(); {
		if s.opts.Now().Sub(began) > limit {
			return fmt.Errorf("drill: timed out after %v waiting until %s", limit, what)
		}
		if err := s.wait(ctx, 5*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

func (s *stage) wait(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

// boot starts the given nodes if they are down and waits until they accept requests.
func (s *stage) boot(ctx context.Context, ids ...string) error {
	for _, id := range ids {
		if s.c.Node(id) == nil {
			if err := s.c.Boot(ctx, id); err != nil {
				return err
			}
		}
	}
	for _, id := range ids {
		select {
		case <-s.c.Node(id).Ready():
		case <-time.After(convergeTimeout):
			return fmt.Errorf("drill: %s is not ready after %v", id, convergeTimeout)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// powerCut crashes the nodes simultaneously, discarding all unsynced data. Use boot to restart
// them.
func (s *stage) powerCut(ctx context.Context, ids ...string) error {
	snapshots := map[string]*sim.Disk{}
	for _, id := range ids {
		snapshots[id] = s.c.Snapshot(id)
	}
	for _, id := range slices.Sorted(maps.Keys(snapshots)) {
		if err := s.c.Crash(ctx, id, 0); err != nil {
			return err
		}
		s.c.Restore(id, snapshots[id])
	}
	return nil
}

// holds reports whether a node stores a value in a replica or a hint.
func (s *stage) holds(id, key, value string) bool {
	found := false
	look := func(r store.Record) {
		for _, v := range r.Object.Versions {
			found = found || string(v.Bytes) == value
		}
	}
	d := s.c.Node(id).Disk()
	for _, t := range d.Trees() {
		_ = d.Scan(t.Partition, t.Keyspace, []byte(key), nil, func(_ []byte, r store.Record) bool { // fails if the node is stopping
			look(r)
			return !found
		})
	}
	return found
}

// slow delays messages between two nodes.
func (s *stage) slow(a, b string, minDelay, maxDelay time.Duration, duplicateRate float64) {
	f := peer.Faults{MinDelay: minDelay, MaxDelay: maxDelay, Duplicate: duplicateRate}
	s.c.Network.SetLink(a, b, f)
	s.c.Network.SetLink(b, a, f)
}
