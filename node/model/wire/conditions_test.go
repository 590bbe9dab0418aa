package wire

import (
	"encoding/hex"
	"errors"
	"reflect"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/model/kv"
)

func TestGoldenConditionsAndCorrections(t *testing.T) {
	for prefix, write := range map[string]kv.Write{
		"4000" + "02" + "0161" + "0162" + "00": {IfMatchAny: []string{"a", "b"}},
		"4000" + "00" + "01":                   {IfUnchanged: true},
		"8000" + "01" + "06":                   {Correction: &kv.Correction{Revert: true, ToMs: 6}},
		"8000" + "00" + "00":                   {Correction: &kv.Correction{}},
	} {
		m := changeOf(Target{Keyspace: "ks", Key: []byte("k")}, Change{Write: write})
		b := m.AppendTo(nil)
		if got := hex.EncodeToString(b); !strings.HasPrefix(got, prefix) {
			t.Errorf("got %s, want it to start with %s", got, prefix)
		}
		back, err := Decode(KindChange, b)
		assert.OK(t, err)
		if !reflect.DeepEqual(back, m) {
			t.Errorf("got %+v, want %+v", back, m)
		}
		for cut := range len(b) {
			if _, err := Decode(KindChange, b[:cut]); !errors.Is(err, ErrMalformed) {
				t.Errorf("truncated at %d: got %v, want ErrMalformed", cut, err)
			}
		}
	}
}

func TestRefusalsOfOldNodesMayHaveRival(t *testing.T) {
	for name, test := range map[string]struct {
		vote *Vote
		want bool
	}{
		"a refusal as in 0.11": {&Vote{Refused: 7}, true},
		"a shared promise":     {RefuseWithoutRival(7), false},
		"no refusal":           {&Vote{}, false},
	} {
		back, err := Decode(KindVote, test.vote.AppendTo(nil))
		assert.OK(t, err)
		if got := back.(*Vote).MayHaveRival(); got != test.want {
			t.Errorf("%s: got %t, want %t", name, got, test.want)
		}
	}
}
