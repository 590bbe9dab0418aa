package replica

import (
	"context"
	"fmt"

	"dynamo/node/record"
)

// This file lets a node prove at startup that its disk has every vote that it has confirmed. A disk that
// was restored from a snapshot looks like a disk after a crash or a shutdown, but lacks the later votes.
// If it voted, a key could get two winners. The other nodes cannot always tell:
//
//	n3 is cut off. n1 and n2 choose a write. n2 fails, n1 starts from an older snapshot, and n3 returns.
//
// For n3 and for the disk of n1, this is the same as if n1 had stopped at the time of the snapshot. The
// proof must therefore come from outside the disk. A stamp is the ID of the process and a counter. Before a
// node confirms a vote, it syncs a new stamp together with the vote, and then gives the stamp to a witness
// in the machine's memory.
//
// Invariant: the witness never has a stamp that is not on the disk yet, and never one from before a confirmed
// vote. So a disk that has the witness's stamp has all votes. Any other disk, and every disk after a reboot
// of the machine, must copy them from the other owners; see repair/votes.go.

// Witness keeps values outside the data directory, where no disk snapshot includes them. It may lose a
// value at any time, but never returns one that is older than the last successful Save.
type Witness interface {
	// Load returns nil if there is no value with this name.
	Load(name string) []byte
	Save(name string, value []byte) error
}

// Unproven reports whether this disk may be a snapshot that lacks votes. It does until MarkComplete.
func (v *Voter) Unproven() bool { return v.unproven.Load() }

// MarkComplete records that this node has copied the votes of all other owners since it started. The next
// Stamp makes that durable.
func (v *Voter) MarkComplete() { v.unproven.Store(false) }

// hasProof reports whether the disk has all votes that the node had confirmed when it last ran.
func (v *Voter) hasProof() bool {
	if v.opts.Store.Identity().Boot <= 1 {
		return true // a new disk has no past; the refill covers the votes of the disk that it replaces
	}
	if v.opts.Witness == nil {
		return false
	}
	witnessed, err := record.DecodeVoteStamp(v.opts.Witness.Load(v.witnessName()))
	if err != nil {
		return false
	}
	stored, err := v.opts.Store.VoteStamp()
	return err == nil && stored.Proves(witnessed)
}

func (v *Voter) witnessName() string { return v.r.opts.View().ClusterID() + "/" + v.r.opts.Self }

// Stamp syncs all earlier writes together with a new stamp, and gives that to the witness. A snapshot from
// before the call is then detected at startup.
func (v *Voter) Stamp(ctx context.Context) error {
	stamp, err := v.writeStamp()
	if err != nil {
		return fmt.Errorf("store the stamp of the votes: %w", err)
	}
	if err := v.opts.Store.Flush(ctx); err != nil {
		return err
	}
	return v.witness(stamp)
}

// writeStamp writes the next stamp, without a sync.
func (v *Voter) writeStamp() (record.VoteStamp, error) {
	v.written.Lock()
	defer v.written.Unlock()
	v.written.count++
	stamp := record.VoteStamp{Process: v.opts.Process, Count: v.written.count, Complete: !v.Unproven()}
	return stamp, v.opts.Store.PutVoteStamp(stamp)
}

// witness gives a synced stamp to the witness, unless that has a later one.
func (v *Voter) witness(stamp record.VoteStamp) error {
	v.witnessed.Lock()
	defer v.witnessed.Unlock()
	if v.opts.Witness == nil || stamp.Count <= v.witnessed.count {
		return nil
	}
	if err := v.opts.Witness.Save(v.witnessName(), record.EncodeVoteStamp(stamp)); err != nil {
		return err
	}
	v.witnessed.count = stamp.Count
	return nil
}
