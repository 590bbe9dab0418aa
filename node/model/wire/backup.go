package wire

import (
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

func (m *BackupRead) code(c *codec) {
	m.Tree.code(c)
	bounded(c, &m.Mode, BackupReceipts)
	c.flags(&m.AllowPartial)
	c.u64(&m.Branches)
	c.key(&m.After)
	c.keys(&m.Keys)
	c.string(&m.Rings)
	if m.Mode >= BackupHinted {
		c.strings(&m.HintHolders)
	}
	if m.Mode == BackupReceipts {
		c.knownReceipts(&m.Known)
		c.cursors(&m.Cursors)
	}
}

// ReceiptCursor is the position among the receipts of one node.
type ReceiptCursor struct {
	Node string
	// After is a ReceiptsPage.Next, so it is empty if the node has sent all receipts.
	After []byte
}

func (c *codec) cursors(list *[]ReceiptCursor) {
	for cursor := range each(c, list, 2) {
		c.string(&cursor.Node)
		c.key(&cursor.After)
	}
}

// AppendReceiptList appends receipts in the form in which a backup transfers and stores them.
func AppendReceiptList(dst []byte, receipts []causal.Receipt) []byte {
	c := codec{Decoder: Decoder{b: dst}}
	c.receipts(&receipts)
	return c.b
}

// DecodeReceiptList is the inverse of AppendReceiptList. It is safe on arbitrary input.
func DecodeReceiptList(b []byte) ([]causal.Receipt, error) {
	var receipts []causal.Receipt
	c := decoding(b)
	c.receipts(&receipts)
	return receipts, c.End()
}

// BackupPage answers BackupRead.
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

func (m *BackupPage) code(c *codec) {
	hasCursors := len(m.Cursors) > 0
	c.flags(&m.More, &m.Partial, &m.Unavailable, &m.Skipped, &hasCursors)
	c.u64(&m.Diverged)
	c.uvarint(&m.Unmerged)
	c.digests(&m.Digests)
	c.entries(&m.Entries)
	c.check(!m.More || len(m.Entries) > 0, "empty page before the end")
	if hasCursors {
		c.cursors(&m.Cursors)
		c.check(len(m.Cursors) > 0, "no cursors")
	}
}

// RestoreCheck asks a member to confirm that it has no object, tombstone or hint of a keyspace. The
// reply is an Ack, or a failure with the code conflict.
type RestoreCheck struct {
	KeyspaceID uint64
	// RestoreID, if set, makes the member first confirm that this restore has closed the keyspace,
	// and finish its running requests.
	RestoreID string
}

func (m *RestoreCheck) code(c *codec) {
	c.u64(&m.KeyspaceID)
	c.string(&m.RestoreID)
}

// Kind implements Message.
func (*BackupRead) Kind() Kind   { return KindBackupRead }
func (*BackupPage) Kind() Kind   { return KindBackupPage }
func (*RestoreCheck) Kind() Kind { return KindRestoreCheck }

// AppendTo implements Message.
func (m *BackupRead) AppendTo(dst []byte) []byte   { return encode(dst, m) }
func (m *BackupPage) AppendTo(dst []byte) []byte   { return encode(dst, m) }
func (m *RestoreCheck) AppendTo(dst []byte) []byte { return encode(dst, m) }
