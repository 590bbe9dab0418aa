package wire

import (
	"slices"

	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/model/record"
	"dynamo/node/model/ring"
)

// This file has the messages of anti-entropy and of garbage collection (the settle round).

// Tree names the hash tree of one keyspace in one partition.
type Tree struct {
	Partition  ring.Partition
	KeyspaceID uint64
}

func (t *Tree) code(c *codec) {
	c.u32((*uint32)(&t.Partition))
	c.u64(&t.KeyspaceID)
}

const treeBytes = 4 + 8

// TreeCompare asks which of the sender's roots differ from the receiver's.
type TreeCompare struct{ Roots []TreeRoot }

func (m *TreeCompare) code(c *codec) { c.roots(&m.Roots) }

// TreeRoot is the digest of a whole tree.
type TreeRoot struct {
	Tree
	Digest merkle.Digest
}

func (c *codec) roots(list *[]TreeRoot) {
	for root := range each(c, list, treeBytes+merkle.DigestBytes) {
		root.Tree.code(c)
		c.digest(&root.Digest)
	}
}

func (c *codec) digest(p *merkle.Digest) {
	if !c.decoding {
		c.b = p.AppendTo(c.b)
	} else if b := c.Take(merkle.DigestBytes); len(b) > 0 {
		var err error
		*p, err = merkle.DecodeDigest(b)
		c.check(err == nil, "bad digest")
	}
}

// TreeVerdict is the result of comparing one root.
type TreeVerdict uint8

// Values of [TreeVerdict].
const (
	TreeEqual TreeVerdict = iota
	TreeDiffers
	// TreeUnready means that the node is rebuilding the tree or does not know the keyspace.
	TreeUnready
)

// TreeCompareReply has a verdict for each of the roots, in their order.
type TreeCompareReply struct{ Verdicts []TreeVerdict }

func (m *TreeCompareReply) code(c *codec) {
	for verdict := range each(c, &m.Verdicts, 1) {
		bounded(c, verdict, TreeUnready)
	}
}

// TreeDigests asks for the digests below the root, or below one branch.
type TreeDigests struct {
	Tree
	Branch int
}

func (m *TreeDigests) code(c *codec) {
	m.Tree.code(c)
	c.varint(&m.Branch)
	c.check(m.Branch >= -1 && m.Branch < merkle.Branches, "no such branch")
}

// TreeDigestsReply answers TreeDigests.
type TreeDigestsReply struct{ Digests []merkle.Digest }

func (m *TreeDigestsReply) code(c *codec) { c.digests(&m.Digests) }

func (c *codec) digests(list *[]merkle.Digest) {
	for digest := range each(c, list, merkle.DigestBytes) {
		c.digest(digest)
	}
}

// TreeKeys asks for the keys of the leaves in [From, To) with the hashes of their objects, in order of
// leaf and then of key.
type TreeKeys struct {
	Tree
	From, To merkle.Position
	// After is the exclusive start key within the leaf From, or nil.
	After []byte
}

func (m *TreeKeys) code(c *codec) {
	m.Tree.code(c)
	bounded(c, &m.From, merkle.Positions)
	bounded(c, &m.To, merkle.Positions)
	c.key(&m.After)
}

// TreeKeysReply answers TreeKeys.
type TreeKeysReply struct {
	Keys []KeyHash
	// More means that there are keys after the last one.
	More bool
}

func (m *TreeKeysReply) code(c *codec) {
	c.flags(&m.More)
	for k := range each(c, &m.Keys, 1+len(causal.Hash{})) {
		c.key(&k.Key)
		c.fixed(k.Hash[:])
	}
}

// KeyHash is a key with the hash of its object. The hash is zero if there is no object.
type KeyHash struct {
	Key  []byte
	Hash causal.Hash
}

// ObjectsGet asks for the node's own copies of some keys of a keyspace.
type ObjectsGet struct {
	KeyspaceID uint64
	Keys       [][]byte
}

func (m *ObjectsGet) code(c *codec) {
	c.u64(&m.KeyspaceID)
	c.keys(&m.Keys)
}

// ObjectsReply answers the first keys of an ObjectsGet: as many as fit, but at least one. An absent
// key has an empty object. An unreadable one has record.Damaged or record.Lost.
type ObjectsReply struct{ Entries []ListEntry }

func (m *ObjectsReply) code(c *codec) { c.entries(&m.Entries) }

// ObjectsPut asks a node to join objects into its replica. The node replies once they are durable
// or, with Buffered, visible. It is idempotent. An object may be record.Lost.
type ObjectsPut struct {
	KeyspaceID uint64
	// Generation has the same meaning as in [Apply].
	Generation uint64
	Entries    []ListEntry
	// Buffered selects KindObjectsKeep.
	Buffered bool
	// Whole, if not empty, has an [Apply.Whole] for each entry.
	Whole []causal.Hash
	// Receipts, if not empty, has an [Apply.Receipts] for each entry, and at least one receipt.
	Receipts [][]causal.Receipt
	// Successions, if not nil, has an element for each entry, which may be zero. It selects KindSuccessors; see
	// successors.go.
	Successions []record.Succession
}

func (m *ObjectsPut) code(c *codec) {
	c.u64(&m.KeyspaceID)
	c.uvarint(&m.Generation)
	c.entries(&m.Entries)
	if !c.more(len(m.Whole) > 0 || len(m.Receipts) > 0) {
		return
	}
	// A message with receipts but without Whole has zeros in its place.
	if c.decoding {
		m.Whole = make([]causal.Hash, len(m.Entries))
	} else if len(m.Whole) == 0 {
		c.b = append(c.b, make([]byte, len(m.Entries)*len(causal.Hash{}))...)
	}
	allZero := true
	for i := range m.Whole {
		c.fixed(m.Whole[i][:])
		allZero = allZero && m.Whole[i] == causal.Hash{}
	}
	c.receiptLists(&m.Receipts, len(m.Entries))
	if c.decoding && allZero && m.Receipts != nil {
		m.Whole = nil
	}
}

func decodeObjectsKeep(c *codec) Message {
	m := &ObjectsPut{Buffered: true}
	m.code(c)
	return m
}

// AppendTo implements Message.
func (m *ObjectsPut) AppendTo(dst []byte) []byte {
	const typicalReceiptBytes = 80 // including the zeros in place of Whole
	n := 48 + len(m.Whole)*len(causal.Hash{}) + len(m.Receipts)*typicalReceiptBytes + len(m.Successions)*successionBytes
	for _, e := range m.Entries {
		n += len(e.Key) + len(e.Object) + 8
	}
	dst = slices.Grow(dst, n)
	if m.Successions != nil {
		return encode(dst, (*successors)(m))
	}
	return encode(dst, m)
}

// SettleBarrier is the first step of a garbage collection round. It asks a node to finish sending its
// in-flight objects and to increase its generation, the number with which it tags objects that it
// sends.
type SettleBarrier struct{}

// SettleBarrierReply has the minimum generation of the node's future messages.
type SettleBarrierReply struct{ Generation uint64 }

func (m *SettleBarrierReply) code(c *codec) { c.uvarint(&m.Generation) }

// SettleFence is the second step of a garbage collection round. It asks a node to reject objects sent
// with a generation below those in Generations from now on, and to list the partitions for which it
// has hints.
type SettleFence struct {
	Generations []NodeGeneration
	// Rings identifies the sender's active rings. A node with different rings refuses, because it
	// may know of more owners.
	Rings string
}

func (m *SettleFence) code(c *codec) {
	for g := range each(c, &m.Generations, 2) {
		c.string(&g.Node)
		c.uvarint(&g.Generation)
	}
	if c.more(m.Rings != "") {
		c.string(&m.Rings)
		c.check(m.Rings != "", "empty rings field")
	}
}

// NodeGeneration is the generation that a node has reached.
type NodeGeneration struct {
	Node       string
	Generation uint64
}

// SettleFenceReply answers SettleFence.
type SettleFenceReply struct{ Hinted []ring.Partition }

func (m *SettleFenceReply) code(c *codec) {
	for partition := range each(c, &m.Hinted, 4) {
		c.u32((*uint32)(partition))
	}
}

// SettleCheck is the third step of a garbage collection round. It requests the durable state of keys
// on a primary.
type SettleCheck struct {
	KeyspaceID uint64
	Keys       [][]byte
}

func (m *SettleCheck) code(c *codec) {
	c.u64(&m.KeyspaceID)
	c.keys(&m.Keys)
}

// SettleCheckReply answers SettleCheck in the order of its keys.
type SettleCheckReply struct{ Copies []SettleCopy }

func (m *SettleCheckReply) code(c *codec) {
	for s := range each(c, &m.Copies, len(causal.Hash{})+2) {
		c.fixed(s.Hash[:])
		c.uvarint(&s.QuietMs)
		hasActor := !s.Own.IsZero()
		c.flags(&hasActor)
		if hasActor {
			c.actor(&s.Own)
		}
	}
}

// SettleCopy is the state of one key on a primary.
type SettleCopy struct {
	Hash causal.Hash
	// QuietMs is the time since the last change, by the primary's clock.
	QuietMs uint64
	// Own is the actor, if any, that the primary may use for further writes of the key.
	Own causal.Actor
}

// SettleApply is the last step of a garbage collection round. It asks a primary to durably replace
// each object whose hash still equals the item's Agreed.
type SettleApply struct {
	KeyspaceID uint64
	Items      []SettleItem
}

func (m *SettleApply) code(c *codec) {
	c.u64(&m.KeyspaceID)
	for item := range each(c, &m.Items, 2+len(causal.Hash{})) {
		c.key(&item.Key)
		c.fixed(item.Agreed[:])
		c.blob(&item.Object)
	}
}

// SettleItem is one replacement in a SettleApply. Agreed is the hash that all primaries reported for
// the key.
type SettleItem struct {
	Key    []byte
	Agreed causal.Hash
	// Object is the replacement. If it is empty, the key is deleted.
	Object []byte
}

// SettleApplyReply has the number of applied items.
type SettleApplyReply struct{ Done uint64 }

func (m *SettleApplyReply) code(c *codec) { c.uvarint(&m.Done) }

// Kind implements Message.
func (m *ObjectsPut) Kind() Kind {
	switch {
	case m.Successions != nil:
		return KindSuccessors
	case m.Buffered:
		return KindObjectsKeep
	}
	return KindObjectsPut
}

// Kind implements Message.
func (*TreeCompare) Kind() Kind        { return KindTreeCompare }
func (*TreeCompareReply) Kind() Kind   { return KindTreeCompareReply }
func (*TreeDigests) Kind() Kind        { return KindTreeDigests }
func (*TreeDigestsReply) Kind() Kind   { return KindTreeDigestsReply }
func (*TreeKeys) Kind() Kind           { return KindTreeKeys }
func (*TreeKeysReply) Kind() Kind      { return KindTreeKeysReply }
func (*ObjectsGet) Kind() Kind         { return KindObjectsGet }
func (*ObjectsReply) Kind() Kind       { return KindObjectsReply }
func (*SettleBarrier) Kind() Kind      { return KindSettleBarrier }
func (*SettleBarrierReply) Kind() Kind { return KindSettleBarrierReply }
func (*SettleFence) Kind() Kind        { return KindSettleFence }
func (*SettleFenceReply) Kind() Kind   { return KindSettleFenceReply }
func (*SettleCheck) Kind() Kind        { return KindSettleCheck }
func (*SettleCheckReply) Kind() Kind   { return KindSettleCheckReply }
func (*SettleApply) Kind() Kind        { return KindSettleApply }
func (*SettleApplyReply) Kind() Kind   { return KindSettleApplyReply }

// AppendTo implements Message.
func (m *TreeCompare) AppendTo(dst []byte) []byte        { return encode(dst, m) }
func (m *TreeCompareReply) AppendTo(dst []byte) []byte   { return encode(dst, m) }
func (m *TreeDigests) AppendTo(dst []byte) []byte        { return encode(dst, m) }
func (m *TreeDigestsReply) AppendTo(dst []byte) []byte   { return encode(dst, m) }
func (m *TreeKeys) AppendTo(dst []byte) []byte           { return encode(dst, m) }
func (m *TreeKeysReply) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *ObjectsGet) AppendTo(dst []byte) []byte         { return encode(dst, m) }
func (m *ObjectsReply) AppendTo(dst []byte) []byte       { return encode(dst, m) }
func (*SettleBarrier) AppendTo(dst []byte) []byte        { return dst }
func (m *SettleBarrierReply) AppendTo(dst []byte) []byte { return encode(dst, m) }
func (m *SettleFence) AppendTo(dst []byte) []byte        { return encode(dst, m) }
func (m *SettleFenceReply) AppendTo(dst []byte) []byte   { return encode(dst, m) }
func (m *SettleCheck) AppendTo(dst []byte) []byte        { return encode(dst, m) }
func (m *SettleCheckReply) AppendTo(dst []byte) []byte   { return encode(dst, m) }
func (m *SettleApply) AppendTo(dst []byte) []byte        { return encode(dst, m) }
func (m *SettleApplyReply) AppendTo(dst []byte) []byte   { return encode(dst, m) }
