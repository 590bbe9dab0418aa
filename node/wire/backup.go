package wire

import (
	"encoding/binary"

	"dynamo/node/merkle"
)

// BackupMode selects what a BackupRead returns.
type BackupMode uint8

// The modes of a BackupRead.
const (
	// BackupDigests returns the digests of the tree's branches.
	BackupDigests BackupMode = iota
	// BackupHashes lists the keys in Branches in order of leaf and key, each with the hash of its
	// object in place of the object. The hash is empty if the replicas disagree.
	BackupHashes
	// BackupScan returns all objects in key order.
	BackupScan
	// BackupGet returns the objects of Keys, which must be sorted. Absent keys are left out.
	BackupGet
)

// BackupRead reads a page of one tree. The backup command sends it to any node over HTTP, and that
// node sends it to the replicas.
//
//	backupRead := tree  uvarint mode  u8 flags (1 allow partial)  u64 branches  bytes after  keys  bytes rings
type BackupRead struct {
	Tree
	Mode         BackupMode
	AllowPartial bool
	// Branches has one bit for each branch.
	Branches uint64
	// After is the last key of the previous page.
	After []byte
	Keys  [][]byte
	// Rings names the sender's active rings. A replica with other rings refuses the read.
	Rings string
}

// AppendTo implements Message.
func (m *BackupRead) AppendTo(dst []byte) []byte {
	dst = AppendFlags(binary.AppendUvarint(m.appendTo(dst), uint64(m.Mode)), m.AllowPartial)
	dst = AppendBytes(binary.BigEndian.AppendUint64(dst, m.Branches), m.After)
	return AppendBytes(appendKeys(dst, m.Keys), m.Rings)
}

func (d *Decoder) backupRead() *BackupRead {
	tree, mode := d.tree(), d.Uvarint()
	if mode > uint64(BackupGet) {
		d.Fail("unknown backup mode")
	}
	return &BackupRead{tree, BackupMode(mode), d.Flags(1) != 0, d.Uint64(), d.Key(), d.keys(), d.String()}
}

// BackupPage answers BackupRead.
//
//	backupPage := u8 flags (1 more, 2 partial, 4 unavailable)  u64 diverged  uvarint unmerged
//	              uvarint count  count * digest  uvarint count  count * (bytes key  bytes object)
type BackupPage struct {
	// More is true if further keys may follow the last entry.
	More bool
	// Partial is true if too few replicas answered, and Unavailable if none did.
	Partial, Unavailable bool
	// Diverged has a bit for each branch on which the replicas disagree.
	Diverged uint64
	// Unmerged counts the objects whose siblings need the version log and could not be merged.
	Unmerged uint64
	Digests  []merkle.Digest
	Entries  []ListEntry
}

// AppendTo implements Message.
func (m *BackupPage) AppendTo(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(AppendFlags(dst, m.More, m.Partial, m.Unavailable), m.Diverged)
	dst = (&TreeDigestsReply{m.Digests}).AppendTo(binary.AppendUvarint(dst, m.Unmerged))
	return appendEntries(dst, m.Entries)
}

func (d *Decoder) backupPage() *BackupPage {
	flags := d.Flags(3)
	m := &BackupPage{flags&1 != 0, flags&2 != 0, flags&4 != 0, d.Uint64(), d.Uvarint(), d.treeDigestsReply().Digests, d.entries()}
	if m.More && len(m.Entries) == 0 {
		d.Fail("empty page before the end")
	}
	return m
}

// RestoreCheck asks a member to confirm that it has no object, tombstone or hint of a keyspace. The
// reply is an Ack, or a failure with the code conflict.
//
//	restoreCheck := u64 keyspaceID  bytes restoreID
type RestoreCheck struct {
	KeyspaceID uint64
	// RestoreID, if set, makes the member first confirm that this restore has closed the keyspace,
	// and finish its running requests.
	RestoreID string
}

// AppendTo implements Message.
func (m *RestoreCheck) AppendTo(dst []byte) []byte {
	return AppendBytes(binary.BigEndian.AppendUint64(dst, m.KeyspaceID), m.RestoreID)
}

// Kind implements Message.
func (*BackupRead) Kind() Kind   { return KindBackupRead }
func (*BackupPage) Kind() Kind   { return KindBackupPage }
func (*RestoreCheck) Kind() Kind { return KindRestoreCheck }
