package wire

import (
	"encoding/binary"

	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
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
	// BackupHinted is like BackupScan, but only for the keys of which HintHolders have hints, and it joins these into
	// the objects. A holder answers it with its hints alone.
	BackupHinted
	// BackupReceipts returns the receipts that the replicas and HintHolders have of the keys in Known. An entry has a
	// list of receipts in place of the object, and a key can have several entries. Only the command sends this mode.
	BackupReceipts
)

// BackupRead reads a page of one tree. The backup command sends it to any node over HTTP, and that
// node sends it to the replicas.
//
//	backupRead := tree  uvarint mode  u8 flags (1 allow partial)  u64 branches  bytes after  keys  bytes rings
//	              [uvarint count  count * bytes holder]  [uvarint count  count * (bytes key  dots)  cursors]
//
// The modes from BackupHinted on have the first optional part, and BackupReceipts also has the second.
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
	// HintHolders are members from schema.BackupCatalog.HintHolders.
	HintHolders []string
	// Known names the keys, and those of their receipts that the caller already has.
	Known []KnownReceipts
	// Cursors are those of the previous page.
	Cursors []ReceiptCursor
}

// ReceiptCursor is the position among the receipts of one node.
//
//	cursors := uvarint count  count * (bytes node  bytes after)
type ReceiptCursor struct {
	Node string
	// After is a ReceiptsPage.Next, so it is empty if the node has sent all receipts.
	After []byte
}

func appendCursors(dst []byte, cursors []ReceiptCursor) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(cursors)))
	for _, c := range cursors {
		dst = AppendBytes(AppendBytes(dst, c.Node), c.After)
	}
	return dst
}

func (d *Decoder) cursors() (cursors []ReceiptCursor) {
	for n := d.Count(2); n > 0 && d.err == nil; n-- {
		cursors = append(cursors, ReceiptCursor{d.String(), d.Key()})
	}
	return cursors
}

// AppendReceiptList appends receipts in the form in which a backup transfers and stores them.
func AppendReceiptList(dst []byte, receipts []causal.Receipt) []byte {
	return appendReceipts(dst, receipts)
}

// DecodeReceiptList is the inverse of AppendReceiptList. It is safe on arbitrary input.
func DecodeReceiptList(b []byte) ([]causal.Receipt, error) {
	d := NewDecoder(b)
	receipts := d.receipts()
	return receipts, d.End()
}

// AppendTo implements Message.
func (m *BackupRead) AppendTo(dst []byte) []byte {
	dst = AppendFlags(binary.AppendUvarint(m.appendTo(dst), uint64(m.Mode)), m.AllowPartial)
	dst = AppendBytes(binary.BigEndian.AppendUint64(dst, m.Branches), m.After)
	dst = AppendBytes(appendKeys(dst, m.Keys), m.Rings)
	if m.Mode >= BackupHinted {
		dst = binary.AppendUvarint(dst, uint64(len(m.HintHolders)))
		for _, node := range m.HintHolders {
			dst = AppendBytes(dst, node)
		}
	}
	if m.Mode == BackupReceipts {
		dst = appendCursors(appendKnownReceipts(dst, m.Known), m.Cursors)
	}
	return dst
}

func (d *Decoder) backupRead() *BackupRead {
	tree, mode := d.tree(), d.Uvarint()
	if mode > uint64(BackupReceipts) {
		d.Fail("unknown backup mode")
	}
	m := &BackupRead{Tree: tree, Mode: BackupMode(mode), AllowPartial: d.Flags(1) != 0, Branches: d.Uint64(), After: d.Key(), Keys: d.keys(), Rings: d.String()}
	if m.Mode >= BackupHinted {
		for n := d.Count(1); n > 0 && d.err == nil; n-- {
			m.HintHolders = append(m.HintHolders, d.String())
		}
	}
	if m.Mode == BackupReceipts {
		m.Known, m.Cursors = d.knownReceipts(), d.cursors()
	}
	return m
}

// BackupPage answers BackupRead.
//
//	backupPage := u8 flags (1 more, 2 partial, 4 unavailable, 8 skipped, 16 cursors)  u64 diverged  uvarint unmerged
//	              uvarint count  count * digest  uvarint count  count * (bytes key  bytes object)  [cursors]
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
	// Skipped is true if a node has not delivered its hints or its receipts.
	Skipped bool
	// Cursors takes the place of More for BackupReceipts. It is empty on the last page.
	Cursors []ReceiptCursor
}

// AppendTo implements Message.
func (m *BackupPage) AppendTo(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(AppendFlags(dst, m.More, m.Partial, m.Unavailable, m.Skipped, len(m.Cursors) > 0), m.Diverged)
	dst = (&TreeDigestsReply{m.Digests}).AppendTo(binary.AppendUvarint(dst, m.Unmerged))
	dst = appendEntries(dst, m.Entries)
	if len(m.Cursors) > 0 {
		dst = appendCursors(dst, m.Cursors)
	}
	return dst
}

func (d *Decoder) backupPage() *BackupPage {
	flags := d.Flags(5)
	m := &BackupPage{flags&1 != 0, flags&2 != 0, flags&4 != 0, d.Uint64(), d.Uvarint(), d.treeDigestsReply().Digests, d.entries(), flags&8 != 0, nil}
	if flags&16 != 0 {
		if m.Cursors = d.cursors(); m.Cursors == nil {
			d.Fail("no cursors")
		}
	}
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
