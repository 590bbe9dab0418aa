package wire

import (
	"encoding/binary"

	"dynamo/node/causal"
	"dynamo/node/ring"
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

// Poll asks a member for the keys that have changed on its disk. It requires storage format 3.
//
//	poll := u8 flags (1 head only, 2 scan, 4 prefixes)  uvarint keyspace  bytes prefix  position  uvarint wait
//	        [scan]  [uvarint count  count * bytes prefix]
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
	// Releases before 0.7 answer bad_request.
	Prefixes [][]byte
}

// PollReply answers Poll.
//
//	pollReply := u8 flags (1 more, 2 scan)  position  uvarint count  count * (bytes key  16 bytes hash)  [scan]
type PollReply struct {
	Changes []ChangedKey
	// Next is the position up to which all changes have been sent. It does not advance during a scan.
	Next Position
	Scan *ScanState
	// More means that further changes may be waiting. If it is false, the caller has caught up: Next
	// was the disk's latest position at some time after the request, or its scan, began.
	More bool
}

// ChangedKey is a key with the hash of its object after a change.
type ChangedKey struct {
	Key  []byte
	Hash causal.Hash
}

// AppendTo implements Message.
func (m *Poll) AppendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(AppendFlags(dst, m.HeadOnly, m.Scan != nil, len(m.Prefixes) > 0), m.KeyspaceID)
	dst = appendPosition(AppendBytes(dst, m.Prefix), m.Since)
	dst = appendScan(binary.AppendUvarint(dst, uint64(m.WaitMs)), m.Scan)
	if len(m.Prefixes) > 0 {
		dst = appendBlobs(dst, m.Prefixes)
	}
	return dst
}

func (d *Decoder) poll() *Poll {
	f := d.Flags(3)
	m := &Poll{HeadOnly: f&1 != 0, KeyspaceID: d.Uvarint(), Prefix: d.Key(), Since: d.diskPosition(), WaitMs: d.Uint32(), Scan: d.scan(f&2 != 0)}
	if f&4 != 0 {
		m.Prefixes = d.keys()
		if len(m.Prefixes) == 0 {
			d.Fail("no prefixes")
		}
	}
	return m
}

// AppendTo implements Message.
func (m *PollReply) AppendTo(dst []byte) []byte {
	dst = appendPosition(AppendFlags(dst, m.More, m.Scan != nil), m.Next)
	dst = binary.AppendUvarint(dst, uint64(len(m.Changes)))
	for _, c := range m.Changes {
		dst = append(AppendBytes(dst, c.Key), c.Hash[:]...)
	}
	return appendScan(dst, m.Scan)
}

func (d *Decoder) pollReply() *PollReply {
	f := d.Flags(2)
	m := &PollReply{More: f&1 != 0, Next: d.diskPosition()}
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
