package budget

import (
	"math"
	"testing"

	"pgregory.net/rapid"

	"dynamo/internal/assert"
	"dynamo/node/config"
)

func TestDivide(t *testing.T) {
	for name, c := range map[string]struct{ limit, heap, merge, wantHeap, wantMerges, wantIdle, wantUnassigned int64 }{ // in MiB
		"unknown memory":             {merge: 64},
		"a small container":          {256, 153, 64, 153, 64, 12, 2},
		"the chart's default":        {2048, 1228, 64, 1228, 512, 102, 13},
		"no container":               {16384, 4096, 64, 4096, 4096, 256, 6400},
		"a large GOMEMLIMIT":         {2048, 1638, 64, 1638, 159, 102, 0},
		"large merges":               {2048, 1228, 768, 953, 768, 102, 0},
		"merges that can never fit":  {256, 153, 1024, 83, 128, 12, 0},
		"a heap that is not managed": {1024, 0, 64, 0, 256, 51, 620},
	} {
		l := config.DefaultLimits()
		l.ResolverMemoryBytes = c.merge << 20
		m := Divide(Process{LimitBytes: c.limit << 20, AvailableBytes: c.limit << 20, HeapBytes: c.heap << 20}, l)
		got := [...]int64{m.HeapBytes >> 20, m.MergeBytes >> 20, m.IdleInstanceBytes >> 20, m.UnassignedBytes >> 20}
		if want := [...]int64{c.wantHeap, c.wantMerges, c.wantIdle, c.wantUnassigned}; got != want {
			t.Errorf("%s: heap, merges, idle instances and the rest have %v MiB, want %v", name, got, want)
		}
	}
}

// Whatever the settings, the shares leave the kernel's part of the limit, and the heap keeps a usable size.
func TestSharesFitLimit(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limit := rapid.Int64Range(32<<20, 1<<40).Draw(t, "limit")
		heap := rapid.Int64Range(limit/4, limit/10*8).Draw(t, "heap")
		l := config.DefaultLimits()
		l.ResolverMemoryBytes = rapid.Int64Range(64<<10, 2<<30).Draw(t, "resolver_memory_bytes")
		m := Divide(Process{LimitBytes: limit, AvailableBytes: limit, HeapBytes: heap}, l)
		total := m.HeapBytes + m.MergeBytes*9/8 + m.IdleInstanceBytes + m.UnassignedBytes
		if total > limit-limit/16 || m.HeapBytes < limit/4 || m.UnassignedBytes < 0 {
			t.Errorf("%+v", m)
		}
		if m.MergeBytes < min(l.ResolverMemoryBytes, limit/2) {
			t.Errorf("the largest merge does not fit: %+v", m)
		}
	})
}

func TestMemTablesGrowWithMemory(t *testing.T) {
	for memoryMiB, wantMiB := range map[int64]int{0: 32, 256: 8, 1024: 32, 2048: 64, 65536: 64} {
		if got := memTableBytes(memoryMiB<<20) >> 20; got != wantMiB {
			t.Errorf("a memory of %d MiB has memtables of %d MiB, want %d", memoryMiB, got, wantMiB)
		}
	}
}

func TestInflightBytes(t *testing.T) {
	for _, c := range []struct{ memoryMiB, configuredMiB, wantMiB int64 }{
		{0, 256, 256},
		{4096, 256, 256},
		{512, 256, 128},
		{64, 256, 32},
		{512, 300, 300},
		{512, 8, 8},
	} {
		l := config.DefaultLimits()
		l.MaxInflightBytes = c.configuredMiB << 20
		if got := Divide(Process{AvailableBytes: c.memoryMiB << 20}, l).InflightBytes; got != c.wantMiB<<20 {
			t.Errorf("%+v: got %d MiB", c, got>>20)
		}
	}
}

func TestCommitGroupAndPeerBytes(t *testing.T) {
	for _, c := range []struct{ memoryMiB, configuredMiB, groupsMiB, peerMiB int64 }{
		{0, 256, 256, 64},
		{512, 256, 256, 64},
		{256, 256, 128, 64},
		{64, 256, 64, 32},
		{128, 300, 300, 32},
		{512, 8, 8, 64},
	} {
		l := config.DefaultLimits()
		l.MaxInflightBytes = c.configuredMiB << 20
		m := Divide(Process{AvailableBytes: c.memoryMiB << 20}, l)
		if m.CommitGroupBytes != c.groupsMiB<<20 || m.PeerBytes != c.peerMiB<<20 {
			t.Errorf("%+v: got %d and %d MiB", c, m.CommitGroupBytes>>20, m.PeerBytes>>20)
		}
	}
}

func TestMergeCacheBytes(t *testing.T) {
	for _, c := range []struct{ memoryMiB, configuredMiB, wantMiB int64 }{
		{0, 64, 64},
		{4096, 64, 64},
		{256, 64, 16},
		{256, 100, 100},
		{256, 0, 0},
	} {
		l := config.DefaultLimits()
		l.ViewCacheBytes = c.configuredMiB << 20
		if got := Divide(Process{AvailableBytes: c.memoryMiB << 20}, l).MergeCacheBytes; got != c.wantMiB<<20 {
			t.Errorf("%+v: got %d MiB", c, got>>20)
		}
	}
}

func TestStatedDefaultsAreKept(t *testing.T) {
	const file = "cluster: c\nnodes: [{id: n1, http: '127.0.0.1:1', peer: '127.0.0.1:2', gossip: '127.0.0.1:3', data: d}]\n"
	for limits, wantMiB := range map[string][2]int64{
		"":                           {64, 16},
		"max_inflight_bytes: 256MiB": {256, 16},
		"view_cache_bytes: 64MiB":    {64, 64},
	} {
		c, err := config.Parse([]byte(file+"limits: {"+limits+"}"), config.Options{})
		assert.OK(t, err)
		m := Divide(Process{AvailableBytes: 256 << 20}, c.Limits)
		if got := [2]int64{m.InflightBytes >> 20, m.MergeCacheBytes >> 20}; got != wantMiB {
			t.Errorf("%q: requests and merge results have %v MiB, want %v", limits, got, wantMiB)
		}
	}
}

func TestCachesFollowMemory(t *testing.T) {
	for memoryMiB, wantMiB := range map[int64][2]int64{0: {64, 16}, 128: {4, 4}, 256: {8, 4}, 2048: {64, 16}} {
		m := Divide(Process{AvailableBytes: memoryMiB << 20}, config.DefaultLimits())
		if got := [2]int64{m.RedoCacheBytes >> 20, m.LineageBytes >> 20}; got != wantMiB {
			t.Errorf("%d MiB: a redo and lineages have %v MiB, want %v", memoryMiB, got, wantMiB)
		}
	}
}

// These caches fill up with time alone, and must then leave most of the memory to requests and records.
func TestFullCachesLeaveRoom(t *testing.T) {
	for _, memory := range []int64{150 << 20, 256 << 20, 2 << 30, 64 << 30} {
		m := Divide(Process{AvailableBytes: memory}, config.DefaultLimits())
		total := m.ExpiryBytes + m.MergeCacheBytes + m.TokenCacheBytes + m.ChangeBufferBytes + m.SentEventBytes + m.DeltaSourceBytes + m.LineageBytes
		if total > memory*3/10 {
			t.Errorf("the caches take %d of %d MiB", total>>20, memory>>20)
		}
	}
}

func TestWatchedKeysGrowWithMemory(t *testing.T) {
	for _, c := range []struct{ limitMiB, availableMiB, wantMiB int64 }{
		{0, 0, math.MaxInt64 >> 20},
		{512, 512, 138},
		{2048, 2048, 552},
		{65536, 65536, 17694},
		{65536, 384, 128},
	} {
		m := Divide(Process{LimitBytes: c.limitMiB << 20, AvailableBytes: c.availableMiB << 20}, config.DefaultLimits())
		if got := m.WatchedKeyBytes >> 20; got != c.wantMiB {
			t.Errorf("%+v: got %d MiB", c, got)
		}
	}
}
