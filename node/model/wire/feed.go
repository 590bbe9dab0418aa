package wire

import (
	"encoding/binary"

	"dynamo/node/model/causal"
	"dynamo/node/model/ring"
)

// Position is a point in the sequence of changes on one disk. The zero value is the beginning of any
// disk.
//
//	position := 6 bytes disk  uvarint epoch  uvarint counter
type Position struct {
	// Disk is the start of the disk's UUID. It only has to tell the disks of one member apart.
	Disk           [6]byte
	Epoch, Counter uint64
}

// ScanState is the progress of an unfinished index scan.
//
//	scan := position head  uvarint partition  bytes key
type ScanState struct {
	// Head is the position that the scan reaches when it finishes.
	Head      Position
	Partition ring.Partition
	Key       []byte
}

// Poll asks a member for the keys that have changed on its disk.
//
//	poll := u8 flags (1 head only, 2 scan, 4 prefixes, 8 filter)  uvarint keyspace  bytes prefix  position  uvarint wait
//	        [scan]  [uvarint count  count * bytes prefix]  [filter]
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

// MaxFilterTerms is the maximum length of each list in a PollFilter.
const MaxFilterTerms = 1 << 17

// PollFilter names a filter that the member stores for the sender, and changes it. A term is the hash of a watched key
// or prefix; see package feed.
//
// A poll with HeadOnly returns the position from which other polls apply the added terms. It also returns the changes
// of the added keys between Since and that position, or sets More if it cannot list all of them.
//
//	filter := u8 flags (1 whole)  uvarint hub  uvarint id  uvarint sequence  bytes partitions  terms added  terms removed
//	terms  := uvarint count  count * u64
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

// PollReply answers Poll.
//
//	pollReply := u8 flags (1 more, 2 scan, 4 unknown filter)  position  uvarint count  count * (bytes key  16 bytes hash)
//	             [scan]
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

// ChangedKey is a key with the hash of its object after a change.
type ChangedKey struct {
	Key  []byte
	Hash causal.Hash
}

// AppendTo implements Message.
func (m *Poll) AppendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(AppendFlags(dst, m.HeadOnly, m.Scan != nil, len(m.Prefixes) > 0, m.Filter != nil), m.KeyspaceID)
	dst = appendPosition(AppendBytes(dst, m.Prefix), m.Since)
	dst = appendScan(binary.AppendUvarint(dst, uint64(m.WaitMs)), m.Scan)
	if len(m.Prefixes) > 0 {
		dst = appendBlobs(dst, m.Prefixes)
	}
	if f := m.Filter; f != nil {
		dst = binary.AppendUvarint(binary.AppendUvarint(AppendFlags(dst, f.Whole), f.Hub), f.ID)
		dst = AppendBytes(binary.AppendUvarint(dst, f.Sequence), f.Partitions)
		dst = appendTerms(appendTerms(dst, f.Added), f.Removed)
	}
	return dst
}

func (d *Decoder) poll() *Poll {
	f := d.Flags(4)
	m := &Poll{HeadOnly: f&1 != 0, KeyspaceID: d.Uvarint(), Prefix: d.Key(), Since: d.diskPosition(), WaitMs: d.Uint32(), Scan: d.scan(f&2 != 0)}
	if f&4 != 0 {
		m.Prefixes = d.keys()
		if len(m.Prefixes) == 0 {
			d.Fail("no prefixes")
		}
	}
	if f&8 != 0 {
		m.Filter = &PollFilter{
			Whole: d.Flags(1) != 0, Hub: d.Uvarint(), ID: d.Uvarint(), Sequence: d.Uvarint(),
			Partitions: d.Bytes(maxKeyBytes), Added: d.terms(), Removed: d.terms(),
		}
	}
	return m
}

func appendTerms(dst []byte, terms []uint64) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(terms)))
	for _, t := range terms {
		dst = binary.BigEndian.AppendUint64(dst, t)
	}
	return dst
}

func (d *Decoder) terms() []uint64 {
	n := d.Count(8)
	if n > MaxFilterTerms {
		d.Fail("too many terms")
	}
	if n == 0 || d.err != nil {
		return nil
	}
	terms := make([]uint64, n)
	for i := range terms {
		terms[i] = d.Uint64()
	}
	return terms
}

// AppendTo implements Message.
func (m *PollReply) AppendTo(dst []byte) []byte {
	dst = appendPosition(AppendFlags(dst, m.More, m.Scan != nil, m.UnknownFilter), m.Next)
	dst = binary.AppendUvarint(dst, uint64(len(m.Changes)))
	for _, c := range m.Changes {
		dst = append(AppendBytes(dst, c.Key), c.Hash[:]...)
	}
	return appendScan(dst, m.Scan)
}

func (d *Decoder) pollReply() *PollReply {
	f := d.Flags(3)
	m := &PollReply{More: f&1 != 0, UnknownFilter: f&4 != 0, Next: d.diskPosition()}
	for n := d.Count(1 + len(causal.Hash{})); n > 0 && d.err == nil; n-- {
		c := ChangedKey{Key: d.Key()}
		copy(c.Hash[:], d.Take(uint64(len(c.Hash))))
		m.Changes = append(m.Changes, c)
	}
	m.Scan = d.scan(f&2 != 0)
	return m
}

func appendPosition(dst []byte, p Position) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(append(dst, p.Disk[:]...), p.Epoch), p.Counter)
}

func (d *Decoder) diskPosition() (p Position) {
	copy(p.Disk[:], d.Take(uint64(len(p.Disk))))
	p.Epoch, p.Counter = d.Uvarint(), d.Uvarint()
	return p
}

func appendScan(dst []byte, s *ScanState) []byte {
	if s == nil {
		return dst
	}
	return AppendBytes(binary.AppendUvarint(appendPosition(dst, s.Head), uint64(s.Partition)), s.Key)
}

func (d *Decoder) scan(present bool) *ScanState {
	if !present {
		return nil
	}
	return &ScanState{Head: d.diskPosition(), Partition: ring.Partition(d.Uint32()), Key: d.Key()}
}

// Kind implements Message.
func (*Poll) Kind() Kind      { return KindPoll }
func (*PollReply) Kind() Kind { return KindPollReply }
