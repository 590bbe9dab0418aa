package record

import (
	"encoding/binary"
	"errors"
	"slices"

	"dynamo/node/model/paxos"
)

// MetaCeiling names the metadata with a ballot that is at least all those that the disk has confirmed, as
// a uvarint. A disk without it has no votes.
const MetaCeiling = "ballot-ceiling"

// Vote is a primary's record of the last proposal that it has accepted for a key. It needs storage
// format 4, and is stored as a blob:
//
//	vote := uvarint ballot  uvarint length  owners  proposal
//
// The proposal is an encoded wire.Apply, or nothing.
type Vote struct {
	paxos.Record
	// Owners names the nodes that had all data of the partition when the vote was stored.
	Owners string
}

// VoteKey returns the database key of a key's vote.
func VoteKey(ref Ref) []byte {
	b := append(make([]byte, 0, 1+ScopeBytes+len(ref.Key)), FamilyProposal)
	return append(AppendScope(b, ref.Partition, ref.Keyspace), ref.Key...)
}

// DecodeVoteKey is the inverse of VoteKey. It is safe on arbitrary input, and copies the key.
func DecodeVoteKey(b []byte) (Ref, error) {
	if len(b) == 0 || b[0] != FamilyProposal {
		return Ref{}, ErrKey
	}
	return DecodeRef(slices.Concat([]byte{FamilyOwn}, b[1:]))
}

// EncodeVote returns the value to store under key.
func EncodeVote(key []byte, v Vote) []byte {
	b := make([]byte, 0, 1+2*binary.MaxVarintLen64+len(v.Owners)+len(v.Proposal)+ChecksumBytes)
	b = binary.AppendUvarint(append(b, blobV1), v.Ballot)
	b = append(binary.AppendUvarint(b, uint64(len(v.Owners))), v.Owners...)
	b = append(b, v.Proposal...)
	return binary.BigEndian.AppendUint32(b, Checksum(key, b))
}

var errVote = errors.New("malformed vote")

// DecodeVote is the inverse of EncodeVote. It is safe on arbitrary input. The proposal aliases b.
func DecodeVote(key, b []byte) (Vote, error) {
	b, err := DecodeBlob(key, b)
	if err != nil {
		return Vote{}, err
	}
	ballot, n := binary.Uvarint(b)
	if n <= 0 || ballot == 0 || ballot > paxos.MaxBallot {
		return Vote{}, errVote
	}
	length, m := binary.Uvarint(b[n:])
	if m <= 0 || length > uint64(len(b)-n-m) {
		return Vote{}, errVote
	}
	b = b[n+m:]
	return Vote{paxos.Record{Ballot: ballot, Proposal: b[length:]}, string(b[:length])}, nil
}
