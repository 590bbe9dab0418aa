package wire

import (
	"testing"

	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
)

// A message that is large, or whose reply may be, must not share the connection of small requests.
func TestLargeMessagesAreBulk(t *testing.T) {
	large := make([]byte, 64<<10+1)
	half := large[:40<<10]
	for name, c := range map[string]struct {
		message Message
		want    bool
	}{
		"ping":                   {&Ping{}, false},
		"read":                   {&Read{}, false},
		"listing":                {&Keys{}, true},
		"objects":                {&ObjectsPut{}, true},
		"buffered objects":       {&ObjectsPut{Buffered: true}, true},
		"history":                {&History{}, true},
		"missing dots":           {&MissingDots{}, true},
		"versions for the log":   {&VersionsPut{}, true},
		"receipts of a range":    {&ReceiptsPut{}, true},
		"small object":           {&Apply{Object: half}, false},
		"large object":           {&Apply{Object: large}, true},
		"object with a long log": {&Apply{Log: [][]byte{half, half}}, true},
		"small proposal":         {&Accept{Proposal: half}, false},
		"large proposal":         {&Accept{Proposal: large}, true},
		"small change":           {&Change{Write: kv.Write{Base: &causal.Value{Bytes: half}}}, false},
		"large change":           {&Change{Write: kv.Write{Value: causal.Value{Bytes: large}}}, true},
		"change of a large base": {&Change{Write: kv.Write{Base: &causal.Value{Bytes: large}}}, true},
	} {
		if got := IsBulk(c.message); got != c.want {
			t.Errorf("%s: bulk is %t, want %t", name, got, c.want)
		}
	}
}

func TestBulkRulesFitTheirMessages(t *testing.T) {
	for _, k := range Kinds() {
		rule := k.info().bulk
		if _, sized := k.Empty().(sizedMessage); sized != (rule == bulkIfLarge) {
			t.Errorf("%s must implement sizedMessage if and only if its rule is bulkIfLarge", k)
		}
		if k.Reply() == 0 && rule != neverBulk {
			t.Errorf("%s is a reply, so its rule has no effect", k)
		}
	}
}
