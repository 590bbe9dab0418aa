package store

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"

	"dynamo/node/model/record"
	"dynamo/node/storage/store/internal/engine"
)

// Vote returns the vote for a key, which is zero if there is none.
func (s *Store) Vote(ref Ref) (record.Vote, error) {
	if err := s.enter(); err != nil {
		return record.Vote{}, err
	}
	defer s.exit()
	key := record.VoteKey(ref)
	raw, isDirty := s.votes.find(key)
	if !isDirty {
		var err error
		raw, err = s.value(key)
		if err != nil {
			return record.Vote{}, s.readError(ref, voteName(ref), err)
		}
	}
	if raw == nil {
		return record.Vote{}, nil
	}
	return s.decodeVote(ref, key, raw)
}

func voteName(ref Ref) string { return "the vote for the " + ref.String() }

func (s *Store) decodeVote(ref Ref, key, raw []byte) (record.Vote, error) {
	v, err := record.DecodeVote(key, raw)
	if err != nil {
		return v, s.corrupt(ref, voteName(ref), err)
	}
	return v, nil
}

// PutVote stores the vote for a key, or removes it if its ballot is 0. It does not wait for a sync.
func (s *Store) PutVote(ref Ref, v record.Vote) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.exit()
	e := engine.Entry{Key: record.VoteKey(ref)}
	if v.Ballot != 0 {
		e.Value = record.EncodeVote(e.Key, v)
	}
	return s.commitVotes(e)
}

// ScanVotes calls fn for the votes after the key of after, ordered by partition, keyspace and key, until
// fn returns false. For a corrupt vote, fn gets an error. It may keep its arguments.
func (s *Store) ScanVotes(after Ref, fn func(ref Ref, v record.Vote, err error) bool) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.exit()
	if err := s.writeBackVotes(); err != nil {
		return err
	}
	return s.each(append(record.VoteKey(after), 0), []byte{record.FamilyProposal + 1}, func(it *pebble.Iterator) (bool, error) {
		ref, err := record.DecodeVoteKey(it.Key())
		if err != nil {
			return false, s.corrupt(Ref{}, "the key of a vote", err)
		}
		raw, err := it.ValueAndErr()
		if err != nil {
			return fn(ref, record.Vote{}, s.readError(ref, voteName(ref), err)), nil
		}
		v, err := s.decodeVote(ref, it.Key(), bytes.Clone(raw))
		return fn(ref, v, err), nil
	})
}

// VoteStamp returns the last stamp of this disk's votes, which is zero if there is none.
func (s *Store) VoteStamp() (record.VoteStamp, error) {
	if err := s.enter(); err != nil {
		return record.VoteStamp{}, err
	}
	defer s.exit()
	if err := s.writeBackVotes(); err != nil {
		return record.VoteStamp{}, err
	}
	b, found, err := s.Meta(record.MetaVoteStamp)
	if err != nil || !found {
		return record.VoteStamp{}, err
	}
	return record.DecodeVoteStamp(b)
}

// PutVoteStamp replaces the stamp of this disk's votes. It does not wait for a sync.
func (s *Store) PutVoteStamp(stamp record.VoteStamp) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.exit()
	// The stamp is stored like other metadata, in two copies.
	keys := record.MetaKeys(record.MetaVoteStamp)
	raw := record.AppendBlob(nil, keys[0], record.EncodeVoteStamp(stamp))
	return s.commitVotes(engine.Entry{Key: keys[0], Value: raw}, engine.Entry{Key: keys[1], Value: raw})
}
