package record

import (
	"encoding/binary"
	"time"
)

// QueuePosition is the position of a hint in the queue for its node. Updates of the hint do not
// change it. A queue entry is a blob:
//
//	entry := u64 first time, ms since 1970  database key of the hint
type QueuePosition struct {
	Seq, FirstMs uint64
}

const PlaceBytes = 16

func (p QueuePosition) appendTo(b []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, p.Seq), p.FirstMs)
}

// DecodePlace returns the position at the start of b, and the remaining bytes.
func DecodePlace(b []byte) (QueuePosition, []byte, error) {
	if len(b) < PlaceBytes {
		return QueuePosition{}, nil, ErrShort
	}
	p := QueuePosition{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}
	if p.Seq == 0 {
		return QueuePosition{}, nil, ErrMalformed
	}
	return p, b[PlaceBytes:], nil
}

// Time returns when the hint was first written, or the zero time if that is unknown.
func (p QueuePosition) Time() time.Time {
	if p.FirstMs == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(p.FirstMs))
}

// AppendQueueNode appends the prefix of a node's queue keys.
func AppendQueueNode(b []byte, node string) []byte {
	return append(append(b, FamilyQueue, byte(len(node))), node...)
}

// QueueKey returns the database key of a queue entry.
func QueueKey(node string, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(AppendQueueNode(nil, node), seq)
}

// DecodeQueueKey is the inverse of QueueKey. It is safe on arbitrary input.
func DecodeQueueKey(b []byte) (node string, seq uint64, err error) {
	if len(b) < 2 || b[0] != FamilyQueue || b[1] == 0 || len(b) != 2+int(b[1])+8 {
		return "", 0, ErrKey
	}
	n := 2 + int(b[1])
	return string(b[2:n]), binary.BigEndian.Uint64(b[n:]), nil
}

// QueueEntry returns the stored form of a queue entry.
func QueueEntry(key []byte, p QueuePosition, hint []byte) []byte {
	return AppendBlob(nil, key, append(binary.BigEndian.AppendUint64(nil, p.FirstMs), hint...))
}

// DecodeQueueEntry returns the queue position and the database key of the hint that an entry refers
// to. It is safe on arbitrary input.
func DecodeQueueEntry(key, raw []byte) (QueuePosition, []byte, error) {
	node, seq, err := DecodeQueueKey(key)
	if err != nil {
		return QueuePosition{}, nil, err
	}
	body, err := DecodeBlob(key, raw)
	if err != nil {
		return QueuePosition{}, nil, err
	}
	if len(body) < 8 {
		return QueuePosition{}, nil, ErrShort
	}
	ref, err := DecodeRef(body[8:])
	if err != nil {
		return QueuePosition{}, nil, err
	}
	if ref.HintFor != node {
		return QueuePosition{}, nil, ErrMalformed
	}
	return QueuePosition{seq, binary.BigEndian.Uint64(body)}, body[8:], nil
}
