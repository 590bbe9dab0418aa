package wire

import (
	"encoding/binary"
	"slices"

	"dynamo/node/model/causal"
	"dynamo/node/model/merkle"
	"dynamo/node/model/record"
	"dynamo/node/model/ring"
)

// This file has the messages of anti-entropy and of garbage collection (the settle round).

// Tree names the hash tree of one keyspace in one partition: u32 partition, u64 keyspaceID.
type Tree struct {
	Partition  ring.Partition
	KeyspaceID uint64
}

func (t *Tree) appendTo(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(t.Partition))
	return binary.BigEndian.AppendUint64(dst, t.KeyspaceID)
}

const treeBytes = 4 + 8

func (d *Decoder) tree() Tree {
	b := d.Take(4)
	if d.err != nil {
		return Tree{}
	}
	return Tree{ring.Partition(binary.BigEndian.Uint32(b)), d.Uint64()}
}

func (d *Decoder) digest() merkle.Digest {
	b := d.Take(merkle.DigestBytes)
	if d.err != nil {
		return merkle.Digest{}
	}
	g, err := merkle.DecodeDigest(b)
	if err != nil {
		d.Fail(err.Error())
	}
	return g
}

// TreeCompare asks which of the sender's roots differ from the receiver's.
//
//	treeCompare := uvarint count  count * (tree  digest)
//	digest      := 16 bytes sum  u64 count
type TreeCompare struct{ Roots []TreeRoot }

// TreeRoot is the digest of a whole tree.
type TreeRoot struct {
	Tree
	Digest merkle.Digest
}

// AppendTo implements Message.
func (m *TreeCompare) AppendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(m.Roots)))
	for i := range m.Roots {
		dst = m.Roots[i].Digest.AppendTo(m.Roots[i].appendTo(dst))
	}
	return dst
}

func (d *Decoder) treeCompare() *TreeCompare {
	m := &TreeCompare{}
	for n := d.Count(treeBytes + merkle.DigestBytes); n > 0 && d.err == nil; n-- {
		m.Roots = append(m.Roots, TreeRoot{d.tree(), d.digest()})
	}
	return m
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

// TreeCompareReply has a byte for each of the roots, in their order.
type TreeCompareReply struct{ Verdicts []TreeVerdict }

// AppendTo implements Message.
func (m *TreeCompareReply) AppendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(m.Verdicts)))
	for _, v := range m.Verdicts {
		dst = append(dst, byte(v))
	}
	return dst
}

func (d *Decoder) treeCompareReply() *TreeCompareReply {
	m := &TreeCompareReply{}
	for n := d.Count(1); n > 0 && d.err == nil; n-- {
		v := TreeVerdict(d.Take(1)[0])
		if v > TreeUnready {
			d.Fail("unknown verdict")
		}
		m.Verdicts = append(m.Verdicts, v)
	}
	return m
}

// TreeDigests asks for the digests below the root, or below one branch.
//
//	treeDigests := tree  varint branch, -1 for the root
type TreeDigests struct {
	Tree
	Branch int
}

// AppendTo implements Message.
func (m *TreeDigests) AppendTo(dst []byte) []byte { return AppendInt(m.appendTo(dst), m.Branch) }

func (d *Decoder) treeDigests() *TreeDigests {
	m := &TreeDigests{Tree: d.tree(), Branch: d.Int()}
	if m.Branch < -1 || m.Branch >= merkle.Branches {
		d.Fail("no such branch")
	}
	return m
}

// TreeDigestsReply answers TreeDigests: uvarint count, count * digest.
type TreeDigestsReply struct{ Digests []merkle.Digest }

// AppendTo implements Message.
func (m *TreeDigestsReply) AppendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(m.Digests)))
	for _, g := range m.Digests {
		dst = g.AppendTo(dst)
	}
	return dst
}

func (d *Decoder) treeDigestsReply() *TreeDigestsReply {
	m := &TreeDigestsReply{}
	for n := d.Count(merkle.DigestBytes); n > 0 && d.err == nil; n-- {
		m.Digests = append(m.Digests, d.digest())
	}
	return m
}

// TreeKeys asks for the keys of the leaves in [From, To) with the hashes of their objects, in order of
// leaf and then of key.
//
//	treeKeys := tree  uvarint from  uvarint to  bytes after
type TreeKeys struct {
	Tree
	From, To merkle.Position
	// After is the exclusive start key within the leaf From, or nil.
	After []byte
}

// AppendTo implements Message.
func (m *TreeKeys) AppendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(m.appendTo(dst), uint64(m.From))
	return AppendBytes(binary.AppendUvarint(dst, uint64(m.To)), m.After)
}

func (d *Decoder) treeKeys() *TreeKeys {
	return &TreeKeys{Tree: d.tree(), From: d.position(), To: d.position(), After: d.Key()}
}

func (d *Decoder) position() merkle.Position {
	v := d.Uint32()
	if v > merkle.Positions {
		d.Fail("no such leaf")
	}
	return merkle.Position(min(v, merkle.Positions))
}

// TreeKeysReply answers TreeKeys.
//
//	treeKeysReply := u8 flags (1 more)  uvarint count  count * (bytes key  16 bytes hash)
type TreeKeysReply struct {
	Keys []KeyHash
	// More means that there are keys after the last one.
	More bool
}

// KeyHash is a key with the hash of its object. The hash is zero if there is no object.
type KeyHash struct {
	Key  []byte
	Hash causal.Hash
}

func appendKeyHash(dst []byte, k KeyHash) []byte {
	return append(AppendBytes(dst, k.Key), k.Hash[:]...)
}

func (d *Decoder) keyHash() KeyHash { return KeyHash{d.Key(), d.hash()} }

func (d *Decoder) hash() (h causal.Hash) {
	copy(h[:], d.Take(uint64(len(h))))
	return h
}

// AppendTo implements Message.
func (m *TreeKeysReply) AppendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(AppendFlags(dst, m.More), uint64(len(m.Keys)))
	for _, k := range m.Keys {
		dst = appendKeyHash(dst, k)
	}
	return dst
}

func (d *Decoder) treeKeysReply() *TreeKeysReply {
	m := &TreeKeysReply{More: d.Flags(1) != 0}
	for n := d.Count(1 + len(causal.Hash{})); n > 0 && d.err == nil; n-- {
		m.Keys = append(m.Keys, d.keyHash())
	}
	return m
}

// ObjectsGet asks for the node's own copies of some keys of a keyspace.
//
//	objectsGet := u64 keyspaceID  uvarint count  count * bytes key
type ObjectsGet struct {
	KeyspaceID uint64
	Keys       [][]byte
}

// AppendTo implements Message.
func (m *ObjectsGet) AppendTo(dst []byte) []byte {
	return appendKeys(binary.BigEndian.AppendUint64(dst, m.KeyspaceID), m.Keys)
}

func appendKeys(dst []byte, keys [][]byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(keys)))
	for _, k := range keys {
		dst = AppendBytes(dst, k)
	}
	return dst
}

func (d *Decoder) keys() (keys [][]byte) {
	for n := d.Count(1); n > 0 && d.err == nil; n-- {
		keys = append(keys, d.Key())
	}
	return keys
}

func (d *Decoder) objectsGet() *ObjectsGet { return &ObjectsGet{d.Uint64(), d.keys()} }

// ObjectsReply answers the first keys of an ObjectsGet: as many as fit, but at least one. An absent
// key has an empty object. An unreadable one has record.Damaged or record.Lost.
//
//	objectsReply := uvarint count  count * (bytes key  bytes object)
type ObjectsReply struct{ Entries []ListEntry }

// AppendTo implements Message.
func (m *ObjectsReply) AppendTo(dst []byte) []byte { return appendEntries(dst, m.Entries) }

func (d *Decoder) objectsReply() *ObjectsReply { return &ObjectsReply{d.entries()} }

// ObjectsPut asks a node to join objects into its replica. The node replies once they are durable
// or, with Buffered, visible. It is idempotent. An object may be record.Lost.
//
//	objectsPut, objectsKeep := u64 keyspaceID  uvarint generation  uvarint count  count * (bytes key  bytes object)
//	                           [count * 16 bytes whole  [count * receipts]]
//
// A message with receipts but without Whole has zeros in its place.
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

// AppendTo implements Message.
func (m *ObjectsPut) AppendTo(dst []byte) []byte {
	if m.Successions != nil {
		return m.appendSuccessors(dst)
	}
	return m.appendObjects(slices.Grow(dst, m.objectsBytes()))
}

// objectsBytes returns about the size of the result of appendObjects.
func (m *ObjectsPut) objectsBytes() int {
	const typicalReceiptBytes = 80 // including the zeros in place of Whole
	n := 32 + len(m.Whole)*len(causal.Hash{}) + len(m.Receipts)*typicalReceiptBytes
	for _, e := range m.Entries {
		n += len(e.Key) + len(e.Object) + 8
	}
	return n
}

func (m *ObjectsPut) appendObjects(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, m.KeyspaceID)
	dst = appendEntries(binary.AppendUvarint(dst, m.Generation), m.Entries)
	for i := range m.Whole {
		dst = append(dst, m.Whole[i][:]...)
	}
	if len(m.Receipts) > 0 && len(m.Whole) == 0 {
		dst = append(dst, make([]byte, len(m.Entries)*len(causal.Hash{}))...)
	}
	return appendReceiptLists(dst, m.Receipts)
}

func (d *Decoder) objectsPut(buffered bool) *ObjectsPut {
	m := &ObjectsPut{KeyspaceID: d.Uint64(), Generation: d.Uvarint(), Entries: d.entries(), Buffered: buffered}
	if d.Len() == 0 {
		return m
	}
	m.Whole = make([]causal.Hash, len(m.Entries))
	allZero := true
	for i := range m.Whole {
		m.Whole[i] = d.hash()
		allZero = allZero && m.Whole[i] == causal.Hash{}
	}
	m.Receipts = d.receiptLists(len(m.Entries))
	if allZero && m.Receipts != nil {
		m.Whole = nil
	}
	return m
}

// SettleBarrier is the first step of a garbage collection round. It asks a node to finish sending its
// in-flight objects and to increase its generation, the number with which it tags objects that it
// sends.
type SettleBarrier struct{}

// SettleBarrierReply has the minimum generation of the node's future messages, as a uvarint.
type SettleBarrierReply struct{ Generation uint64 }

// AppendTo implements Message.
func (*SettleBarrier) AppendTo(dst []byte) []byte { return dst }

// AppendTo implements Message.
func (m *SettleBarrierReply) AppendTo(dst []byte) []byte {
	return binary.AppendUvarint(dst, m.Generation)
}

// SettleFence is the second step of a garbage collection round. It asks a node to reject objects sent
// with a generation below those in Generations from now on, and to list the partitions for which it
// has hints.
//
//	settleFence := uvarint count  count * (bytes node  uvarint generation)  [bytes rings, if any are named]
type SettleFence struct {
	Generations []NodeGeneration
	// Rings identifies the sender's active rings. A node with different rings refuses, because it
	// may know of more owners.
	Rings string
}

// NodeGeneration is the generation that a node has reached.
type NodeGeneration struct {
	Node       string
	Generation uint64
}

// AppendTo implements Message.
func (m *SettleFence) AppendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(m.Generations)))
	for _, g := range m.Generations {
		dst = binary.AppendUvarint(AppendBytes(dst, g.Node), g.Generation)
	}
	if m.Rings != "" {
		dst = AppendBytes(dst, m.Rings)
	}
	return dst
}

func (d *Decoder) settleFence() *SettleFence {
	m := &SettleFence{}
	for n := d.Count(2); n > 0 && d.err == nil; n-- {
		m.Generations = append(m.Generations, NodeGeneration{d.String(), d.Uvarint()})
	}
	if d.Len() > 0 {
		if m.Rings = d.String(); m.Rings == "" {
			d.Fail("empty rings field")
		}
	}
	return m
}

// SettleFenceReply answers SettleFence: uvarint count, count * u32 partition.
type SettleFenceReply struct{ Hinted []ring.Partition }

// AppendTo implements Message.
func (m *SettleFenceReply) AppendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(m.Hinted)))
	for _, p := range m.Hinted {
		dst = binary.BigEndian.AppendUint32(dst, uint32(p))
	}
	return dst
}

func (d *Decoder) settleFenceReply() *SettleFenceReply {
	m := &SettleFenceReply{}
	for n := d.Count(4); n > 0 && d.err == nil; n-- {
		m.Hinted = append(m.Hinted, ring.Partition(binary.BigEndian.Uint32(d.Take(4))))
	}
	return m
}

// SettleCheck is the third step of a garbage collection round. It requests the durable state of keys
// on a primary. The payload is u64 keyspaceID, keys.
type SettleCheck struct {
	KeyspaceID uint64
	Keys       [][]byte
}

// AppendTo implements Message.
func (m *SettleCheck) AppendTo(dst []byte) []byte {
	return appendKeys(binary.BigEndian.AppendUint64(dst, m.KeyspaceID), m.Keys)
}

func (d *Decoder) settleCheck() *SettleCheck { return &SettleCheck{d.Uint64(), d.keys()} }

// SettleCheckReply answers SettleCheck in the order of its keys.
//
//	settleCheckReply := uvarint count  count * (16 bytes hash  uvarint quietMs  u8 flags (1 own)  [actor])
type SettleCheckReply struct{ Copies []SettleCopy }

// SettleCopy is the state of one key on a primary.
type SettleCopy struct {
	Hash causal.Hash
	// QuietMs is the time since the last change, by the primary's clock.
	QuietMs uint64
	// Own is the actor, if any, that the primary may use for further writes of the key.
	Own causal.Actor
}

// AppendTo implements Message.
func (m *SettleCheckReply) AppendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(m.Copies)))
	for _, c := range m.Copies {
		dst = binary.AppendUvarint(append(dst, c.Hash[:]...), c.QuietMs)
		dst = AppendFlags(dst, !c.Own.IsZero())
		if !c.Own.IsZero() {
			dst = causal.AppendActor(dst, c.Own)
		}
	}
	return dst
}

func (d *Decoder) settleCheckReply() *SettleCheckReply {
	m := &SettleCheckReply{}
	for n := d.Count(len(causal.Hash{}) + 2); n > 0 && d.err == nil; n-- {
		c := SettleCopy{Hash: d.hash(), QuietMs: d.Uvarint()}
		if d.Flags(1) != 0 {
			c.Own = d.actor()
		}
		m.Copies = append(m.Copies, c)
	}
	return m
}

func (d *Decoder) actor() causal.Actor {
	if d.err != nil {
		return causal.Actor{}
	}
	a, rest, err := causal.DecodeActor(d.b)
	if err != nil {
		d.Fail("bad actor")
		return causal.Actor{}
	}
	d.b = rest
	return a
}

// SettleApply is the last step of a garbage collection round. It asks a primary to durably replace
// each object whose hash still equals the item's Agreed.
//
//	settleApply := u64 keyspaceID  uvarint count  count * (bytes key  16 bytes agreed  bytes object)
type SettleApply struct {
	KeyspaceID uint64
	Items      []SettleItem
}

// SettleItem is one replacement in a SettleApply. Agreed is the hash that all primaries reported for
// the key.
type SettleItem struct {
	Key    []byte
	Agreed causal.Hash
	// Object is the replacement. If it is empty, the key is deleted.
	Object []byte
}

// AppendTo implements Message.
func (m *SettleApply) AppendTo(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, m.KeyspaceID)
	dst = binary.AppendUvarint(dst, uint64(len(m.Items)))
	for _, i := range m.Items {
		dst = AppendBytes(append(AppendBytes(dst, i.Key), i.Agreed[:]...), i.Object)
	}
	return dst
}

func (d *Decoder) settleApply() *SettleApply {
	m := &SettleApply{KeyspaceID: d.Uint64()}
	for n := d.Count(2 + len(causal.Hash{})); n > 0 && d.err == nil; n-- {
		m.Items = append(m.Items, SettleItem{d.Key(), d.hash(), d.Blob()})
	}
	return m
}

// SettleApplyReply has the number of applied items, as a uvarint.
type SettleApplyReply struct{ Done uint64 }

// AppendTo implements Message.
func (m *SettleApplyReply) AppendTo(dst []byte) []byte { return binary.AppendUvarint(dst, m.Done) }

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
