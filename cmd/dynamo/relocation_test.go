package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// changeAddresses assigns new addresses to all nodes.
func (p *processes) changeAddresses() {
	p.t.Helper()
	for i, moved := range testcluster.Nodes(p.t, len(p.Nodes)) {
		n := p.Nodes[i]
		n.HTTP, n.Peer, n.Gossip = moved.HTTP, moved.Peer, moved.Gossip
	}
	p.WriteFile()
}

// If all addresses change while the nodes are down, they find each other through the cluster file.
func TestAllAddressesChange(t *testing.T) {
	t.Parallel()
	p := newProcesses(t, 3)
	p.Start()
	p.WaitReady()
	p.Put("n1", "default", "k", "v", client.CallOptions{W: "all"})
	for range 2 { // the second round starts with the stored addresses of the first
		for _, id := range p.IDs() {
			p.Stop(id)
		}
		p.changeAddresses()
		p.Start()
		p.WaitReady()
		for _, id := range p.IDs() {
			testcluster.Eventually(t, id+" reaches all", func() error {
				_, err := p.Client(id).Get(t.Context(), "default", "k", client.CallOptions{R: "all"})
				return err
			})
		}
	}
}

// A staging cluster runs from copies of all disks, with only the addresses changed. It must stay
// isolated from the original.
func TestClusterCopyStaysIsolated(t *testing.T) {
	t.Parallel()
	original, staging := newProcesses(t, 3), newProcesses(t, 3)
	original.Start()
	original.WaitReady()
	original.Put("n1", "default", "price", "12", client.CallOptions{W: "all"})
	for _, id := range original.IDs() {
		original.Stop(id)
		assert.OK(t, os.CopyFS(staging.Node(id).DataDir, os.DirFS(original.Node(id).DataDir)))
		original.Start(id)
		original.WaitReady(id)
	}
	staging.Start()
	staging.WaitReady()
	for _, id := range staging.IDs() { // a node that had to wait for the others recovers, and r=all needs it
		staging.run(id, "health", "--synced", "--retry-for", "1m")
	}
	staging.Put("n2", "default", "price", "0", client.CallOptions{W: "all"})
	for _, id := range original.IDs() {
		if v := original.Get(id, "default", "price", client.CallOptions{R: "all"}); string(v.Bytes) != "12" {
			t.Errorf("%s of the original has %q", id, v.Bytes)
		}
		if v := staging.Get(id, "default", "price", client.CallOptions{R: "all"}); string(v.Bytes) != "0" {
			t.Errorf("%s of the copy has %q", id, v.Bytes)
		}
	}
}

// A renamed node keeps its disk, and a new node starts from a copy of another node's directory. Both
// disks carry the identity of a different node.
func TestJoinWithAnotherNodesDisk(t *testing.T) {
	t.Parallel()
	p := newProcesses(t, 5)
	p.WriteFile("n1", "n2", "n3")
	p.Start("n1", "n2", "n3")
	p.WaitReady("n1", "n2", "n3")
	keys := p.startWriter("n2", "k")()
	p.WriteFile()
	p.Stop("n3")
	assert.OK(t, os.Rename(p.Node("n3").DataDir, p.Node("n4").DataDir))
	startUnjoined := func(id string) {
		p.Start(id)
		testcluster.Eventually(t, id+" reports that it must be joined", func() error {
			if _, body := p.httpGet(id, "/readyz"); !strings.Contains(body, "dynamo cluster join") {
				return errors.New(body)
			}
			return nil
		})
	}
	startUnjoined("n4")
	p.run("n1", "cluster", "replace", "n3", "n4", "-f", p.File, "--yes", "--wait")
	p.WaitReady("n4")

	p.Stop("n1")
	assert.OK(t, os.CopyFS(p.Node("n5").DataDir, os.DirFS(p.Node("n1").DataDir)))
	p.Start("n1")
	p.WaitReady("n1")
	startUnjoined("n5")
	p.run("n1", "cluster", "join", "n5", "-f", p.File, "--yes", "--wait")
	for _, id := range []string{"n1", "n2", "n4", "n5"} {
		p.WaitReady(id)
		p.checkKeys(id, keys)
	}
	p.run("n1", "keyspace", "create", "single", "--n", "1")
	if out := p.run("n2", "cluster", "status"); !strings.Contains(out, "warning: keyspace single has one copy") {
		t.Errorf("unexpected command output:\n%s", out)
	}
}

func TestForeignDiskIsSetAside(t *testing.T) {
	t.Parallel()
	p := newProcesses(t, 3)
	p.Start()
	p.WaitReady()
	p.Put("n1", "default", "k", "v", client.CallOptions{W: "all"})
	p.Stop("n3")
	dir := p.Node("n3").DataDir
	assert.OK(t, os.Remove(filepath.Join(dir, "identity")))
	p.Start("n3")
	testcluster.Eventually(t, "n3 and n1 report the disk", func() error {
		_, body := p.httpGet("n3", "/readyz")
		if both := body + p.run("n1", "cluster", "status"); strings.Count(both, "--discard-data") != 2 {
			return errors.New(both)
		}
		return nil
	})
	if status, body := p.httpGet("n3", "/v1/keyspaces/unknown"); status != 503 {
		t.Errorf("a quarantined node answers %d %s", status, body)
	}
	p.run("n1", "cluster", "join", "n3", "-f", p.File, "--yes", "--discard-data")
	p.WaitReady("n3")
	if v := p.Get("n3", "default", "k", client.CallOptions{}); string(v.Bytes) != "v" {
		t.Errorf("got %q", v.Bytes)
	}
	if aside, err := filepath.Glob(filepath.Join(dir, "db.refused-*")); len(aside) != 1 {
		t.Errorf("databases set aside: %v, %v", aside, err)
	}
}

func TestNodeExitsWithoutItsDirectory(t *testing.T) {
	t.Parallel()
	p := newProcesses(t, 1)
	p.Start()
	p.WaitReady()
	n := p.Node("n1")
	assert.OK(t, os.Rename(n.DataDir, n.DataDir+".moved"))
	if err := n.Wait(); err == nil || !strings.Contains(n.Output(), "was removed or replaced") {
		t.Errorf("exit: %v\n%s", err, n.Output())
	}
}
