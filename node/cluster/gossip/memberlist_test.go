package gossip

import (
	"fmt"
	"log/slog"
	"maps"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/logrepeat"
	"dynamo/node/cluster"
	"dynamo/tests/ports"
)

// gossiper is a Memberlist that records its events.
type gossiper struct {
	*Memberlist
	logs logs
	mu   struct {
		sync.Mutex
		up      map[string]bool
		digests map[string][32]byte
	}
}

func (g *gossiper) isUp(id string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.up[id]
}

func (g *gossiper) digestOf(id string) [32]byte {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.digests[id]
}

func (g *gossiper) set(id string, up bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.up[id] = up
}

// network maps node IDs to loopback gossip addresses.
type network map[string]string

// newNetwork reserves an address for each of n1, n2, ...
func newNetwork(t *testing.T, n int) network {
	t.Helper()
	net := make(network)
	for i, a := range ports.Free(t, n) {
		net[fmt.Sprintf("n%d", i+1)] = a
	}
	return net
}

// start starts the gossip of a node; change may alter its options, and tune its timing.
func (n network) start(t *testing.T, id string, change func(*cluster.GossipOptions), tune ...func(*Memberlist)) *gossiper {
	t.Helper()
	g := &gossiper{}
	g.mu.up, g.mu.digests = make(map[string]bool), make(map[string][32]byte)
	o := cluster.GossipOptions{
		Self: id, Bind: n[id], Cluster: "demo", Partitions: 16, Secret: "secret",
		Seeds: func() map[string]string {
			out := make(map[string]string)
			maps.Copy(out, n)
			return out
		},
		Logger: slog.New(logrepeat.NewHandler(slog.NewTextHandler(&g.logs, nil))), Now: time.Now,
	}
	if change != nil {
		change(&o)
	}
	g.Memberlist = NewMemberlist(o)
	for _, f := range tune {
		f(g.Memberlist)
	}
	g.SetDigest([32]byte{1})
	err := g.Start(cluster.Events{
		Up: func(id string) { g.set(id, true) }, Down: func(id string) { g.set(id, false) },
		Digest: func(id string, d [32]byte) {
			g.mu.Lock()
			defer g.mu.Unlock()
			g.mu.digests[id] = d
		},
	})
	assert.OK(t, err)
	t.Cleanup(func() { _ = g.Close() })
	return g
}

// crash stops a node without a leave message.
func (g *gossiper) crash() {
	g.stop()
	g.wg.Wait()
	g.closeGate()
	g.running.Store(false)
	_ = g.list.Shutdown()
}

func TestMemberlistSeesCrashAndReturn(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: waits for failure detection")
	}
	t.Parallel()
	n := newNetwork(t, 3)
	a, b, c := n.start(t, "n1", nil), n.start(t, "n2", nil), n.start(t, "n3", nil)
	eventually(t, "all nodes are up", func() bool {
		return a.isUp("n2") && a.isUp("n3") && b.isUp("n1") && b.isUp("n3") && c.isUp("n1") && c.isUp("n2")
	})
	a.SetDigest([32]byte{42})
	eventually(t, "the digest propagates", func() bool { return b.digestOf("n1")[0] == 42 && c.digestOf("n1")[0] == 42 })
	start := time.Now()
	c.crash()
	eventually(t, "the crash is seen", func() bool { return !a.isUp("n3") && !b.isUp("n3") })
	t.Logf("crash seen after %v", time.Since(start))
	start = time.Now()
	c = n.start(t, "n3", nil)
	eventually(t, "the return is seen", func() bool {
		return a.isUp("n3") && b.isUp("n3") && c.isUp("n1") && c.isUp("n2")
	})
	t.Logf("return seen after %v", time.Since(start))
	if b.isUp("n2") || a.isUp("n1") {
		t.Error("a node reports itself")
	}
}

// A node announces its shutdown, so peers notice it without failure detection.
func TestMemberlistAnnouncesLeave(t *testing.T) {
	t.Parallel()
	n := newNetwork(t, 2)
	noProbes := func(m *Memberlist) { m.probeInterval, m.leaveTimeout = 0, time.Minute }
	a, b := n.start(t, "n1", nil, noProbes), n.start(t, "n2", nil, noProbes)
	eventually(t, "both are up", func() bool { return a.isUp("n2") && b.isUp("n1") })
	assert.OK(t, b.Close())
	eventually(t, "n2 is down", func() bool { return !a.isUp("n2") })
}

func TestMemberlistBlock(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: waits for failure detection")
	}
	t.Parallel()
	n := newNetwork(t, 3)
	a, b, c := n.start(t, "n1", nil), n.start(t, "n2", nil), n.start(t, "n3", nil)
	all := func() bool {
		return a.isUp("n2") && a.isUp("n3") && b.isUp("n1") && b.isUp("n3") && c.isUp("n1") && c.isUp("n2")
	}
	eventually(t, "all nodes are up", all)
	start := time.Now()
	a.Block([]string{"n2", "n3"})
	eventually(t, "n1 is cut off", func() bool {
		return !a.isUp("n2") && !a.isUp("n3") && !b.isUp("n1") && !c.isUp("n1")
	})
	t.Logf("partition detected after %v", time.Since(start))
	eventually(t, "n2 and n3 still reach each other", func() bool { return b.isUp("n3") && c.isUp("n2") })
	start = time.Now()
	a.Block(nil)
	eventually(t, "all nodes are up again", all)
	t.Logf("heal seen after %v", time.Since(start))
}

// A node with the wrong cluster or secret is rejected, and the reason is logged once.
func TestMemberlistRejectsForeignNodes(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(*cluster.GossipOptions)
		// want has the substrings of the expected log line.
		want []string
	}{
		"another cluster": {func(o *cluster.GossipOptions) { o.Cluster = "shop" }, []string{"refused gossip from another cluster", "cluster=shop"}},
		"another Q":       {func(o *cluster.GossipOptions) { o.Partitions = 64 }, []string{"node from another cluster rejected", "it has 64 partitions, this one 16"}},
		"another secret":  {func(o *cluster.GossipOptions) { o.Secret = "guess" }, []string{"gossip packet that cannot be decrypted"}},
		"no secret":       {func(o *cluster.GossipOptions) { o.Secret = "" }, []string{"gossip packet that cannot be decrypted"}},
		"not a node":      {nil, []string{"connection to the gossip port: it is not from a node"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNetwork(t, 2)
			a := n.start(t, "n1", nil)
			if c.change == nil {
				conn, err := net.Dial("tcp", n["n1"])
				assert.OK(t, err)
				if _, err := conn.Write([]byte("GET / HTTP/1.1\r\n\r\n")); err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
			} else {
				b := n.start(t, "n2", c.change)
				defer func() {
					if a.isUp("n2") || b.isUp("n1") {
						t.Error("foreign node was accepted")
					}
					if strings.Contains(name, "secret") {
						eventually(t, "the foreign node logs the error too", func() bool { return b.logs.count("level=ERROR", "secret") > 0 })
					}
				}()
			}
			eventually(t, "the rejection is logged", func() bool { return a.logs.count(c.want...) > 0 })
			if got := a.logs.count(c.want...); got != 1 {
				t.Errorf("%d lines:\n%s", got, &a.logs)
			}
		})
	}
}

// Any number of foreign packets produce one log line and have no other effect.
func TestMemberlistRefusesPackets(t *testing.T) {
	t.Parallel()
	const secret, cluster = "gossip packet that cannot be decrypted", "refused gossip from another cluster"
	for name, c := range map[string]struct{ label, line, next, lineOfNext string }{
		"secret":  {clusterLabel("demo"), secret, clusterLabel("shop"), cluster},
		"cluster": {clusterLabel("shop"), cluster, clusterLabel("demo"), secret},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNetwork(t, 1)
			a := n.start(t, "n1", nil)
			u, err := net.Dial("udp", n["n1"])
			assert.OK(t, err)
			defer u.Close()
			send := func(label string) {
				t.Helper()
				packet := append([]byte{244, byte(len(label))}, label...)
				if _, err := u.Write(append(packet, make([]byte, 64)...)); err != nil {
					t.Fatal(err)
				}
			}
			for range 20 {
				send(c.label)
			}
			send(c.next) // packets arrive in order, so this one is logged last
			eventually(t, "the rejection is logged", func() bool { return a.logs.count(c.lineOfNext, u.LocalAddr().String()) > 0 })
			if got := a.logs.count(c.line, u.LocalAddr().String()); got != 1 {
				t.Errorf("%d lines:\n%s", got, &a.logs)
			}
		})
	}
}

func TestMemberlistPortInUse(t *testing.T) {
	t.Parallel()
	n := newNetwork(t, 1)
	n.start(t, "n1", nil)
	m := NewMemberlist(cluster.GossipOptions{
		Self: "n2", Bind: n["n1"], Cluster: "demo", Partitions: 16, Seeds: func() map[string]string { return nil },
		Logger: slog.New(slog.DiscardHandler), Now: time.Now,
	})
	if err := m.Start(cluster.Events{}); err == nil {
		t.Error("Start succeeded on a port that is in use")
	}
	if err := m.Close(); err != nil {
		t.Error(err)
	}
}

func TestLibraryLog(t *testing.T) {
	t.Parallel()
	var l logs
	lib := newLibraryLog(slog.New(logrepeat.NewHandler(l.logger().Handler())))
	for i := range 3 {
		lib.Printf("[ERR] memberlist: Failed to send gossip to 10.0.0.%d:7301: no route", i)
		lib.Printf("[DEBUG] memberlist: Stream connection from=10.0.0.1:%d", i)
		lib.Printf("[ERR] memberlist: discarding packet with unacceptable label \"dynamo/1/shop\": from=10.0.0.1:%d", 7000+i)
	}
	if l.count("level=WARN", "Failed to send gossip") != 1 || l.count("Stream") != 0 || l.count("cluster=shop", "remote=10.0.0.1:7000") != 1 {
		t.Error(&l)
	}
	lib.Printf("[ERR] memberlist: discarding packet with unacceptable label \"dynamo/1/shop\": from=10.0.0.2:1")
	lib.Printf("[ERR] memberlist: discarding packet with unacceptable label \"other\": from=10.0.0.1:9")
	if l.count("cluster=shop") != 2 || l.count("cluster=unknown") != 1 {
		t.Error(&l)
	}
}
