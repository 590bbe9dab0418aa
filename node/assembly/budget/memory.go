package budget

import (
	"math"

	"dynamo/node/config"
)

// Process describes the memory of a node's process, in bytes.
type Process struct {
	// LimitBytes is the use at which the kernel ends the process: the limit of its control group, or
	// the size of the machine.
	LimitBytes int64
	// AvailableBytes is LimitBytes, or GOMEMLIMIT if that is lower. The parts of the heap follow it.
	AvailableBytes int64
	// HeapBytes is the most that the Go runtime should use.
	HeapBytes int64
}

// Memory is the division of a node's memory. In a container with default settings, it is:
//
//	60 %  the Go heap
//	      requests, memtables, summaries, buffers and the other caches, each up to its share
//	      tables and buffers of a fixed size, as measured
//	      the record cache, which gets what the rest of the heap leaves; see [Heap]
//	28 %  running merges, including their burst
//	 5 %  idle resolver instances
//	 7 %  the kernel's memory for the process, and the least page cache
//
// Loaded resolver modules and the compiler have no fixed share, because most nodes need little for the
// first and run the second for seconds. They use the unassigned memory, and then that of the record cache.
//
// A new share of the heap needs only a field here, because the record cache gives way by itself.
//
// A size stays fixed if it is small, such as the promises of a voter (about 2 MB) and the I/O buffers of a peer
// connection (160 KiB). So does the limit of the history that one request reads, because all nodes must give
// the same answer.
type Memory struct {
	// HeapBytes is the target for the Go runtime, including garbage. With 0, the heap is not managed.
	HeapBytes int64
	// MemTableBytes is the size of each memtable of the store.
	MemTableBytes int
	// BlockCacheBytes is the size of the store's block cache.
	BlockCacheBytes int64
	// MinRecordCacheBytes is the size that the record cache keeps even if the heap exceeds its target.
	MinRecordCacheBytes int64
	// SummaryBytes limits the store's summaries of replicas.
	SummaryBytes int64
	// ExpiryBytes limits the store's schedule of deadlines.
	ExpiryBytes int64
	// InflightBytes and MergeCacheBytes are max_inflight_bytes and view_cache_bytes for this node.
	InflightBytes, MergeCacheBytes int64
	// CommitGroupBytes limits the values that commit groups are changing. It exceeds InflightBytes on a small
	// node, because a group reserves room for the largest value until it has read its key.
	CommitGroupBytes int64
	// PeerBytes limits the pending messages at each end of a peer connection.
	PeerBytes int64
	// ReadRepairBytes limits the queue of read repairs, and ShadowBytes that of each shadow resolver.
	ReadRepairBytes, ShadowBytes int64
	// TokenCacheBytes is the size of the cache of verified tokens.
	TokenCacheBytes int64
	// Watches have three shares for all keyspaces together: the recent changes of the disk, the hashes of sent
	// events, and the values from which deltas are computed.
	ChangeBufferBytes, SentEventBytes, DeltaSourceBytes int64
	// WatchedKeyBytes limits the keys that watches list. It has no maximum, because a watch beyond it is refused.
	WatchedKeyBytes int64
	// RedoCacheBytes is the size of the value cache of each running redo.
	RedoCacheBytes int64
	// LineageBytes is the size of the cache from which explain learns what each sibling has replaced.
	LineageBytes int64
	// LawCheckBytes limits the parsed values of running law checks.
	LawCheckBytes int64

	// MergeBytes is resolver.Options.MergeBytes, and IdleInstanceBytes resolver.Options.IdleBytes. Both
	// are outside the heap, and 0 if the limit is unknown.
	MergeBytes, IdleInstanceBytes int64
	// UnassignedBytes is the part of the limit that no share covers.
	UnassignedBytes int64
}

const (
	// Running merges get 1/mergeDivisor of the limit, and 1/mergeBurstDivisor of that as their burst.
	mergeDivisor      = 4
	mergeBurstDivisor = 8
	// Idle instances get 1/idleDivisor of the limit, up to maxIdleBytes.
	idleDivisor  = 20
	maxIdleBytes = 256 << 20
	// The kernel gets 1/kernelDivisor of the limit.
	kernelDivisor = 16
	// Watched keys get a third of what the Go runtime may use, which is GOMEMLIMIT or 80 % of the limit. With
	// more, a node that also has all its connections spends so much time on garbage collection that writes stall.
	watchedKeyPercent = 27
)

// Divide returns the shares of a process's memory.
func Divide(p Process, l config.Limits) Memory {
	m := Memory{
		HeapBytes:           p.HeapBytes,
		MemTableBytes:       memTableBytes(p.AvailableBytes),
		BlockCacheBytes:     blockCacheBytes(p.AvailableBytes),
		MinRecordCacheBytes: p.share(64, defaultCacheBytes),
		SummaryBytes:        summaryBytes(p.AvailableBytes),
		ExpiryBytes:         p.share(16, 256<<20),
		InflightBytes:       l.MaxInflightBytes,
		MergeCacheBytes:     l.ViewCacheBytes,
		CommitGroupBytes:    l.MaxInflightBytes,
		PeerBytes:           max(p.share(4, 64<<20), minInflightBytes),
		ReadRepairBytes:     p.share(16, 64<<20),
		ShadowBytes:         p.share(16, 16<<20),
		TokenCacheBytes:     p.share(64, 16<<20),
		ChangeBufferBytes:   p.share(64, 64<<20),
		SentEventBytes:      p.share(64, 16<<20),
		DeltaSourceBytes:    p.share(16, 64<<20),
		WatchedKeyBytes:     p.share(3, math.MaxInt64),
		RedoCacheBytes:      p.share(32, 64<<20),
		LineageBytes:        p.share(64, 16<<20),
		LawCheckBytes:       p.share(2, 4<<30),
	}
	// A limit that the cluster file states is never lowered.
	if l.HasDefaultInflightBytes() {
		m.InflightBytes = max(p.share(4, l.MaxInflightBytes), minInflightBytes)
		m.CommitGroupBytes = min(2*m.InflightBytes, l.MaxInflightBytes)
	}
	if l.HasDefaultViewCache() {
		m.MergeCacheBytes = p.share(16, l.ViewCacheBytes)
	}
	if p.LimitBytes <= 0 {
		return m
	}
	m.WatchedKeyBytes = min(m.WatchedKeyBytes, p.LimitBytes/100*watchedKeyPercent)
	m.IdleInstanceBytes = min(p.LimitBytes/idleDivisor, maxIdleBytes)
	forHeapAndMerges := p.LimitBytes - p.LimitBytes/kernelDivisor - m.IdleInstanceBytes

	// Merges give way to a large GOMEMLIMIT. But one merge of the largest size must fit, unless it
	// would take more than half of the memory.
	besideHeap := (forHeapAndMerges - p.HeapBytes) / (mergeBurstDivisor + 1) * mergeBurstDivisor
	largestMerge := min(l.ResolverMemoryBytes, p.LimitBytes/2)
	m.MergeBytes = max(min(p.LimitBytes/mergeDivisor, besideHeap), largestMerge)

	left := forHeapAndMerges - m.MergeBytes - m.MergeBytes/mergeBurstDivisor
	m.HeapBytes = min(p.HeapBytes, left)
	m.UnassignedBytes = left - m.HeapBytes
	return m
}

// share returns 1/divisor of the available memory, from minCacheBytes to maxBytes. It returns maxBytes if the
// memory is unknown.
func (p Process) share(divisor, maxBytes int64) int64 {
	if p.AvailableBytes <= 0 {
		return maxBytes
	}
	return min(max(p.AvailableBytes/divisor, minCacheBytes), maxBytes)
}

// minInflightBytes leaves room for the largest batch request and the largest value.
const minInflightBytes = max(32<<20, config.HardMaxValueBytes)

// memTableBytes returns the size of the store's memtables. Writes stall when memtables, dirty records
// and journal buffers reach about ten times that size, which is a third of the node's memory at most.
func memTableBytes(memoryBytes int64) int {
	const (
		minBytes     = 16 << 10
		defaultBytes = 32 << 20
		// Larger memtables need fewer compactions. But a start after a crash replays and flushes up to one
		// of them, and should take less than a second.
		maxBytes = 64 << 20
	)
	if memoryBytes <= 0 {
		return defaultBytes
	}
	return int(min(max(memoryBytes/32, minBytes), maxBytes))
}

const (
	minCacheBytes = 4 << 20
	// defaultCacheBytes is the size of each cache of the store if the memory is not known.
	defaultCacheBytes = 64 << 20
)

// blockCacheBytes returns the size of the store's block cache. It is mainly for the indexes and filters
// of tables, because values are cached as records. A lookup reads each filter that does not fit, which can
// have hundreds of kilobytes.
func blockCacheBytes(memoryBytes int64) int64 {
	if memoryBytes <= 0 {
		return defaultCacheBytes
	}
	return max(memoryBytes/16, minCacheBytes)
}

func summaryBytes(memoryBytes int64) int64 {
	if memoryBytes <= 0 {
		return defaultCacheBytes
	}
	return memoryBytes / 4
}
