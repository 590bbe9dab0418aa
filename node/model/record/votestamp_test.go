package record

import (
	"bytes"
	"encoding/hex"
	"testing"
)

func TestVoteStampEncoding(t *testing.T) {
	const want = "0101" + "07000000000000000000000000000000" + "0000000000000102"
	if got := hex.EncodeToString(EncodeVoteStamp(VoteStamp{Process: [16]byte{7}, Count: 258, Complete: true})); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestVoteStampProves(t *testing.T) {
	last := VoteStamp{Process: [16]byte{1}, Count: 5, Complete: true}
	for _, c := range []struct {
		name string
		disk VoteStamp
		want bool
	}{
		{"the same", last, true},
		{"killed before the witness was told", VoteStamp{last.Process, 6, true}, true},
		{"lacks the last vote", VoteStamp{last.Process, 4, true}, false},
		{"from an earlier process", VoteStamp{[16]byte{2}, 9, true}, false},
		{"a snapshot that was still copying", VoteStamp{last.Process, 5, false}, false},
	} {
		if got := c.disk.Proves(last); got != c.want {
			t.Errorf("%s: got %t, want %t", c.name, got, c.want)
		}
	}
}

func FuzzDecodeVoteStamp(f *testing.F) {
	f.Add(EncodeVoteStamp(VoteStamp{Count: 1, Complete: true}))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, err := DecodeVoteStamp(b)
		if err == nil && !bytes.Equal(EncodeVoteStamp(s), b) {
			t.Errorf("%x decodes to %+v, which has another encoding", b, s)
		}
	})
}
