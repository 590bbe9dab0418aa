package horizon

import (
	"slices"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/tests/teststate"
)

// limitsFixture is the metadata of a cluster with the single member n1, and a clock that the test advances.
type limitsFixture struct {
	t     *testing.T
	state *cluster.State
	now   time.Time
}

func newLimitsFixture(t *testing.T, settleAfter time.Duration) *limitsFixture {
	f := &limitsFixture{t: t, now: time.Unix(1e9, 0)}
	file := config.Builtin(t.TempDir())
	file.Nodes = slices.Clone(file.Nodes[:1])
	file.Limits.SettleAfter = settleAfter
	f.state = teststate.Open(t, file, f.clock)
	return f
}

func (f *limitsFixture) clock() time.Time { return f.now }

// start returns the tracker of a process that has made no report yet.
func (f *limitsFixture) start(settleAfter time.Duration) *Tracker {
	return New(Options{Self: "n1", SettleAfter: settleAfter, Members: f.state, Store: emptyStore{}, ClusterNow: f.clock})
}

// expect checks the horizon before and after the tracker's reports.
func (f *limitsFixture) expect(tracker *Tracker, want time.Duration) {
	f.t.Helper()
	for range 3 {
		if got := tracker.Horizon(); got != want {
			f.t.Errorf("got the horizon %v, want %v", got, want)
		}
		assert.OK(f.t, tracker.reportLimits(f.t.Context()))
	}
}

// runEpochs does for some time what a node without reports does to the metadata.
func (f *limitsFixture) runEpochs(d time.Duration) {
	for end := f.now.Add(d); f.now.Before(end); f.now = f.now.Add(time.Minute) {
		if f.state.EpochDue() {
			assert.OK(f.t, f.state.BeginCleanEpoch(f.t.Context()))
		}
	}
}

func TestRaisedLimitGrowsWithTime(t *testing.T) {
	f := newLimitsFixture(t, time.Hour)
	f.expect(f.start(time.Hour), time.Hour)
	f.now = f.now.Add(10 * time.Hour)
	f.expect(f.start(time.Hour), time.Hour)
	f.expect(f.start(3*time.Hour), time.Hour)

	f.now = f.now.Add(time.Hour)
	tracker := f.start(5 * time.Hour)
	f.expect(tracker, 2*time.Hour)
	if !tracker.Covers(1, 100*time.Minute) || tracker.Covers(1, 2*time.Hour) {
		t.Error("the limit for retries is not the horizon")
	}
	f.now = f.now.Add(10 * time.Hour)
	f.expect(tracker, 5*time.Hour)

	f.expect(f.start(time.Minute), time.Minute)
	f.expect(f.start(5*time.Hour), time.Minute)
}

func TestLimitOfEarlierReleaseIsInferred(t *testing.T) {
	const earlier = 8 * time.Hour
	for name, c := range map[string]struct{ ran, limit, least, most time.Duration }{
		"nothing was removed":           {5 * time.Hour, 100 * time.Hour, 100 * time.Hour, 100 * time.Hour},
		"the limit stays":               {30 * time.Hour, earlier, earlier, earlier},
		"the limit is raised a little":  {30 * time.Hour, earlier + time.Minute, earlier / 6 * 5, earlier},
		"the limit is raised with that": {30 * time.Hour, 100 * time.Hour, earlier / 6 * 5, earlier},
	} {
		t.Run(name, func(t *testing.T) {
			f := newLimitsFixture(t, earlier)
			f.runEpochs(c.ran)
			tracker := f.start(c.limit)
			got := tracker.Horizon()
			if got < c.least || got > c.most {
				t.Errorf("got the horizon %v, want %v to %v", got, c.least, c.most)
			}
			f.expect(tracker, got)
			f.now = f.now.Add(c.limit)
			f.expect(tracker, c.limit)
		})
	}
}

// After a long stop, one epoch is left, which says nothing about the earlier limit.
func TestUpgradeAfterLongStopKeepsHorizon(t *testing.T) {
	const limit = 8 * time.Hour
	f := newLimitsFixture(t, limit)
	f.runEpochs(30 * time.Hour)
	f.now = f.now.Add(30 * time.Hour)
	f.runEpochs(time.Minute)
	f.expect(f.start(limit), limit)
}
