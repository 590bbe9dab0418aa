package conflict

import (
	"fmt"
	"slices"
	"testing"

	"dynamo/node/config"
	"dynamo/node/model/causal"
)

// withDeadlines gives each sibling a deadline, and its index as metadata.
func withDeadlines(o causal.Object, deadlines ...uint64) causal.Object {
	for i, ms := range deadlines {
		o.Versions[i].ExpiresMs, o.Versions[i].Metadata = ms, []causal.Field{{Name: "i", Value: fmt.Sprint(i)}}
	}
	return o
}

func TestMergeOfExpiringSiblings(t *testing.T) {
	f := newFixture(t)
	for i, tc := range []struct {
		policy    config.Policy
		object    causal.Object
		nowMs     uint64
		want      string
		expiresMs uint64
		newest    int
	}{
		{config.PolicyResolver, withDeadlines(blindWrites(apples, pears), 20, 10), 9, both, 20, 1},
		{config.PolicyResolver, withDeadlines(blindWrites(apples, pears), 0, 10), 9, both, 0, 1},
		{config.PolicyResolver, withDeadlines(blindWrites(apples, pears), 20, 10), 10, apples, 20, 0},
		{config.PolicyResolver, withDeadlines(blindWrites(apples, apples), 10, 20), 9, apples, 20, 1},
		{config.PolicyResolver, withDeadlines(blindWrites(apples, pears, ""), 20, 10), 9, both, 20, 1},
		{config.PolicySiblings, withDeadlines(blindWrites(apples, pears), 0, 10), 10, apples, 0, 0},
		{config.PolicyLWW, withDeadlines(blindWrites(apples, pears), 0, 10), 9, pears, 10, 1},
		{config.PolicyLWW, withDeadlines(blindWrites(apples, pears), 0, 10), 10, "", 0, 0},
	} {
		v := f.Merge(t.Context(), PathRead, f.policy(tc.policy), []byte("k"), tc.object.Expire(tc.nowMs)).Value
		if string(v.Bytes) != tc.want || v.ExpiresMs != tc.expiresMs || (tc.want != "" && !slices.Equal(v.Metadata, tc.object.Versions[tc.newest].Metadata)) {
			t.Errorf("case %d: got %s, deadline %d, metadata %v", i, v.Bytes, v.ExpiresMs, v.Metadata)
		}
	}
}

func TestCollapseTakesLatestDeadline(t *testing.T) {
	f := newFixture(t)
	o := withDeadlines(blindWrites(apples, pears, `{"items":{"plum":1}}`), 30, 20, 10).Expire(10)
	got, ok := f.Collapse(t.Context(), f.policy(config.PolicyResolver), []byte("k"), o)
	if v := got.Versions[0]; !ok || string(v.Bytes) != both || v.ExpiresMs != 30 || !got.Join(o).Equal(got) {
		t.Errorf("got %+v, %t", got, ok)
	}
}
