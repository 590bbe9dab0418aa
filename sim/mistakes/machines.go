package mistakes

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/assembly"
	"dynamo/node/config"
	"dynamo/sim"
)

// machine is a host that can run one node.
type machine struct {
	name, node string
	// file lists the machines in its cluster file.
	file []string
	// disk is nil while the machine is not in use.
	disk *disk
	// shelved is the disk that was last taken out.
	shelved *image
	fatal   atomic.Pointer[error]
}

// disk is the checker's own knowledge of a data directory.
type disk struct {
	cluster clusterTag
	// collected lists the deleted writes whose tombstones were collected while this disk was in
	// use.
	collected []*write
}

// image is a data directory that is not in a machine.
type image struct {
	disk
	files *sim.Disk
	taken time.Time
}

func (m *machine) isCopy() bool { return m.name != m.node }

func copyName(node string) string { return "x" + node[1:] }

func (m *machine) config() config.Node {
	return config.Node{ID: m.node, Zone: m.node, Weight: 1, HTTP: m.name + ":1", Peer: m.name + ":2", Gossip: m.name + ":3", Data: dataDir}
}

func (r *run) createMachines() {
	r.template = sim.Config(r.plan.Nodes, config.MinPartitions)
	for _, ks := range []string{notes, orders} {
		r.template.Keyspaces = append(r.template.Keyspaces, config.Keyspace{
			Name: ks, N: 3, R: 2, W: 2, Conflict: config.PolicySiblings, Durability: config.DurabilitySync, MaxValueBytes: 1 << 10,
		})
	}
	l := &r.template.Limits
	l.RequestTimeout, l.MaxTimeout, l.ContextLifetime, l.SettleAfter = 2*time.Second, 4*time.Second, 4*time.Second, settleAfter
	for i, id := range names(r.plan.Nodes + spares) {
		r.machines = append(r.machines, &machine{name: id, node: id, file: names(max(r.plan.Nodes, i+1))})
	}
	for _, id := range names(r.plan.Nodes) {
		r.machines = append(r.machines, &machine{name: copyName(id), node: id})
	}
	r.template.Nodes = nil
	for _, m := range r.machines {
		r.template.Nodes = append(r.template.Nodes, config.Node{ID: m.name})
	}
	r.c = sim.New(sim.Options{
		Config: r.template, Seed: r.plan.Seed, Logger: r.opts.Logger, Now: r.opts.Now, Configure: r.configure,
		Fatal: func(name string, err error) { r.machine(name).fatal.Store(&err) },
	})
}

func (r *run) configure(name string) (string, *config.Cluster) {
	m, file := r.machine(name), *r.template
	file.Nodes = nil
	for _, listed := range m.file {
		file.Nodes = append(file.Nodes, r.machine(listed).config())
	}
	return m.node, &file
}

func (r *run) machine(name string) *machine {
	return r.machines[slices.IndexFunc(r.machines, func(m *machine) bool { return m.name == name })]
}

func (r *run) filter(keep func(*machine) bool) []*machine {
	return slicesx.Filter(r.machines, keep)
}

func (r *run) running() []*machine {
	return r.filter(func(m *machine) bool { return r.c.Node(m.name) != nil })
}

// inUse returns the machines that have a disk, apart from those of staging.
func (r *run) inUse() []*machine {
	return r.filter(func(m *machine) bool { return m.disk != nil && m.disk.cluster != stagingCluster })
}

// ready returns the machines that take commands.
func (r *run) ready() []*machine {
	return slices.DeleteFunc(r.inUse(), func(m *machine) bool { return r.status(m) != "" })
}

// status is the detail of /readyz, or "" for a node that is ready.
func (r *run) status(m *machine) string {
	n := r.c.Node(m.name)
	if n == nil {
		return "down"
	}
	if err := n.Readiness(); err != nil {
		return err.Error()
	}
	return ""
}

func (r *run) start(m *machine) {
	if r.c.Node(m.name) != nil {
		return
	}
	if m.disk == nil {
		m.disk = &disk{}
	}
	before := r.copyDisk(m)
	if err := r.c.Boot(r.ctx, m.name); err != nil {
		panic(fmt.Sprintf("seed %d: %v", r.plan.Seed, err)) // no mistake may keep a node from starting
	}
	if countSetAside(r.c.Snapshot(m.name)) > countSetAside(before.files) {
		r.logf("%s has set its database aside", m.name)
		r.excuse(m, before)
		m.disk = &disk{}
	}
}

func countSetAside(d *sim.Disk) int {
	entries, _ := d.List(dataDir) // an empty disk has no directory
	return len(slices.DeleteFunc(entries, func(name string) bool { return !strings.HasPrefix(name, "db.refused-") }))
}

func (r *run) stop(m *machine) {
	r.check(r.c.Stop(r.ctx, m.name))
	if err := m.fatal.Swap(nil); err != nil && !errors.Is(*err, assembly.ErrRestart) {
		r.violatef("%s exited: %v", m.name, *err)
	}
}

func (r *run) copyDisk(m *machine) *image {
	return &image{disk: disk{cluster: m.disk.cluster}, files: r.c.Snapshot(m.name), taken: r.opts.Now()}
}

// takeOut stops a machine and removes its disk.
func (r *run) takeOut(m *machine) {
	r.stop(m)
	if m.disk != nil {
		m.shelved = r.copyDisk(m)
		r.excuse(m, m.shelved)
		r.c.Wipe(m.name)
		m.disk = nil
	}
}

// mount stops a machine and replaces its disk by a copy of an image, if there is one.
func (r *run) mount(m *machine, i *image) {
	if i != nil {
		r.takeOut(m)
		r.c.Restore(m.name, sim.CopyDisk(i.files))
		m.disk = &disk{cluster: i.cluster}
	}
}

// swap stops two machines and exchanges their disks.
func (r *run) swap(a, b *machine) {
	r.stop(a)
	r.stop(b)
	files := r.c.Snapshot(a.name)
	r.c.Restore(a.name, r.c.Snapshot(b.name))
	r.c.Restore(b.name, files)
	a.disk, b.disk = b.disk, a.disk
}

// declareRestore removes the identity file of a stopped machine, which is how an operator marks a
// data directory as restored from a copy.
func (r *run) declareRestore(m *machine) {
	files := r.c.Snapshot(m.name)
	r.check(files.Remove(dataDir + "/identity"))
	r.c.Restore(m.name, files)
}
