package repair

import (
	"context"
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/node/storage/store"
)

// hintReports answers health requests for members that have kept a hint since oldest, unless that is
// zero.
type hintReports struct {
	oldest time.Time
	down   bool
}

func (h *hintReports) Call(context.Context, string, wire.Message) (wire.Message, error) {
	if h.down {
		return nil, errUnreachable
	}
	var report schema.HealthReport
	if !h.oldest.IsZero() {
		report.Hints = []schema.HintsKept{{Count: 1, OldestSeconds: time.Since(h.oldest).Seconds()}}
	}
	b, err := json.Marshal(report)
	return &wire.HealthReply{Report: b}, err
}

func TestLag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := newCollectingRepairer(t, 0, 0)
		members := &hintReports{}
		r.opts.Transport = members
		equal, differing := store.TreeID{Partition: 1}, store.TreeID{Partition: 2}
		const step = 5 * time.Second
		for i, tt := range []struct {
			name string
			// pass completes an anti-entropy pass. hint and down are the members' state at the call.
			pass, hint, down bool
			want             time.Duration
		}{
			{name: "at the start", want: r.opts.SettleAfter},
			{name: "without a pass", want: r.opts.SettleAfter},
			{name: "after a pass", pass: true, want: 2 * step},
			{name: "a hint appears", pass: true, hint: true, want: step},
			{name: "the hint stays", pass: true, hint: true, want: step},
			{name: "passes do not find the hint", pass: true, hint: true, want: 2 * step},
			{name: "the hint is delivered after the pass", pass: true, want: 3 * step},
			{name: "the next pass finds it", pass: true, down: true, want: step},
			{name: "a member does not report", pass: true, down: true, want: 2 * step},
		} {
			if i > 0 {
				time.Sleep(step)
			}
			if tt.pass {
				peer := &peerComparison{}
				peer.fail(&problem.Error{Code: problem.DiskFull}, differing)
				r.recordPass(time.Now().Add(-time.Second), []*peerComparison{peer})
			}
			members.down = tt.down
			if !tt.hint {
				members.oldest = time.Time{}
			} else if members.oldest.IsZero() {
				members.oldest = time.Now()
			}
			if lag := r.Lag(t.Context()); lag(equal) != tt.want || lag(differing) != r.opts.SettleAfter {
				t.Errorf("%s: Lag = %v, want %v; for a tree that still differs, %v", tt.name, lag(equal), tt.want, lag(differing))
			}
		}
	})
}
