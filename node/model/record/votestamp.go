package record

import (
	"encoding/binary"
	"errors"
)

// MetaVoteStamp names the metadata with the disk's VoteStamp. Earlier releases ignore it.
const MetaVoteStamp = "vote-stamp"

// VoteStamp names a point in the sequence of a node's votes.
//
//	voteStamp := u8 version=1  u8 complete  16 bytes process  u64 count
type VoteStamp struct {
	// Process is the random ID of the process that has made the stamp, and Count numbers its stamps.
	Process [16]byte
	Count   uint64
	// Complete means that the disk also had the votes of all earlier processes.
	Complete bool
}

const (
	voteStampV1    = 1
	voteStampBytes = 1 + 1 + 16 + 8
)

// Proves reports whether a disk with the stamp s has all votes up to the stamp last.
func (s VoteStamp) Proves(last VoteStamp) bool {
	return s.Complete && s.Process == last.Process && s.Count >= last.Count
}

// EncodeVoteStamp returns the encoding of s, whose length is fixed.
func EncodeVoteStamp(s VoteStamp) []byte {
	b := append(make([]byte, 0, voteStampBytes), voteStampV1, 0)
	if s.Complete {
		b[1] = 1
	}
	return binary.BigEndian.AppendUint64(append(b, s.Process[:]...), s.Count)
}

var errVoteStamp = errors.New("malformed stamp of votes")

// DecodeVoteStamp is the inverse of EncodeVoteStamp. It is safe on arbitrary input.
func DecodeVoteStamp(b []byte) (VoteStamp, error) {
	if len(b) != voteStampBytes || b[0] != voteStampV1 || b[1] > 1 {
		return VoteStamp{}, errVoteStamp
	}
	return VoteStamp{Complete: b[1] == 1, Process: [16]byte(b[2:18]), Count: binary.BigEndian.Uint64(b[18:])}, nil
}
