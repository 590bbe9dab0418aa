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
	"dynamo/tests/testcluster"
)

// distances are the round trips between three data centres, in ms: from the first to the second, and from either to the third.
type distances struct{ near, third int }

func (d distances) String() string { return fmt.Sprintf("%d and %d ms", d.near, d.third) }

// way is half of a round trip.
func (d distances) way(from, to string) time.Duration {
	trip := d.third
	if from != "c" && to != "c" {
		trip = d.near
	}
	return time.Duration(trip) * time.Millisecond / 2
}

// limit is the least that a quorum of two zones takes from a zone: one round trip to the nearest other one.
func (d distances) limit(zone string) time.Duration {
	if zone == "c" {
		return time.Duration(d.third) * time.Millisecond
	}
	return time.Duration(d.near) * time.Millisecond
}

// satellite is further away than nodes wait for one that they have never heard.
var satellite = distances{600, 600}

// TestDistances measures a cluster in three data centres, with -chaos.distances. Otherwise it is short, and asks only that everything
// works.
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
			// Two nodes in each zone, and one more in the first that is no member yet.
			network, err := newFar([]string{"a", "a", "b", "b", "c", "c", "a"}, d.way)
			if err != nil {
				t.Skipf("SKIPPED: no network of data centres here: %v", err)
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
			m := &meter{scenario{t: t, c: c, keys: 50_000}, network, d, short}
			m.must(testcluster.Poll(t.Context(), testcluster.Timeout, m.sure))
			m.requests("quorum")
			m.requests("local")
			m.localReads()
			m.fresh("all healthy")
			if d != satellite {
				m.apart()
			}
			if d == all[0] {
				m.transfers(spare)
			}
		})
	}
}

// meter measures one cluster.
type meter struct {
	scenario
	network  *far
	distance distances
	short    bool
}

// at returns a node of a zone.
func (m *meter) at(zone string) *server { return m.c.servers[2*strings.Index("abc", zone)] }

// sure says whether every node has found out that its new disk lacks nothing: until then its answers to reads do not count.
func (m *meter) sure(ctx context.Context) error {
	return parallel([]int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}, func(i int) error { // keys of all nodes
		_, err := m.at("a").client.Get(ctx, newest, fmt.Sprint("sure", i), client.CallOptions{R: "all"})
		if e, ok := errors.AsType[*client.Error](err); ok && e.Status == http.StatusNotFound {
			return nil
		}
		return err
	})
}

// requests has one client in each zone send 20 requests a second to a node there, and compares what they take with the limit.
func (m *meter) requests(quorum string) {
	length := 8 * time.Second
	if m.short {
		length = time.Second
	}
	before := m.hints()
	writes := 0
	for _, op := range []string{http.MethodPut, http.MethodGet} {
		var wg sync.WaitGroup
		took := map[string][]time.Duration{}
		var mu sync.Mutex
		for _, zone := range []string{"a", "b", "c"} {
			wg.Go(func() {
				all := m.client(zone, op, quorum, length)
				mu.Lock()
				defer mu.Unlock()
				took[zone] = all
			})
		}
		wg.Wait()
		for _, zone := range []string{"a", "b", "c"} {
			all, limit := took[zone], m.distance.limit(zone)
			slices.Sort(all)
			if len(all) == 0 {
				m.t.Fatalf("no %s from zone %s was answered", op, zone)
			}
			m.t.Logf("%s (%s) from zone %s: median %.2f of the limit, 90th percentile %.2f, 99th %.2f (%d requests, limit %v)", op, quorum, zone,
				ratio(all, 50, limit), ratio(all, 90, limit), ratio(all, 99, limit), len(all), limit)
			if op == http.MethodPut {
				writes += len(all)
			}
		}
	}
	m.t.Logf("hints a write: %.2f", (m.hints()-before)/float64(writes))
}

func ratio(sorted []time.Duration, percent int, limit time.Duration) float64 {
	return float64(sorted[len(sorted)*percent/100]) / float64(limit)
}

// client returns how long each request took. None may fail.
func (m *meter) client(zone, op, quorum string, length time.Duration) (took []time.Duration) {
	const each = 50 * time.Millisecond
	rng := rand.New(rand.NewPCG(uint64(zone[0]), uint64(op[0])))
	var mu sync.Mutex
	var wg sync.WaitGroup
	tick := time.NewTicker(each)
	defer tick.Stop()
	for range int(length / each) {
		<-tick.C
		key := fmt.Sprint("check", rng.IntN(200))
		wg.Go(func() {
			began := time.Now()
			var err error
			if op == http.MethodPut {
				_, err = m.at(zone).client.Put(m.t.Context(), newest, key, make([]byte, 100), client.CallOptions{W: quorum})
			} else {
				_, err = m.at(zone).client.Get(m.t.Context(), newest, key, client.CallOptions{R: quorum})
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

// hints counts those that were ever taken.
func (m *meter) hints() (sum float64) {
	for _, s := range m.c.servers {
		kept, err := s.metrics(m.t.Context(), "dynamo_hints", "")
		m.must(err)
		delivered, err := s.metrics(m.t.Context(), "dynamo_hints_delivered_total", `outcome="done"`)
		m.must(err)
		sum += kept + delivered
	}
	return sum
}

// fresh counts acknowledged writes that the next read in another zone misses.
func (m *meter) fresh(when string) {
	writes, zones := 340, []string{"a", "b", "c"}
	if when != "all healthy" {
		writes, zones = 60, []string{"a", "b"}
	}
	if m.short {
		writes = 12
	}
	var mu sync.Mutex
	missed, refused := 0, 0
	m.must(parallel(slices.Repeat([]int{0}, 8), func(int) error {
		for i := range writes / 8 {
			key := fmt.Sprintf("fresh-%s-%d-%d", when, i, rand.Uint64())
			from, to := zones[i%len(zones)], zones[(i+1)%len(zones)]
			if _, err := m.at(from).client.Put(m.t.Context(), plain, key, []byte("v"), client.CallOptions{}); err != nil {
				return fmt.Errorf("%s: write via zone %s: %w", when, from, err)
			}
			v, err := m.at(to).client.Get(m.t.Context(), plain, key, client.CallOptions{})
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
	m.t.Logf("%s: of %d acknowledged writes the next read elsewhere misses %d, and %d reads fail", when, writes/8*8, missed, refused)
	if missed+refused > 0 {
		m.t.Errorf("%s: reads miss writes", when)
	}
}

// localReads checks that a local read sees a local write through the other node of the same zone.
func (m *meter) localReads() {
	const writes = 60
	local := 0
	for i := range writes {
		key, writer := fmt.Sprint("local-", i), i%6
		w, err := m.c.servers[writer].client.PutWithResult(m.t.Context(), plain, key, []byte("v"), client.CallOptions{W: "local"})
		m.must(err)
		v, err := m.c.servers[writer^1].client.Get(m.t.Context(), plain, key, client.CallOptions{R: "local"})
		m.must(err)
		if w.Quorum == "local" && v.Quorum == "local" {
			if local++; string(v.Bytes) != "v" {
				m.t.Errorf("a local read misses the local write of %s", key)
			}
		}
	}
	m.t.Logf("%d of %d writes and their reads had local quorums", local, writes)
	if local == 0 {
		m.t.Error("all local requests fell back to a global quorum")
	}
}

// apart cuts zones a and b from each other. The third one sees both.
func (m *meter) apart() {
	for _, a := range m.c.servers[:2] {
		for _, b := range m.c.servers[2:4] {
			m.must(errors.Join(m.network.cut(m.t.Context(), a, b), m.network.cut(m.t.Context(), b, a)))
		}
	}
	m.fresh("zones a and b are cut from each other")
	m.must(m.network.heal(m.t.Context()))
}

// transfers loses a disk, and compares its repair with what a connection carries. Then it adds a node.
func (m *meter) transfers(spare *server) {
	ctx := m.t.Context()
	if m.short {
		m.keys = 200
	}
	m.write(ctx)
	m.equal(ctx, time.Now(), time.Minute, "after the load")
	if !m.short {
		m.t.Logf("one connection between the first two zones carries %.1f MB a second", m.carries())
	}
	lost := m.c.servers[1]
	lost.Kill()
	m.must(os.RemoveAll(lost.DataDir))
	sent, began := m.network.sent.Load(), time.Now()
	m.must(m.c.start(ctx, lost))
	m.equal(ctx, began, filledWithin, "after the loss of a disk")
	took := time.Since(began).Seconds()
	m.t.Logf("its %d keys came at %.0f a second, %.1f MB a second between the zones", m.keys/2, float64(m.keys)/2/took, float64(m.network.sent.Load()-sent)/took/1e6)

	m.c.servers = append(m.c.servers, spare)
	m.c.WriteFile()
	began = time.Now()
	m.must(spare.Start())
	m.must(spare.WaitLive(ctx))
	join := m.c.network.command(m.c.servers[0], m.c.Binary, "cluster", "join", spare.ID, "-f", m.c.File, "--yes", "--wait", "--ca", m.c.caFile, "--endpoint", m.c.servers[0].URL())
	if out, err := join.CombinedOutput(); err != nil {
		m.t.Fatalf("join: %v\n%s", err, out)
	}
	m.t.Logf("a node joined %d keys after %.1f s", m.keys, time.Since(began).Seconds())
	m.must(spare.WaitReady(ctx))
}

// pipe names, in the environment, the end of a connection that this test's binary plays on a host: the address to listen at or to
// send to.
const pipe = "DYNAMO_CHAOS_PIPE"

// carries returns what one TCP connection between two zones carries, in MB a second.
func (m *meter) carries() float64 {
	address := m.network.host(2) + ":9000"
	listen, send := m.network.command(m.c.servers[2], os.Args[0], "-test.run=^TestPipe$"), m.network.command(m.c.servers[0], os.Args[0], "-test.run=^TestPipe$", "-test.v")
	listen.Env, send.Env = append(os.Environ(), pipe+"=listen "+address), append(os.Environ(), pipe+"=send "+address)
	m.must(listen.Start())
	out, err := send.CombinedOutput()
	_ = listen.Process.Kill()
	_ = listen.Wait()
	if err != nil {
		m.t.Fatalf("%v\n%s", err, out)
	}
	for line := range strings.Lines(string(out)) {
		if rate, ok := strings.CutPrefix(strings.TrimSpace(line), "carries "); ok {
			v, err := strconv.ParseFloat(rate, 64)
			m.must(err)
			return v
		}
	}
	m.t.Fatalf("no rate in %s", out)
	return 0
}

// TestPipe is one end of the connection that carries measures.
func TestPipe(t *testing.T) {
	role, address, ok := strings.Cut(os.Getenv(pipe), " ")
	if !ok {
		return
	}
	if role == "listen" {
		l, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		c, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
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
		if err != nil {
			t.Fatal(err)
		}
		sent += n
	}
	fmt.Printf("carries %.1f\n", float64(sent)/time.Since(began).Seconds()/1e6)
}
