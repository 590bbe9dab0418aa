package wire

import (
	"math"

	"dynamo/node/model/causal"
	"dynamo/node/model/ring"
)

// Position is a point in the sequence of changes on one disk. The zero value is the beginning of any
// disk.
type Position struct {
	// Disk is the start of the disk's UUID. It only has to tell the disks of one member apart.
	Disk           [6]byte
	Epoch, Counter uint64
}

func (p *Position) code(c *codec) {
	c.fixed(p.Disk[:])
	c.uvarint(&p.Epoch)
	c.uvarint(&p.Counter)
}

// ScanState is the progress of an unfinished index scan.
type ScanState struct {
	// Head is the position that the scan reaches when it finishes.
	Head      Position
	Partition ring.Partition
	Key       []byte
}

func (s *ScanState) code(c *codec) {
	s.Head.code(c)
	bounded(c, &s.Partition, math.MaxUint32)
	c.key(&s.Key)
}

// Poll asks a member for the keys that have changed on its disk.
type Poll struct {
	KeyspaceID uint64
	Prefix     []byte
	// HeadOnly asks for the disk's current position and no changes.
	HeadOnly bool
	// Since and Scan say where to resume. They are copied from the fields Next and Scan of the
	// previous PollReply.
	Since Position
	Scan  *ScanState
	// WaitMs is how long the member waits if there is no change.
	WaitMs uint32
	// Prefixes, if not empty, replaces Prefix. It is sorted, and no element is a prefix of another.
	Prefixes [][]byte
	// Filter, if not nil, replaces Prefix and Prefixes.
	Filter *PollFilter
}

func (m *Poll) code(c *codec) {
	hasScan, hasPrefixes, hasFilter := m.Scan != nil, len(m.Prefixes) > 0, m.Filter != nil
	c.flags(&m.HeadOnly, &hasScan, &hasPrefixes, &hasFilter)
	c.uvarint(&m.KeyspaceID)
	c.key(&m.Prefix)
	m.Since.code(c)
	bounded(c, &m.WaitMs, math.MaxUint32)
	if optional(c, &m.Scan, hasScan) {
		m.Scan.code(c)
	}
	if hasPrefixes {
		c.keys(&m.Prefixes)
		c.check(len(m.Prefixes) > 0, "no prefixes")
	}
	if optional(c, &m.Filter, hasFilter) {
		m.Filter.code(c)
	}
}

// MaxFilterTerms is the maximum length of each list in a PollFilter.
const MaxFilterTerms = 1 << 17

// PollFilter names a filter that the member stores for the sender, and changes it. A term is the hash of a watched key
// or prefix; see package feed.
//
// A poll with HeadOnly returns the position from which other polls apply the added terms. It also returns the changes
// of the added keys between Since and that position, or sets More if it cannot list all of them.
type PollFilter struct {
	// Hub tells the sender's filters of one keyspace apart. ID is new for each whole filter.
	Hub, ID uint64
	// Sequence orders the changes of one term, because polls can overtake each other.
	Sequence uint64
	// Whole replaces the hub's stored filter by one with Partitions and Added.
	Whole bool
	// Partitions has the bit p%8 of byte p/8 set if the filter applies to partition p. All other keys match.
	Partitions     []byte
	Added, Removed []uint64
}

func (f *PollFilter) code(c *codec) {
	c.flags(&f.Whole)
	c.uvarint(&f.Hub)
	c.uvarint(&f.ID)
	c.uvarint(&f.Sequence)
	c.bytes(&f.Partitions, maxKeyBytes)
	c.terms(&f.Added)
	c.terms(&f.Removed)
}

func (c *codec) terms(list *[]uint64) {
	for term := range each(c, list, 8) {
		c.u64(term)
	}
	c.check(len(*list) <= MaxFilterTerms, "too many terms")
}

// PollReply answers Poll.
type PollReply struct {
	Changes []ChangedKey
	// Next is the position up to which all changes have been sent. It does not advance during a scan. With a disk and
	// the epoch 0, it means that the poll's position is from a state that this disk has lost.
	Next Position
	Scan *ScanState
	// More means that further changes may be waiting. If it is false, the caller has caught up: Next
	// was the disk's latest position at some time after the request, or its scan, began.
	More bool
	// UnknownFilter means that the member does not have the poll's filter. The other fields are then empty.
	UnknownFilter bool
}

func (m *PollReply) code(c *codec) {
	hasScan := m.Scan != nil
	c.flags(&m.More, &hasScan, &m.UnknownFilter)
	m.Next.code(c)
	for change := range each(c, &m.Changes, 1+len(causal.Hash{})) {
		c.key(&change.Key)
		c.fixed(change.Hash[:])
	}
	if optional(c, &m.Scan, hasScan) {
		m.Scan.code(c)
	}
}

// ChangedKey is a key with the hash of its object after a change.
type ChangedKey struct {
	Key  []byte
	Hash causal.Hash
}

// Kind implements Message.
func (*Poll) Kind() Kind      { return KindPoll }
func (*PollReply) Kind() Kind { return KindPollReply }

// AppendTo implements Message.
func (m *Poll) AppendTo(dst []byte) []byte      { return encode(dst, m) }
func (m *PollReply) AppendTo(dst []byte) []byte { return encode(dst, m) }
