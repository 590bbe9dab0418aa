package variable

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"dynamo/sim/oracle"
)

// newTestWriter returns the writer w0, without a cluster.
func newTestWriter(now *time.Time) *writer {
	w := New(Options{
		Now:         func() time.Time { return *now },
		MayConflict: func(string) bool { return false },
		Violation:   func(_, _, _ string) {},
	})
	return w.addWriterLocked(Rules, usesMajorities)
}

func TestCompare(t *testing.T) {
	now := time.Unix(1e9, 0)
	meta := map[string]string{"a": "b"}
	want := state{exists: true, document: document{Tags: []string{"a"}}, meta: meta, deadline: interval{now, now.Add(time.Second)}}
	body := func(s string) func(*oracle.Response) { return func(r *oracle.Response) { r.Body = []byte(s) } }
	for _, tc := range []struct {
		name   string
		change func(*oracle.Response)
		wrong  bool
	}{
		{"equal", func(*oracle.Response) {}, false},
		{"empty collections", body(`{"w0":{"tags":["a"],"items":{},"lines":[]}}`), false},
		{"lost removal", body(`{"w0":{"tags":["a","b"]}}`), true},
		{"counter of zero", body(`{"w0":{"tags":["a"],"items":{"a":0}}}`), true},
		{"unknown field", body(`{"w0":{"tags":["a"],"x":1}}`), true},
		{"other writer", body(`{"w0":{"tags":["a"]},"w1":{}}`), true},
		{"lost deadline", func(r *oracle.Response) { r.Expires = time.Time{} }, true},
		{"later deadline", func(r *oracle.Response) { r.Expires = now.Add(time.Minute) }, true},
		{"lost metadata", func(r *oracle.Response) { r.Meta = nil }, true},
		{"no value", func(r *oracle.Response) { r.Status, r.Code = http.StatusNotFound, "not_found" }, true},
		{"siblings", func(r *oracle.Response) { r.Status, r.ResolverError = http.StatusMultipleChoices, "history_missing" }, true},
	} {
		r := oracle.Response{Status: http.StatusOK, Body: []byte(`{"w0":{"tags":["a"]}}`), Meta: meta, Expires: now}
		tc.change(&r)
		c := newTestWriter(&now)
		c.compare(answer{Response: r}, want)
		if c.failed != tc.wrong {
			t.Errorf("%s: violation is %t, want %t", tc.name, c.failed, tc.wrong)
		}
	}
}

func TestMarksNeedCause(t *testing.T) {
	for _, r := range []oracle.Response{{Inexact: partial}, {Deferred: 1}} {
		for _, tc := range []struct {
			quorums          string
			disturbed, wrong bool
		}{{defaultQuorums, true, false}, {defaultQuorums, false, true}, {majorityQuorums, true, true}} {
			c := newTestWriter(new(time.Time))
			q := c.newAnyOperation().request
			q.quorums = tc.quorums
			c.checkMarks(q, answer{Response: r, disturbed: tc.disturbed})
			if c.failed != tc.wrong {
				t.Errorf("%v %s with %+v: violation is %t", r, r.Inexact, tc, c.failed)
			}
		}
	}
}

func TestCoverage(t *testing.T) {
	now := time.Unix(1e9, 0)
	w := newTestWriter(&now).w
	w.BeginFault("kill")()
	w.BeginFault("cut")
	for _, k := range allKinds() {
		if k.name != "purge" {
			w.countWriteLocked(k.name, now)
		}
	}
	w.countWriteLocked("purge", now.Add(2*recoveryTime))
	total := w.Coverage()
	if err := total.Check(); err == nil || !strings.HasSuffix(err.Error(), ": purge under kill") {
		t.Errorf("got %v, want only purge under kill", err)
	}
	total.Add(Coverage{"kill": {"purge": 1}})
	if err := total.Check(); err != nil {
		t.Error(err)
	}
}
