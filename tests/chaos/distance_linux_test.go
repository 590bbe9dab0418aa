package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// distances holds the round-trip times between three data centres in milliseconds: near between a
// and b, and third between either of them and c.
type distances struct{ near, third int }

func (d distances) String() string { return fmt.Sprintf("%d and %d ms", d.near, d.third) }

// delay returns the one-way delay between two zones.
func (d distances) delay(from, to string) time.Duration {
	trip := d.third
	if from != "c" && to != "c" {
		trip = d.near
	}
	return time.Duration(trip) * time.Millisecond / 2
}

// minLatency returns the lower bound on the latency of a two-zone quorum: the round trip to the
// nearest other zone.
func (d distances) minLatency(zone string) time.Duration {
	if zone == "c" {
		return time.Duration(d.third) * time.Millisecond
	}
	return time.Duration(d.near) * time.Millisecond
}

// satellite exceeds the initial timeout for a peer whose round-trip time is not known yet.
var satellite = distances{600, 600}

// TestDistances runs a cluster across three data centres. With -chaos.distances it is a benchmark;
// otherwise it is a short functional test.
func TestDistances(t *testing.T) {
	t.Parallel()
	all, short := []distances{{40, 80}, {150, 300}}, !*distanceFlag
	if short {
		all = []distances{{10, 20}}
	}
	all = append(all, satellite)
	binary := binaryToTest(t)
	for _, d := range all {
		t.Run(d.String(), func(t *testing.T) {
			// Two nodes per zone, plus a spare in zone a.
			network, err := newWAN([]string{"a", "a", "b", "b", "c", "c", "a"}, d.delay)
			if err != nil {
				t.Skipf("SKIPPED: cannot set up the emulated WAN: %v", err)
			}
			c := &cluster{network: network}
			defer network.close()
			c.populate(t, binary, t.TempDir())
			defer c.Close()
			spare := c.servers[6]
			c.servers = c.servers[:6]
			members := c.IDs()[:6]
			c.WriteFile(members...)
			c.Start(members...)
			c.WaitReady(members...)
			m := &wanBenchmark{scenario{t: t, c: c, keys: 50_000}, network, d, short}
			assert.OK(m.t, testcluster.Poll(t.Context(), testcluster.Timeout, m.checkRecovered))
			m.measureLatency("quorum")
			m.measureLatency("local")
			m.checkLocalReads()
			m.checkCrossZoneReads("all healthy")
			if d != satellite {
				m.partitionZones()
			}
			if d == all[0] {
				m.measureTransfers(spare)
			}
			t.Logf("a node has stepped aside as slow %d times", c.HandOvers())
			// The short run shares its machine with other tests, which may starve one node.
			if !short && c.HandOvers() > 0 {
				t.Error("a distant node must not count as slow")
			}
		})
	}
}

// wanBenchmark measures one cluster.
type wanBenchmark struct {
	scenario
	network  *wan
	distance distances
	short    bool
}

// nodeIn returns the first node of a zone.
func (m *wanBenchmark) nodeIn(zone string) *server { return m.c.servers[2*strings.Index("abc", zone)] }

// checkRecovered returns an error while any node is still verifying its new disk. Until that is
// done, the node's replies do not count toward R.
func (m *wanBenchmark) checkRecovered(ctx context.Context) error {
	return parallel([]int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}, func(i int) error { // enough keys to reach all nodes
		_, err := m.nodeIn("a").once.Get(ctx, newest, fmt.Sprint("sure", i), client.CallOptions{R: "all"})
		if e, ok := errors.AsType[*client.Error](err); ok && e.Status == http.StatusNotFound {
			return nil
		}
		return err
	})
}

// measureLatency sends 20 requests per second to one node in each zone, and logs the latencies
// relative to their lower bound.
func (m *wanBenchmark) measureLatency(quorum string) {
	length := 8 * time.Second
	if m.short {
		length = time.Second
	}
	before := m.totalHints()
	writes := 0
	for _, op := range []string{http.MethodPut, http.MethodGet} {
		var wg sync.WaitGroup
		took := map[string][]time.Duration{}
		var mu sync.Mutex
		for _, zone := range []string{"a", "b", "c"} {
			wg.Go(func() {
				all := m.runClient(zone, op, quorum, length)
				mu.Lock()
				defer mu.Unlock()
				took[zone] = all
			})
		}
		wg.Wait()
		for _, zone := range []string{"a", "b", "c"} {
			all, limit := took[zone], m.distance.minLatency(zone)
			slices.Sort(all)
			if len(all) == 0 {
				m.t.Fatalf("no %s from zone %s succeeded", op, zone)
			}
			m.t.Logf("%s (%s) from zone %s: median %.2f times the lower bound, p90 %.2f, p99 %.2f (%d requests, lower bound %v)", op, quorum, zone,
				ratio(all, 50, limit), ratio(all, 90, limit), ratio(all, 99, limit), len(all), limit)
			if op == http.MethodPut {
				writes += len(all)
			}
		}
	}
	m.t.Logf("hints per write: %.2f", (m.totalHints()-before)/float64(writes))
}

func ratio(sorted []time.Duration, percent int, limit time.Duration) float64 {
	return float64(sorted[len(sorted)*percent/100]) / float64(limit)
}

// runClient returns the latency of each request. Any failed request fails the test.
func (m *wanBenchmark) runClient(zone, op, quorum string, length time.Duration) (took []time.Duration) {
	const interval = 50 * time.Millisecond
	rng := rand.New(rand.NewPCG(uint64(zone[0]), uint64(op[0])))
	var mu sync.Mutex
	var wg sync.WaitGroup
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for range int(length / interval) {
		<-tick.C
		key := fmt.Sprint("check", rng.IntN(200))
		wg.Go(func() {
			began := time.Now()
			var err error
			if op == http.MethodPut {
				_, err = m.nodeIn(zone).once.Put(m.t.Context(), newest, key, make([]byte, 100), client.CallOptions{W: quorum})
			} else {
				_, err = m.nodeIn(zone).once.Get(m.t.Context(), newest, key, client.CallOptions{R: quorum})
			}
			mu.Lock()
			defer mu.Unlock()
			if e, ok := errors.AsType[*client.Error](err); err != nil && (!ok || e.Status != http.StatusNotFound) {
				m.t.Errorf("%s via zone %s: %v", op, zone, err)
				return
			}
			took = append(took, time.Since(began))
		})
	}
	wg.Wait()
	return took
}

// totalHints returns the number of pending and delivered hints.
func (m *wanBenchmark) totalHints() (sum float64) {
	for _, s := range m.c.servers {
		kept, err := s.sumMetric(m.t.Context(), "dynamo_hints", "")
		assert.OK(m.t, err)
		delivered, err := s.sumMetric(m.t.Context(), "dynamo_hints_delivered_total", `outcome="done"`)
		assert.OK(m.t, err)
		sum += kept + delivered
	}
	return sum
}

// checkCrossZoneReads checks that an acknowledged write is visible to the next read in another zone.
func (m *wanBenchmark) checkCrossZoneReads(when string) {
	writes, zones := 340, []string{"a", "b", "c"}
	if when != "all healthy" {
		writes, zones = 60, []string{"a", "b"}
	}
	if m.short {
		writes = 12
	}
	var mu sync.Mutex
	missed, refused := 0, 0
	assert.OK(m.t, parallel(slices.Repeat([]int{0}, 8), func(int) error {
		for i := range writes / 8 {
			key := fmt.Sprintf("fresh-%s-%d-%d", when, i, rand.Uint64())
			from, to := zones[i%len(zones)], zones[(i+1)%len(zones)]
			if _, err := m.nodeIn(from).once.Put(m.t.Context(), plain, key, []byte("v"), client.CallOptions{}); err != nil {
				return fmt.Errorf("%s: write via zone %s: %w", when, from, err)
			}
			v, err := m.nodeIn(to).once.Get(m.t.Context(), plain, key, client.CallOptions{})
			e, known := errors.AsType[*client.Error](err)
			mu.Lock()
			switch {
			case err == nil && string(v.Bytes) == "v":
			case known && e.Status != http.StatusNotFound:
				refused++
			default:
				missed++
			}
			mu.Unlock()
		}
		return nil
	}))
	m.t.Logf("%s: %d acknowledged writes; in another zone, %d reads were stale and %d failed", when, writes/8*8, missed, refused)
	if missed+refused > 0 {
		m.t.Errorf("%s: got stale or failed reads, want none", when)
	}
}

// checkLocalReads checks that a local read sees a local write through the other node of the same
// zone.
func (m *wanBenchmark) checkLocalReads() {
	const writes = 60
	local := 0
	for i := range writes {
		key, writer := fmt.Sprint("local-", i), i%6
		w, err := m.c.servers[writer].once.PutWithResult(m.t.Context(), plain, key, []byte("v"), client.CallOptions{W: "local"})
		assert.OK(m.t, err)
		v, err := m.c.servers[writer^1].once.Get(m.t.Context(), plain, key, client.CallOptions{R: "local"})
		assert.OK(m.t, err)
		if w.Quorum == "local" && v.Quorum == "local" {
			local++
			if string(v.Bytes) != "v" {
				m.t.Errorf("a local read misses the local write of %s", key)
			}
		}
	}
	m.t.Logf("%d of %d writes and their reads had local quorums", local, writes)
	if local == 0 {
		m.t.Error("all local requests fell back to a global quorum")
	}
}

// partitionZones disconnects zones a and b from each other. Zone c still reaches both.
func (m *wanBenchmark) partitionZones() {
	for _, a := range m.c.servers[:2] {
		for _, b := range m.c.servers[2:4] {
			assert.OK(m.t, errors.Join(m.network.cut(m.t.Context(), a, b), m.network.cut(m.t.Context(), b, a)))
		}
	}
	m.checkCrossZoneReads("zones a and b are cut from each other")
	assert.OK(m.t, m.network.heal(m.t.Context()))
}

// measureTransfers wipes a node and compares its repair rate with the bandwidth of one connection.
// It then adds a node.
func (m *wanBenchmark) measureTransfers(spare *server) {
	ctx := m.t.Context()
	if m.short {
		m.keys = 200
	}
	m.write(ctx)
	m.waitConverged(ctx, time.Now(), time.Minute, "after the load")
	if !m.short {
		m.t.Logf("bandwidth of one connection between zones a and b: %.1f MB/s", m.measureBandwidth())
	}
	lost := m.c.servers[1]
	lost.Kill()
	assert.OK(m.t, os.RemoveAll(lost.DataDir))
	sent, began := m.network.sent.Load(), time.Now()
	assert.OK(m.t, m.c.start(ctx, lost))
	m.waitConverged(ctx, began, refillLimit, "after the loss of a disk")
	took := time.Since(began).Seconds()
	m.t.Logf("restored %d keys at %.0f keys/s, with %.1f MB/s between zones", m.keys/2, float64(m.keys)/2/took, float64(m.network.sent.Load()-sent)/took/1e6)

	m.c.servers = append(m.c.servers, spare)
	m.c.WriteFile()
	began = time.Now()
	assert.OK(m.t, spare.Start())
	assert.OK(m.t, spare.WaitLive(ctx))
	join := m.c.network.command(m.c.servers[0], m.c.Binary, "cluster", "join", spare.ID, "-f", m.c.File, "--yes", "--wait", "--ca", m.c.caFile, "--endpoint", m.c.servers[0].URL())
	if out, err := join.CombinedOutput(); err != nil {
		m.t.Fatalf("join: %v\n%s", err, out)
	}
	m.t.Logf("joining a cluster with %d keys took %.1f s", m.keys, time.Since(began).Seconds())
	assert.OK(m.t, spare.WaitReady(ctx))
}

// helperEnv is the environment variable that sets the role of TestBandwidthHelperProcess: "listen
// ADDRESS" or "send ADDRESS".
const helperEnv = "DYNAMO_CHAOS_PIPE"

// measureBandwidth returns the throughput of one TCP connection between two zones, in MB/s.
func (m *wanBenchmark) measureBandwidth() float64 {
	address := m.network.host(2) + ":9000"
	listen, send := m.network.command(m.c.servers[2], os.Args[0], "-test.run=^TestBandwidthHelperProcess$"), m.network.command(m.c.servers[0], os.Args[0], "-test.run=^TestBandwidthHelperProcess$", "-test.v")
	listen.Env, send.Env = append(os.Environ(), helperEnv+"=listen "+address), append(os.Environ(), helperEnv+"=send "+address)
	listener := testcluster.StartProcess(m.t, listen)
	out, err := send.CombinedOutput()
	listener.Kill()
	if err != nil {
		m.t.Fatalf("%v\n%s", err, out)
	}
	for line := range strings.Lines(string(out)) {
		if rate, ok := strings.CutPrefix(strings.TrimSpace(line), "bandwidth "); ok {
			v, err := strconv.ParseFloat(rate, 64)
			assert.OK(m.t, err)
			return v
		}
	}
	m.t.Fatalf("no rate in %s", out)
	return 0
}

// TestBandwidthHelperProcess is not a real test. measureBandwidth runs it as each end of a
// connection.
func TestBandwidthHelperProcess(t *testing.T) {
	role, address, ok := strings.Cut(os.Getenv(helperEnv), " ")
	if !ok {
		return
	}
	if role == "listen" {
		l, err := net.Listen("tcp", address)
		assert.OK(t, err)
		c, err := l.Accept()
		assert.OK(t, err)
		_, _ = io.Copy(io.Discard, c)
		return
	}
	var c net.Conn
	if err := testcluster.Poll(t.Context(), testcluster.Timeout, func(ctx context.Context) (err error) {
		c, err = (&net.Dialer{}).DialContext(ctx, "tcp", address)
		return err
	}); err != nil {
		t.Fatal(err)
	}
	const length = 5 * time.Second
	began, sent := time.Now(), 0
	for b := make([]byte, 1<<16); time.Since(began) < length; {
		n, err := c.Write(b)
		assert.OK(t, err)
		sent += n
	}
	fmt.Printf("bandwidth %.1f\n", float64(sent)/time.Since(began).Seconds()/1e6)
}
