package wire

import (
	"encoding/hex"
	"errors"
	"testing"
)

func filteredPoll() *Poll {
	return &Poll{KeyspaceID: 7, Filter: &PollFilter{Hub: 1, ID: 2, Sequence: 3, Whole: true, Partitions: []byte{4}, Added: []uint64{5}, Removed: []uint64{6}}}
}

func TestGoldenPollFilter(t *testing.T) {
	const noPosition = "000000000000" + "0000"
	for want, m := range map[string]Message{
		"080700" + noPosition + "00" + "01010203" + "0104" + "010000000000000005" + "010000000000000006": filteredPoll(),
		"04" + noPosition + "00": &PollReply{UnknownFilter: true},
	} {
		b := m.AppendTo(nil)
		if got := hex.EncodeToString(b); got != want {
			t.Errorf("%s: got %s, want %s", m.Kind(), got, want)
		}
		for cut := range len(b) {
			if _, err := Decode(m.Kind(), b[:cut]); !errors.Is(err, ErrMalformed) {
				t.Errorf("%s truncated at %d: got %v, want ErrMalformed", m.Kind(), cut, err)
			}
		}
	}
}

func TestPollFilterIsBounded(t *testing.T) {
	for count, want := range map[int]error{MaxFilterTerms: nil, MaxFilterTerms + 1: ErrMalformed} {
		m := &Poll{Filter: &PollFilter{Added: make([]uint64, count)}}
		if _, err := Decode(KindPoll, m.AppendTo(nil)); !errors.Is(err, want) {
			t.Errorf("%d terms: got %v, want %v", count, err, want)
		}
	}
}
