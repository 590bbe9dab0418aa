package measure

import (
	"context"
	"fmt"
	"slices"
)

// mode is one kind of measurement.
type mode struct {
	name     string
	title    func(settings) string
	run      func(context.Context, *session) (figures, error) // one round; nil for large, see measureLarge
	tables   []table
	supports func(store) bool
}

// modes returns the modes in the order in which they run on a store. mixed is first, because it reports
// the peak memory since the start. The batches write the most data, and would burden the modes after them.
func modes() []mode {
	latencies := table{columns: []column{
		{"read p50 ms", readP50, millis},
		{"p99", readP99, millis},
		{"p99.9", readP999, millis},
		{"write p50 ms", writeP50, millis},
		{"p99", writeP99, millis},
		{"p99.9", writeP999, millis},
	}}
	rates := func(more ...column) table {
		columns := []column{
			{"ops/s", opsPerSecond, whole},
			{"ratio", opsPerSecond, ratio},
			{"server CPU us/op", cpuPerOp, tenths},
			{"ratio", cpuPerOp, ratio},
		}
		return table{perRound: opsPerSecond, columns: append(append(columns, more...), column{"client us/op", clientCPUPerOp, tenths}, column{"failed", failedRequests, whole})}
	}
	attempts, merged := column{"attempts per update", attemptsPerOp, hundredths}, column{"merged %", mergedPercent, tenths}
	p50, p99 := column{"p50 ms", writeP50, millis}, column{"p99", writeP99, millis}
	ycsbTitle := func(load string) func(settings) string {
		return func(s settings) string { return fmt.Sprintf("%s; %d clients, Zipfian keys", load, s.Clients) }
	}
	mixedTables := []table{rates(column{"us/GET", cpuPerGet, tenths}, column{"us/PUT", cpuPerPut, tenths}, column{"peak MiB", peakMemory, whole}), latencies}
	largeTables := append(slices.Clone(mixedTables), table{columns: []column{
		{"loaded keys/s", batchKeysPerSecond, whole},
		{"ratio", batchKeysPerSecond, ratio},
		{"server CPU us/loaded key", cpuPerBatchKey, tenths},
		{"only GETs/s", getsPerSecond, whole},
		{"ratio", getsPerSecond, ratio},
	}})
	large := func(name string) mode {
		title := func(s settings) string {
			return fmt.Sprintf("%s: the mixed load on %d keys (%d MiB of values). %s", name, s.LargeKeys, s.LargeKeys*s.ValueBytes>>20, s.describe(name))
		}
		return mode{name: name, title: title, supports: isDatabase, tables: largeTables}
	}
	return []mode{
		{
			name: "mixed",
			title: func(s settings) string {
				return fmt.Sprintf("mixed: half reads, half writes; %d clients, each sends its next request when the last one is answered", s.Clients)
			},
			run:      mixedLoad,
			supports: anyStore,
			tables:   mixedTables,
		},
		{
			name: "mixed-one",
			title: func(s settings) string {
				return fmt.Sprintf("mixed-one: half reads, each answered by one replica, and half writes; %d clients", s.Clients)
			},
			run:      mixedOneReplica,
			supports: anyStore,
			tables:   []table{rates(), latencies},
		},
		{
			name: "paced",
			title: func(s settings) string {
				return fmt.Sprintf("paced: writes at half of the rate that saturates the store with %d clients, sent on time whatever the answers", s.Clients)
			},
			run:      pacedWrites,
			supports: anyStore,
			tables: []table{{perRound: writeTail, columns: []column{
				{"saturated/s", saturatedPutsPerSecond, whole},
				{"offered/s", offeredPutsPerSecond, whole},
				{"answered/s", opsPerSecond, whole},
				{"p50 ms", writeP50, millis},
				{"p99", writeP99, millis},
				{"p99.9", writeP999, millis},
				{"p99.9/p50", writeTail, quotient},
				{"failed", failedRequests, whole},
			}}},
		},
		{name: "ycsb-a", title: ycsbTitle("ycsb-a: half reads, half writes"), run: ycsb(0.5), supports: anyStore, tables: []table{rates(), latencies}},
		{name: "ycsb-b", title: ycsbTitle("ycsb-b: 95 % reads, 5 % writes"), run: ycsb(0.95), supports: anyStore, tables: []table{rates(), latencies}},
		{name: "ycsb-c", title: ycsbTitle("ycsb-c: only reads"), run: ycsb(1), supports: anyStore, tables: []table{rates(), latencies}},
		{
			name:     "read-one",
			title:    ycsbTitle("read-one: only reads, each answered by one replica"),
			run:      readOneReplica,
			supports: anyStore,
			tables:   []table{rates(), latencies},
		},
		{
			name:     "ycsb-f",
			title:    ycsbTitle("ycsb-f: half reads, half read-modify-writes, by merges in dynamo and by compare-and-set loops elsewhere"),
			run:      readModifyWrite,
			supports: isDatabase,
			tables:   []table{rates(attempts, merged), latencies},
		},
		{
			name: "update",
			title: func(s settings) string {
				return fmt.Sprintf("update: read-modify-write without contention, by Update in dynamo and by compare-and-set elsewhere; %d clients with %d keys each", s.Clients, ownKeys)
			},
			run:      updateOwnKeys,
			supports: isDatabase,
			tables:   []table{rates(attempts, p50, p99)},
		},
		{
			name: "cas",
			title: func(s settings) string {
				return fmt.Sprintf("cas: compare-and-set without contention; %d clients with %d keys each", s.Clients, ownKeys)
			},
			run:      compareAndSet,
			supports: hasVersions,
			tables:   []table{rates(p50, p99)},
		},
		{
			name: "cart",
			title: func(s settings) string {
				return fmt.Sprintf("cart: %d clients read and write %d carts, with merges in dynamo and compare-and-set loops elsewhere", s.Clients, s.Clients*cartsPerClient)
			},
			run:      carts,
			supports: isDatabase,
			tables: []table{rates(attempts, merged), {columns: []column{
				p50,
				p99,
				{"plain keyspace: ops/s", plainOpsPerSecond, whole},
				{"server CPU us/op", plainCPUPerOp, tenths},
				{"CPU with merges/plain", cpuToPlain, quotient},
			}}},
		},
		{
			name: "cart-op",
			title: func(s settings) string {
				return fmt.Sprintf("cart-op: %d clients add items to %d carts, by operations in dynamo and compare-and-set loops elsewhere", s.Clients, s.Clients*cartsPerClient)
			},
			run:      cartsByOperation,
			supports: isDatabase,
			tables:   []table{rates(attempts, p50, p99), {columns: []column{{"CPU of operation/update", cpuToUpdate, quotient}}}},
		},
		{
			name: "counter",
			title: func(s settings) string {
				return fmt.Sprintf("counter: %d clients increment one key, by compare-and-set loops in etcd and on the server elsewhere", s.Clients)
			},
			run:      contendedCounter,
			supports: isDatabase,
			tables: []table{{perRound: opsPerSecond, columns: []column{
				{"increments/s", opsPerSecond, whole},
				{"ratio", opsPerSecond, ratio},
				{"attempts each", attemptsPerOp, tenths},
				{"server CPU us each", cpuPerOp, whole},
				{"p50 ms", writeP50, millis},
				{"p99", writeP99, millis},
				{"failed", failedRequests, whole},
			}}},
		},
		{
			name: "batch",
			title: func(s settings) string {
				return fmt.Sprintf("batch: keys written by %d client(s) in batches of %d, against single puts by %d clients", s.BatchClients, batchKeys, s.Clients)
			},
			run:      batchesAndSingles,
			supports: isDatabase,
			tables: []table{{perRound: batchKeysPerSecond, columns: []column{
				{"single keys/s", singleKeysPerSecond, whole},
				{"ratio", singleKeysPerSecond, ratio},
				{"batch keys/s", batchKeysPerSecond, whole},
				{"ratio", batchKeysPerSecond, ratio},
				{"batch/single", batchToSingle, quotient},
				{"server CPU us/batch key", cpuPerBatchKey, tenths},
				{"failed", failedRequests, whole},
			}}},
		},
		{
			name: "batch-unkeyed",
			title: func(s settings) string {
				return fmt.Sprintf("batch-unkeyed: keys written by %d client(s) in batches of %d, without idempotency keys in any store", s.BatchClients, batchKeys)
			},
			run:      unkeyedBatches,
			supports: isDatabase,
			tables: []table{{perRound: batchKeysPerSecond, columns: []column{
				{"batch keys/s", batchKeysPerSecond, whole},
				{"ratio", batchKeysPerSecond, ratio},
				{"server CPU us/batch key", cpuPerBatchKey, tenths},
				{"failed", failedRequests, whole},
			}}},
		},
		large(largeMode),
		large(cachedMode),
	}
}

func anyStore(store) bool { return true }

// isDatabase excludes the bare server, which has only GET and PUT.
func isDatabase(s store) bool {
	_, bare := s.(*bareStore)
	return !bare
}

// hasVersions selects the stores whose clients are versionedConns.
func hasVersions(s store) bool {
	switch s.(type) {
	case *dynamoStore, *etcdStore, *natsStore:
		return true
	}
	return false
}

func modeNames() (names []string) {
	for _, m := range modes() {
		names = append(names, m.name)
	}
	return names
}
