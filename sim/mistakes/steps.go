package mistakes

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

func (r *run) step(s Step) {
	var machines []*machine
	for _, name := range s.Machines {
		machines = append(machines, r.machine(name))
	}
	switch s.Kind {
	case Snapshot, ColdSnapshot:
		r.snapshot(s.Kind == ColdSnapshot)
	case Collect:
		r.collect()
	case Partition:
		for _, m := range r.filter(func(m *machine) bool { return !slices.Contains(machines, m) }) {
			r.c.Cut(s.Machines, []string{m.name})
		}
	case Heal:
		r.c.Heal()
	case Crash:
		for _, m := range machines {
			r.check(r.c.Crash(r.ctx, m.name, 0))
		}
	case ReplaceDisk:
		for _, m := range machines {
			r.replaceDisk(m)
		}
	case Found:
		r.check(r.c.FoundWithoutOthers(r.ctx, s.Machines...))
	case Pin:
		r.template.ID = r.c.Node(machines[0].name).Cluster().Info().ID
	case Expect:
		for _, m := range machines {
			if got := r.status(m); !strings.Contains(got, s.Text) || (s.Text == "" && got != "") {
				r.violatef("%s reports %q, want %q", m.name, got, s.Text)
			}
		}
	case Join, Replace, Leave, Remove, Cancel, Drop, Purge, Undelete:
		if ready := r.ready(); len(ready) > 0 {
			via := pick(r.rand, ready...)
			r.logf("via %s: %v", via.name, r.command(via, s.Kind, machines))
		}
	default:
		for _, m := range r.changeMachines(s, machines) {
			r.start(m)
			r.load(s.Gap)
		}
	}
}

// replaceDisk follows the manual: it erases the disk of m only if the cluster can do without it.
func (r *run) replaceDisk(m *machine) {
	const retryFor = 15 * time.Second
	if err := r.c.CanStop(r.ctx, m.name, schema.StopQuery{Node: m.node, Wipe: true}, retryFor); err != nil {
		r.logf("%s keeps its disk: %v", m.name, err)
		return
	}
	r.stop(m)
	r.c.Wipe(m.name)
	m.disk = &disk{cluster: m.disk.cluster}
	r.start(m)
	r.Replaced++
}

// changeMachines changes disks and files, and returns the machines to start.
func (r *run) changeMachines(s Step, machines []*machine) []*machine {
	snapshot := r.snapshots[max(0, len(r.snapshots)-1-s.Age)]
	switch s.Kind {
	case Start:
		return machines
	case Clone, Staging:
		return r.prepareCopies(s.Kind, machines, snapshot)
	case Grow:
		machines = slices.Clone(r.machines[:r.plan.Nodes+spares])
		slices.Reverse(machines)
	}
	for _, m := range machines {
		r.stop(m)
	}
	switch s.Kind {
	case Swap:
		r.swap(machines[0], machines[1])
	case CopyOver:
		r.mount(machines[1], r.copyDisk(machines[0]))
	case Trim:
		machines[0].file = slices.DeleteFunc(machines[0].file, func(name string) bool { return name == machines[1].name })
	}
	for _, m := range machines {
		switch s.Kind {
		case Rollback, Restore:
			r.mount(m, snapshot[m.name])
		case Wipe:
			r.takeOut(m)
		case Remount:
			r.mount(m, m.shelved)
		case Foreign:
			r.mount(m, r.foreign[m.name])
		case Grow:
			m.file = names(len(machines))
		}
	}
	if s.Kind == Restore {
		for _, m := range machines {
			r.noteRestore(m, snapshot[m.name])
			r.declareRestore(m)
		}
		r.restored = true
	}
	return machines
}

func (r *run) prepareCopies(kind Kind, originals []*machine, snapshot map[string]*image) []*machine {
	for _, m := range r.filter((*machine).isCopy) {
		r.takeOut(m)
	}
	var copies []*machine
	var file []string
	for _, id := range names(r.plan.Nodes) {
		if slices.Contains(originals, r.machine(id)) {
			copies, file = append(copies, r.machine(copyName(id))), append(file, copyName(id))
		} else if kind == Clone {
			file = append(file, id)
		}
	}
	for _, m := range copies {
		r.mount(m, snapshot[m.node])
		m.file = file
		if kind == Staging {
			m.disk.cluster = stagingCluster
			r.ledger.forked[stagingCluster] = r.opts.Now()
		}
	}
	return copies
}

func (r *run) snapshot(cold bool) {
	images := make(map[string]*image)
	for _, m := range r.machines[:r.plan.Nodes] {
		restart := cold && r.c.Node(m.name) != nil
		if restart {
			r.stop(m)
		}
		images[m.name] = r.copyDisk(m)
		if restart {
			r.start(m)
			r.sleep(200 * time.Millisecond)
		}
	}
	r.snapshots = append(r.snapshots, images)
}

func (r *run) command(via *machine, kind Kind, machines []*machine) error {
	ctx, cancel := context.WithTimeout(r.ctx, 5*time.Second)
	defer cancel()
	keyspaces := r.c.Node(via.name).Keyspaces()
	switch kind {
	case Drop:
		return keyspaces.DropKeyspace(ctx, orders)
	case Purge:
		r.notePurge()
		err := keyspaces.PurgeKeyspace(ctx, orders, 0)
		if e, ok := errors.AsType[*problem.Error](err); !ok || e.Code != problem.Conflict {
			return err
		}
		// The name is also in the trash, so the operator deletes the keyspace first.
		if err := keyspaces.DropKeyspace(ctx, orders); err != nil {
			return err
		}
		return keyspaces.PurgeKeyspace(ctx, orders, 0)
	case Undelete:
		_, err := keyspaces.UndeleteKeyspace(ctx, orders, 0, false)
		return err
	}
	m := machines[0]
	cmd := cluster.Command{Verb: cluster.Verb(kind), Node: cluster.NewMember(m.config())}
	if kind == Replace {
		m = r.machines[r.plan.Nodes]
		cmd.Node = cluster.NewMember(m.config())
		cmd.Node.Replaces = machines[0].node
	}
	if kind == Join || kind == Replace {
		r.start(m)
	}
	return r.changeMembers(via, cmd)
}

func (r *run) changeMembers(via *machine, cmd cluster.Command) error {
	r.commanded[cmd.Node.ID], r.commanded[cmd.Node.Replaces] = true, true
	_, err := r.c.Node(via.name).Membership().Change(r.ctx, cmd)
	return err
}
