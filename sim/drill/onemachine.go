package drill

import (
	"sync/atomic"
	"time"

	"dynamo/node/schema"
	"dynamo/sim"
	"dynamo/sim/mirror"
	"dynamo/sim/oracle"
)

// comparisons lists the scenarios that compare the store, and the copies of watchers, with one machine.
func comparisons() (drills []Drill) {
	for _, sc := range []scenario{
		{name: "machine", think: 15 * time.Millisecond},
		{name: "machine-partition", roaming: true, faults: (*busyKey).repartition, maxFailed: 10},
		{name: "machine-flapping", roaming: true, faults: (*busyKey).flap, maxFailed: 15},
		{name: "machine-turmoil", roaming: true, faults: (*busyKey).mixedFaults, maxFailed: 25},
		{name: "machine-join-and-leave", faults: (*busyKey).changeMembers, maxFailed: 4},
		{name: "machine-rules-to-script", roaming: true, faults: (*busyKey).switchResolvers, changesResolver: true, maxFailed: 10},
		{name: "machine-upgrade", roaming: true, faults: (*busyKey).upgrade, isUpgraded: new(atomic.Bool), maxFailed: 15},
	} {
		drills = append(drills, sc.comparison())
	}
	return drills
}

// comparison returns the scenario with the clients of edited keys.
func (sc scenario) comparison() Drill {
	sc.clients, sc.changes = 1, 100
	sc.mix = oracle.Mix{Retries: 0.1, Chained: 0.4, Batches: 0.15, EditedKeys: true}
	if sc.think == 0 {
		sc.think = 400 * time.Millisecond
	}
	d := sc.drill()
	d.Promise = oracle.OneMachine
	if sc.isUpgraded != nil {
		configure := d.configure
		d.configure = func(o *sim.Options) {
			configure(o)
			o.MaxFormat = schema.Format7
		}
	}
	return d
}

// watchEdits connects a watcher to a primary, and one to a fallback.
func (b *busyKey) watchEdits() (stop func()) {
	for _, via := range b.nodes[2:4] {
		w := &watcher{stage: b.stage, mirror: &mirror.Mirror{Keyspace: oracle.Keyspace}, disconnect: func() {}}
		w.connect(via)
		b.watchers = append(b.watchers, w)
	}
	return func() {
		for _, w := range b.watchers {
			w.disconnect()
		}
	}
}

// compareWatchers expects each watcher to have the values that reads return.
func (b *busyKey) compareWatchers() {
	for _, w := range b.watchers {
		b.Wait(detectionDelay)
		differences, err := w.mirror.Compare(b.Ctx, b.Node(b.IDs[0]))
		b.Must(err)
		for _, d := range differences {
			b.Errorf("%s: %s", mirror.Promise, d)
		}
	}
}

// switchResolvers changes between rules and a script, which give the same documents in other bytes. It does so in the
// middle of network partitions, so that each side goes on with its own resolver.
func (b *busyKey) switchResolvers() {
	const rules, script = 1, 2
	resolvers := b.Node(b.nodes[0]).Resolvers()
	b.MustDo(resolvers.Upload(b.Ctx, oracle.Keyspace, schema.Upload{Module: []byte(oracle.Merge3Script), Media: "text/javascript"}))
	for _, version := range []int{rules, script} {
		b.advance(10)
		b.isolate(2, 3)
		b.advance(10)
		b.MustDo(resolvers.Rollback(b.Ctx, oracle.Keyspace, version, ""))
		b.advance(10)
		b.heal()
		b.advance(5)
	}
}

// upgrade restarts one node after the other with the latest storage format. Forks arise before, during and after that.
func (b *busyKey) upgrade() {
	b.isolate(2, 3)
	b.advance(10)
	b.heal()
	b.destabilize()
	b.SetMaxFormat(spareNode, schema.LatestFormat)
	for _, id := range b.nodes {
		b.SetMaxFormat(id, schema.LatestFormat)
		b.Stop(id)
		b.advance(3)
		b.Start(id)
	}
	for _, id := range b.nodes {
		b.Until(sim.ConvergeTimeout, id+" activates the latest format", func() bool { return b.Node(id).Metadata().View().Allows(schema.LatestFormat) })
	}
	b.scenario.isUpgraded.Store(true)
	b.advance(10)
	b.isolate(1, 3)
	b.advance(20)
	b.heal()
}
