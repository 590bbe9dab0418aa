package chaos

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/tests/ports"
	"dynamo/tests/testcluster"
)

// network connects the nodes and injects partitions. It is not safe for concurrent use.
type network interface {
	// addresses returns the HTTP, peer and gossip address of each node.
	addresses() [][3]string
	zone(i int) string
	command(s *server, name string, args ...string) *exec.Cmd
	// cut drops all traffic from one node to another. Unless oneWay is true, it also drops the
	// reverse direction.
	cut(ctx context.Context, from, to *server) error
	// reapplyCuts applies the current partitions to a node that was restarted or resumed.
	reapplyCuts(ctx context.Context, s *server) error
	heal(ctx context.Context) error
	// oneWay reports whether the network supports one-way partitions.
	oneWay() bool
	close()
}

// newNetwork returns the network selected by -chaos.network.
func newNetwork(t testing.TB, c *cluster, n int) network {
	t.Helper()
	if *networkFlag != "loopback" {
		ns, err := newNamespaces(n)
		if err == nil {
			return ns
		}
		if *networkFlag == "netns" {
			t.Fatal(err)
		}
		t.Logf("network namespaces are unavailable, falling back to loopback: %v", err)
	}
	l := &loopback{c: c, cuts: map[string][]string{}}
	for a := range slices.Chunk(ports.Free(t, 3*n), 3) {
		l.address = append(l.address, [3]string(a))
	}
	return l
}

// loopback injects partitions with PUT /v1/debug/cut.
type loopback struct {
	c       *cluster
	address [][3]string
	cuts    map[string][]string // node ID to the peers that it ignores
}

func (l *loopback) addresses() [][3]string { return l.address }
func (l *loopback) zone(i int) string      { return fmt.Sprint("z", i) }
func (l *loopback) oneWay() bool           { return false }
func (l *loopback) close()                 {}

func (l *loopback) command(_ *server, name string, args ...string) *exec.Cmd {
	return exec.Command(name, args...)
}

func (l *loopback) cut(ctx context.Context, from, to *server) error {
	l.cuts[from.ID] = append(l.cuts[from.ID], to.ID)
	return l.reapplyCuts(ctx, from)
}

func (l *loopback) reapplyCuts(ctx context.Context, s *server) error {
	if !s.Running() || s.paused {
		return nil // applied when the node restarts or resumes
	}
	return testcluster.Poll(ctx, testcluster.Timeout, func(ctx context.Context) error {
		statuses, err := s.statuses(ctx)
		if err != nil {
			return fmt.Errorf("list the members on %s: %w", s.ID, err)
		}
		// A plan cannot know when a replacement completes, and a node can be cut off only from members.
		nodes := slices.DeleteFunc(append([]string{}, l.cuts[s.ID]...), func(id string) bool { return statuses[id] == "removed" })
		body, err := json.Marshal(map[string][]string{"nodes": nodes})
		if err != nil {
			return err
		}
		_, err = s.client.Do(ctx, client.Request{Method: http.MethodPut, Path: client.Path("debug", "cut"), Body: body})
		if err != nil {
			return fmt.Errorf("cut %s off: %w", s.ID, err)
		}
		return nil
	})
}

func (l *loopback) heal(ctx context.Context) error {
	clear(l.cuts)
	for _, s := range l.c.servers {
		if err := l.reapplyCuts(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

// namespaces gives each node its own network namespace on a shared bridge. To cut a link, it maps
// the peer to an unused MAC address, which silently drops packets in one direction.
type namespaces struct {
	prefix, bridge string
	n              int
	cuts           [][2]string // namespace, address
}

const unusedMAC = "02:00:00:00:00:01"

func newNamespaces(n int) (*namespaces, error) {
	pid := os.Getpid()
	ns := &namespaces{prefix: fmt.Sprintf("dyn%d-", pid), bridge: fmt.Sprintf("dynbr%d", pid), n: n}
	if err := ns.setUp(); err != nil {
		ns.close()
		return nil, err
	}
	return ns, nil
}

func ip(args ...string) error {
	if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("ip %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}

func (ns *namespaces) host(i int) string {
	return fmt.Sprintf("10.213.%d.%d", os.Getpid()%250, i+1)
}

// hostLink returns the name of the bridge's end of a node's veth pair.
func (ns *namespaces) hostLink(i int) string { return fmt.Sprintf("dy%dx%d", os.Getpid(), i+1) }

func (ns *namespaces) name(i int) string { return fmt.Sprintf("%s%d", ns.prefix, i+1) }

func (ns *namespaces) setUp() error {
	steps := [][]string{
		{"link", "add", ns.bridge, "type", "bridge"},
		{"addr", "add", ns.host(253) + "/24", "dev", ns.bridge},
		{"link", "set", ns.bridge, "up"},
	}
	for i := range ns.n {
		hostLink, nodeLink := ns.hostLink(i), "eth0"
		name := ns.name(i)
		steps = append(
			steps, []string{"netns", "add", name},
			[]string{"link", "add", hostLink, "type", "veth", "peer", "name", nodeLink, "netns", name},
			[]string{"link", "set", hostLink, "master", ns.bridge, "up"},
			[]string{"-n", name, "addr", "add", ns.host(i) + "/24", "dev", nodeLink},
			[]string{"-n", name, "link", "set", nodeLink, "up"},
			[]string{"-n", name, "link", "set", "lo", "up"},
		)
	}
	for _, s := range steps {
		if err := ip(s...); err != nil {
			return err
		}
	}
	return nil
}

func (ns *namespaces) addresses() [][3]string {
	var out [][3]string
	for i := range ns.n {
		out = append(out, [3]string{ns.host(i) + ":7101", ns.host(i) + ":7201", ns.host(i) + ":7301"})
	}
	return out
}

func (ns *namespaces) zone(i int) string { return fmt.Sprint("z", i) }

func (ns *namespaces) index(s *server) int {
	return slices.IndexFunc(ns.addresses(), func(a [3]string) bool { return a[0] == s.HTTP })
}

func (ns *namespaces) command(s *server, name string, args ...string) *exec.Cmd {
	return exec.Command("ip", append([]string{"netns", "exec", ns.name(ns.index(s)), name}, args...)...)
}

func (ns *namespaces) cut(_ context.Context, from, to *server) error {
	c := [2]string{ns.name(ns.index(from)), ns.host(ns.index(to))}
	if slices.Contains(ns.cuts, c) {
		return nil
	}
	ns.cuts = append(ns.cuts, c)
	return ip("-n", c[0], "neigh", "replace", c[1], "lladdr", unusedMAC, "dev", "eth0", "nud", "permanent")
}

func (ns *namespaces) reapplyCuts(context.Context, *server) error { return nil }

func (ns *namespaces) heal(context.Context) error {
	for _, c := range ns.cuts {
		if err := ip("-n", c[0], "neigh", "del", c[1], "dev", "eth0"); err != nil {
			return err
		}
	}
	ns.cuts = nil
	return nil
}

func (ns *namespaces) oneWay() bool { return true }

func (ns *namespaces) close() {
	for i := range ns.n {
		_ = ip("link", "del", ns.hostLink(i)) // deleting the namespace removes the link only asynchronously
		_ = ip("netns", "del", ns.name(i))
	}
	_ = ip("link", "del", ns.bridge)
}
