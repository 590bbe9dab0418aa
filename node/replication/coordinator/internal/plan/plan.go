package plan

import (
	"fmt"
	"slices"

	"dynamo/node/cluster"
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/model/paxos"
	"dynamo/node/model/quorum"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
)

// Options are a client's choice of quorums.
type Options struct {
	// AskedR and AskedW are its R and W. In a Plan, "local" has been replaced by "quorum".
	AskedR, AskedW kv.Quorum
	// LocalR and LocalW ask for a quorum in Zone, with R and W as the fallback.
	LocalR, LocalW bool
	Zone           string
	// Sloppy lets fallback nodes count toward the quorum in place of unreachable primaries.
	Sloppy bool
}

// Plan holds the replicas and quorums of one request. They come from a single snapshot of the metadata, and do not
// change while the request runs.
type Plan struct {
	Options
	View     *cluster.View
	Keyspace cluster.Keyspace
	Target   wire.Target
	// List is the preference list, and Owners the number of primaries at its start. That is N unless
	// the partition is moving.
	List   []string
	Owners int
	// R and W are the numbers of replicas that a read and a write need, unless the partition is moving or a local
	// quorum replaces them.
	R, W int
	// Generation is the request's group in a replica.InflightTracker, for which barriers wait, or 0 if it is
	// unknown. It is unrelated to the generation of a keyspace.
	Generation uint64

	partition ring.Partition
	// moving is nil unless the partition is moving.
	moving *movingQuorums
}

// movingQuorums has the quorums for each active ring and N, oldest first.
type movingQuorums struct{ read, write []quorum.Set }

// New returns the plan for a key. It fails if the options ask for more than N replicas.
func New(v *cluster.View, ks cluster.Keyspace, key []byte, o Options) (p Plan, err error) {
	o.AskedR = global(o.AskedR)
	o.AskedW = global(o.AskedW)
	p = Plan{Options: o, View: v, Keyspace: ks, Target: wire.Target{Keyspace: ks.Name, KeyspaceID: ks.ID(), Key: key}}
	if p.R, err = resolveQuorum("r", o.AskedR, ks.R, ks.N); err != nil {
		return Plan{}, err
	}
	if p.W, err = resolveQuorum("w", o.AskedW, ks.W, ks.N); err != nil {
		return Plan{}, err
	}
	return p.At(v.Ring.Partition(ring.Hash(ks.Name, key))), nil
}

// At returns the plan with the replicas of a partition.
func (p *Plan) At(partition ring.Partition) Plan {
	at := *p
	at.partition = partition
	at.List, at.Owners = p.View.PreferenceList(partition, p.Keyspace)
	at.moving = nil
	if quorums := p.View.Quorums(partition, p.Keyspace); quorums != nil {
		m := &movingQuorums{}
		for _, q := range quorums {
			m.read = append(m.read, quorum.Set{Nodes: q.Owners, Need: replicasOf(p.AskedR, q.R, q.N, len(q.Owners))})
			m.write = append(m.write, quorum.Set{Nodes: q.Owners, Need: replicasOf(p.AskedW, q.W, q.N, len(q.Owners))})
		}
		at.moving = m
	}
	return at
}

// IsMoving reports whether the partition has several sets of owners.
func (p *Plan) IsMoving() bool { return p.moving != nil }

// Primaries returns the owners of the key.
func (p *Plan) Primaries() []string { return p.List[:p.Owners] }

// Fallbacks returns the nodes that may take the place of a primary.
func (p *Plan) Fallbacks() []string { return p.List[p.Owners:] }

// IsPrimary reports whether node owns the key.
func (p *Plan) IsPrimary(node string) bool { return slices.Contains(p.Primaries(), node) }

// HasAllData reports whether node is a primary that holds the whole partition. That excludes new
// owners to which the partition is still being transferred.
func (p *Plan) HasAllData(node string) bool { return slices.Contains(p.ownersWithData().Nodes, node) }

// ownersWithData returns the primaries that hold the whole partition, with their R.
func (p *Plan) ownersWithData() quorum.Set {
	if p.IsMoving() {
		return p.moving.read[0]
	}
	return quorum.Set{Nodes: p.Primaries(), Need: p.R}
}

// HintFor returns "" if node is a primary. Otherwise node stores the writes that it coordinates as
// hints, and HintFor returns the primary that those hints are for.
func (p *Plan) HintFor(node string) string {
	if p.IsPrimary(node) {
		return ""
	}
	return p.List[0]
}

// ReadQuorum returns the rule by which a read counts its replies.
func (p *Plan) ReadQuorum(d quorum.FailureDetector) quorum.Plan {
	q := quorum.Plan{Primaries: p.Primaries(), Fallbacks: p.Fallbacks(), Need: p.R, Sloppy: p.Sloppy, Read: true, Detector: d}
	if p.IsMoving() {
		q.Sets = p.moving.read
	}
	if p.LocalR {
		q.Local = p.localSets(quorum.OverlapsMajority)
	}
	return q
}

// ReadSets returns the owners for each active ring and N, with their R.
func (p *Plan) ReadSets() []quorum.Set {
	if p.IsMoving() {
		return p.moving.read
	}
	return []quorum.Set{p.ownersWithData()}
}

// WriteQuorum returns the rule by which a write counts its acknowledgements.
func (p *Plan) WriteQuorum(d quorum.FailureDetector) quorum.Plan {
	q := quorum.Plan{Primaries: p.Primaries(), Fallbacks: p.Fallbacks(), Need: p.W, Sloppy: p.Sloppy, Detector: d}
	if p.IsMoving() {
		q.Sets = p.moving.write
	}
	if p.LocalW {
		q.Local = p.localSets(quorum.Majority)
	}
	return q
}

// RequiredAnswers returns how many nodes must answer before a write may depend on the key's value. With fewer
// than W, the write would fail anyway, but its result would stay on this node and stand for the client's retry.
func (p *Plan) RequiredAnswers() int { return min(p.R, p.W) }

// HasMinted reports whether a node has created any of the dots.
func (p *Plan) HasMinted(node string, dots causal.Dots) bool {
	return slices.ContainsFunc(dots, func(r causal.Range) bool { return p.View.OwnerOf(r.Actor.Node) == node })
}

// localSets returns the primaries in the plan's zone, with one set for each active ring and N. need
// computes the quorum of a set from its size.
func (p *Plan) localSets(need func(n int) int) (sets []quorum.Set) {
	for _, owners := range p.View.ZoneOwners(p.partition, p.Keyspace, p.Zone) {
		sets = append(sets, quorum.Set{Nodes: owners, Need: max(need(len(owners)), 1)})
	}
	return sets
}

// CheckLocalWrite rejects a strict local write that cannot succeed, before anything is stored.
func (p *Plan) CheckLocalWrite() error {
	if p.LocalW && !p.Sloppy && slices.ContainsFunc(p.localSets(quorum.Majority), func(s quorum.Set) bool { return len(s.Nodes) == 0 }) {
		return &problem.Error{Code: problem.QuorumUnmet, Retryable: true, Detail: fmt.Sprintf("zone %q has no replica of the key, and sloppy=false", p.Zone)}
	}
	return nil
}

// Voters returns the primaries of the key in each active ring.
func (p *Plan) Voters() paxos.Voters {
	if !p.IsMoving() {
		return paxos.Voters{p.Primaries()}
	}
	voters := make(paxos.Voters, len(p.moving.read))
	for i, s := range p.moving.read {
		voters[i] = s.Nodes
	}
	return voters
}
