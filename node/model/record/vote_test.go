package record

import (
	"bytes"
	"encoding/hex"
	"testing"

	"dynamo/node/model/paxos"
)

func TestVoteBytes(t *testing.T) {
	key := VoteKey(Ref{Partition: 1, Keyspace: 2, Key: []byte("k")})
	value := EncodeVote(key, Vote{paxos.Record{Ballot: 3, Proposal: []byte{7}}, "n1"})
	const want = "70" + "00000001" + "0000000000000002" + "6b" + "01" + "03" + "026e31" + "07"
	if got := hex.EncodeToString(key) + hex.EncodeToString(value[:len(value)-4]); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func FuzzDecodeVote(f *testing.F) {
	key := VoteKey(Ref{Partition: 1, Keyspace: 2, Key: []byte("k")})
	f.Add(key, []byte{3, 2, 'n', '1', 7})
	f.Add(key[:5], []byte{3, 200})
	f.Fuzz(func(t *testing.T, key, body []byte) {
		if ref, err := DecodeVoteKey(key); err == nil && !bytes.Equal(VoteKey(ref), key) {
			t.Errorf("key %x decodes to %v", key, ref)
		}
		v, err := DecodeVote(key, AppendBlob(nil, key, body))
		if err != nil {
			return
		}
		again, err := DecodeVote(key, EncodeVote(key, v))
		if err != nil || again.Ballot != v.Ballot || again.Owners != v.Owners || !bytes.Equal(again.Proposal, v.Proposal) {
			t.Errorf("%+v became %+v, %v", v, again, err)
		}
	})
}
