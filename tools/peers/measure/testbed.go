package measure

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"
)

const (
	// calmTime is how long the load runs before an incident, and at least how long it runs after it.
	calmTime = 1500 * time.Millisecond
	// importedValueBytes is the size of an imported value.
	importedValueBytes = 100
)

// testbed runs the incidents of one store. It keeps the cluster from one run to the next if it can.
type testbed struct {
	options  incidentOptions
	row      contender
	progress io.Writer

	// session is nil while no cluster is running.
	session *session
	store   incidentStore
	load    *steadyLoad
}

// measure runs one incident. After a failure, the next run gets a new cluster.
func (b *testbed) measure(ctx context.Context, run incidentRun) runResult {
	result := runResult{incidentRun: run}
	if result.err = b.prepare(ctx, run.incident.needsRelays); result.err == nil {
		result.loadResult, result.err = b.runUnderLoad(ctx, run)
	}
	if result.err != nil || run.incident.addsNode {
		result.err = errors.Join(result.err, b.close())
	}
	return result
}

// prepare starts and fills a cluster, unless a suitable one is running. Relays cost CPU time, so a cluster has them
// only if the incident needs them.
func (b *testbed) prepare(ctx context.Context, needsRelays bool) (err error) {
	if b.session != nil && needsRelays == (b.store.nodes().relays != nil) {
		return nil
	}
	if err := b.close(); err != nil {
		return err
	}
	fmt.Fprintf(b.progress, "%s: starting a cluster with %d keys\n", b.row.name, b.options.Keys)
	b.store = b.row.open().(incidentStore)
	b.store.nodes().size = b.options.nodes
	if needsRelays {
		b.store.nodes().relays = newRelays()
	}
	if e, ok := b.store.(*etcdStore); ok {
		e.retention = time.Hour // a compaction visits every key, and could make calls late by itself
	}
	opener := bench{settings: settings{Clients: 1, Settle: b.options.Settle}, data: b.options.data, progress: b.progress}
	if b.session, err = opener.openSession(ctx, contender{open: func() store { return b.store }}, nil); err != nil {
		return err
	}
	return b.fill(ctx)
}

func (b *testbed) fill(ctx context.Context) error {
	if err := awaitHealth(ctx, b.store); err != nil {
		return err
	}
	if d, ok := b.store.(*dynamoStore); ok {
		if err := d.command(ctx, "resolver", "upload", strictKeyspace, b.options.resolver, "--create"); err != nil {
			return err
		}
	}
	imported := newDataset(b.options.Keys, importedValueBytes)
	if err := b.session.fill(ctx, imported.keys, imported.entry); err != nil {
		return err
	}
	c, err := b.dial(ctx, goClient, requestTimeout)
	if err != nil {
		return err
	}
	defer c.close()
	b.load = newSteadyLoad(b.options.rate)
	if err := b.load.createKeys(ctx, c); err != nil {
		return fmt.Errorf("failed to create the keys of the load: %w", err)
	}
	if _, err := b.session.settle(ctx); err != nil {
		return err
	}
	return awaitHealth(ctx, b.store)
}

func (b *testbed) close() error {
	if b.session == nil {
		return nil
	}
	err := b.session.close()
	b.session = nil
	return err
}

// dial returns a new caller. attemptTimeout does not apply to dynamo's clients, which keep their defaults.
func (b *testbed) dial(ctx context.Context, client string, attemptTimeout time.Duration) (caller, error) {
	if d, ok := b.store.(*dynamoStore); ok {
		return d.dialCaller(ctx, client, b.progress)
	}
	conns, err := dialEachNode(ctx, b.store)
	if err != nil {
		return nil, err
	}
	return newTunedCaller(conns, attemptTimeout), nil
}

// runUnderLoad causes an incident while a new client sends the load, and then checks the carts.
func (b *testbed) runUnderLoad(ctx context.Context, run incidentRun) (result loadResult, err error) {
	c, err := b.dial(ctx, run.client, tunedAttemptTimeout)
	if err != nil {
		return result, err
	}
	defer c.close()
	// The first call waits until a driver has started, which is not to be measured.
	if _, err := c.call(ctx, call{Kind: getCall, Key: valueKey(0)}); err != nil {
		return result, fmt.Errorf("first call: %w", err)
	}
	var before requestCounts
	d, isDynamo := b.store.(*dynamoStore)
	if isDynamo {
		if before, err = d.requestsSince(ctx, requestCounts{}); err != nil {
			return result, err
		}
	}

	stopBatches := func() batchResult { return batchResult{} }
	if isDynamo && b.options.batchLines > 0 {
		importer, err := newGoCaller(d.endpoints()...)
		if err != nil {
			return result, err
		}
		defer importer.close()
		stopBatches = startBatches(ctx, importer.client, b.options.batchLines)
	}
	result, err = b.load.run(ctx, c, b.options.limit, func() error { return b.causeIncident(ctx, run, before) })
	result.batches = stopBatches()
	if err != nil {
		return result, err
	}
	if isDynamo && run.incident.name == noIncident && b.options.batchLines == 0 {
		answered, err := d.requestsSince(ctx, before)
		if err != nil {
			return result, err
		}
		for _, count := range answered {
			result.answeredRequests += count
		}
	}
	return result, b.checkCarts(ctx)
}

// causeIncident returns when all nodes have recovered. before has dynamo's counts from the start of the load.
func (b *testbed) causeIncident(ctx context.Context, run incidentRun, before requestCounts) error {
	pause(ctx, calmTime)
	first, err := b.firstNode(ctx, run, before)
	if err != nil {
		return err
	}
	f := fault{store: b.store, length: b.options.fault}
	for i := range b.options.nodes {
		f.order = append(f.order, (first+i)%b.options.nodes)
	}
	if err := run.incident.cause(f, ctx); err != nil {
		return err
	}
	pause(ctx, calmTime)
	return awaitHealth(ctx, b.store)
}

// firstNode chooses the node that an incident hits first.
func (b *testbed) firstNode(ctx context.Context, run incidentRun, before requestCounts) (int, error) {
	if !run.incident.hitsMinority {
		return run.round % b.options.nodes, nil
	}
	if d, ok := b.store.(*dynamoStore); ok {
		// A client may prefer one node, and would not notice the fault of another.
		counts, err := d.requestsSince(ctx, before)
		return slices.Index(counts[:], slices.Max(counts[:])), err
	}
	node, err := b.store.(leaderStore).leader(ctx)
	if run.role == followerRole {
		node = (node + 1) % b.options.nodes
	}
	return node, err
}

// checkCarts compares every cart with the calls that were sent. It uses new connections, because older ones may
// still be waiting to reconnect.
func (b *testbed) checkCarts(ctx context.Context) error {
	if _, ok := b.store.(*natsStore); ok {
		pause(ctx, time.Second) // any replica answers a read, and may be stale
	}
	conns, err := dialEachNode(ctx, b.store)
	if err != nil {
		return err
	}
	defer closeAll(conns)
	var readers []*client
	for i, c := range conns {
		if d, ok := c.(*dynamoConn); ok {
			d.keyspace = keyspace{name: strictKeyspace}
		}
		readers = append(readers, newClient(i, c))
	}
	return b.load.carts.check(ctx, readers)
}

func dialEachNode(ctx context.Context, s incidentStore) (conns []conn, err error) {
	for node := range s.nodes().nodeCount() {
		c, err := s.dial(ctx, node)
		if err != nil {
			closeAll(conns)
			return nil, fmt.Errorf("failed to connect: %w", err)
		}
		conns = append(conns, c)
	}
	return conns, nil
}

func closeAll(conns []conn) {
	for _, c := range conns {
		c.close()
	}
}
