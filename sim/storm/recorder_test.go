package storm

import (
	"crypto/sha256"
	"strings"
	"testing"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/replication/coordinator"
	"dynamo/sim/history"
	"dynamo/sim/plan"
)

// newTestRun returns a run without a cluster.
func newTestRun() *run {
	r := &run{opts: Options{Now: time.Now}, recorder: newRecorder()}
	r.log.digest = sha256.New()
	return r
}

// A clock jump can make garbage collection run early, which limits the safe rollback.
func TestCanRollBack(t *testing.T) {
	r := newTestRun()
	jump := plan.Fault{Kind: plan.ClockJump, Offset: -80 * time.Second}
	for _, c := range []struct {
		by     time.Duration
		faults []plan.Fault
		want   bool
	}{
		{4 * time.Second, nil, true},
		{10 * time.Second, nil, false},
		{4 * time.Second, []plan.Fault{jump}, false},
		{4 * time.Second, []plan.Fault{{Kind: plan.ClockJump, Offset: time.Second}}, true},
	} {
		r.plan.Faults = c.faults
		if got := r.canRollBack(c.by); got != c.want {
			t.Errorf("by %v after %v: %t", c.by, c.faults, got)
		}
	}
}

func value(s string) causal.Value { return causal.Value{Bytes: []byte(s)} }

// The recorder detects one ETag with two values, and carts that are not the merge of their writes.
func TestCheckResponse(t *testing.T) {
	k, answer := keyName{carts, "k"}, func(etag, body string) coordinator.Response {
		v := value(body)
		return coordinator.Response{Result: kv.Result{ETag: etag}, Value: &v}
	}
	for want, answers := range map[string][]coordinator.Response{
		"":                                        {answer("1", `{"items":{"#w1":1,"a":3,"#w2":1,"b":1}}`), answer("1", `{"items":{"#w1":1,"a":3,"#w2":1,"b":1}}`), answer("2", `{"items":{"#w1":1,"a":3}}`)},
		"equal versions show equal bytes":         {answer("1", `{"items":{"#w1":1,"a":3}}`), answer("1", `{"items":{"#w2":1,"a":2,"b":1}}`)},
		"a merged value matches its siblings":     {answer("1", `{"items":{"#w1":1,"#w2":1,"a":2,"b":1}}`)},
		"reads return only written values":        {answer("1", `[]`)},
		"a merged value matches its siblings now": {answer("1", `{"items":{"#w1":1,"a":3,"stray":1}}`)},
	} {
		b := newRecorder()
		b.addCart(k, "w1", map[string]int{"#w1": 1, "a": 3})
		b.addCart(k, "w2", map[string]int{"#w2": 1, "a": 2, "b": 1})
		got := ""
		for _, a := range answers {
			if promise, _ := b.checkResponse(k, a); promise != "" {
				got = promise
			}
		}
		if got != strings.TrimSuffix(want, " now") {
			t.Errorf("found %q, want %q", got, want)
		}
	}
}

func TestParsersRejectCorruptValues(t *testing.T) {
	for body, read := range map[string]func([]byte) ([]string, error){
		string(pad("c1-2", 500))[1:]:             parsePadded,
		string(pad("c1-2", 500)) + "!":           parsePadded,
		`{"adds":{"e":["t1"]},"removes":["t1"]}`: parseORSet,
		`{"items":{"a":"b"}}`:                    parseCart,
		`["a"`:                                   parseSet,
		`{"p":{"c1":1}`:                          parseCounter,
	} {
		if got, err := read([]byte(body)); err == nil {
			t.Errorf("%.60s is read as %q", body, got)
		}
	}
	if got, err := parsePadded(pad("c1-2", 500)); err != nil || got[0] != "c1-2" {
		t.Errorf("%q, %v", got, err)
	}
}

// Writes before a drop must be gone. Writes made while the drop propagates may or may not survive.
func TestHistoryAcrossDrop(t *testing.T) {
	put := func(at time.Duration, value string) history.Operation {
		return history.Operation{Kind: history.Put, At: at * time.Second, Values: []string{value}}
	}
	all := []history.Operation{put(1, "before"), put(10, "meanwhile"), put(20, "after")}
	for final, want := range map[string]string{
		"after":           "",
		"meanwhile after": "",
		"meanwhile":       `acknowledged "after" is lost`,
		"before after":    `"before" is present`,
	} {
		b := newTestRun()
		b.dropped = dropTimes{begun: 5 * time.Second, known: 15 * time.Second}
		k := keyName{fleeting, "k"}
		for _, o := range all {
			b.recorder.add(k, o)
		}
		_, wrong := history.Judge(history.Siblings, b.effectiveHistory(k), strings.Fields(final))
		if got := strings.Join(wrong, "; "); (want == "") != (got == "") || !strings.Contains(got, want) {
			t.Errorf("%s: found %q, want %q", final, got, want)
		}
	}
}
