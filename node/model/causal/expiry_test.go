package causal

import (
	"bytes"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestExpireKeepsJoinLaws(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := drawReplicas(t)
		for i, o := range r {
			nowMs := rapid.Uint64Range(0, 4).Draw(t, "now")
			expired, err := DecodeObject(AppendObject(nil, o.Expire(nowMs)))
			switch {
			case err != nil:
				t.Fatal(err)
			case !o.Join(expired).Equal(expired):
				t.Fatal("a join revived an expired value")
			case !o.Expire(nowMs / 2).Expire(nowMs).Equal(expired):
				t.Fatal("the result depends on earlier sweeps")
			case o.Deadlines().Due(nowMs) == o.Equal(expired) || expired.Deadlines().Due(nowMs):
				t.Fatalf("deadlines %v do not predict Expire(%d)", o.Deadlines(), nowMs)
			}
			r[i] = expired
		}
		checkJoinLaws(t, r[0], r[1], r[2])
	})
}

func TestExpireDropsPastAndBases(t *testing.T) {
	first := Value{Bytes: []byte("a secret"), ContentType: "secret", ExpiresMs: 10, Metadata: []Field{{"secret", "secret"}}}
	second := Value{Bytes: []byte("secret b"), ExpiresMs: 20}
	o, _ := Object{}.PutBatch(Batch{Drafts: []Draft{
		{Value: first},
		{Value: second, Change: ChangeFrom(WriteID{1}, first, second), Seen: DotsOf(DraftDot(0))},
	}}, writer(1))
	if !o.Expire(19).Equal(o) {
		t.Error("an ancestor expired before the last value")
	}
	if b := AppendObject(nil, o.Expire(20)); bytes.Contains(b, []byte("secret")) {
		t.Errorf("the expired object is %q", b)
	}
}

func TestTokenKeepsLapsedDots(t *testing.T) {
	key, now := NewTokenKey("cluster", ""), time.Unix(1, 0)
	lapsed := DotsOf(Dot{writer(1), 2}, Dot{writer(2), 7})
	got, err := key.OpenToken(key.SealToken("ks", nil, Token{Kind: TokenMerged, Lapsed: lapsed}, now), "ks", nil, now, time.Hour)
	if err != nil || !got.Lapsed.Equal(lapsed) {
		t.Errorf("got %+v, %v", got, err)
	}
}
