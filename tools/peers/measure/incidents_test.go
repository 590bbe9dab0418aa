package measure

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestProberMeasuresTimeWithoutSuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		during := func(from, to time.Duration) bool { return from <= time.Since(start) && time.Since(start) < to }
		errDown := errors.New("down")
		// The fault begins after 3 s. The nodes return after 4 s, and listen after 5 s.
		p := startProber(t.Context(), func(ctx context.Context, node int, kind requestKind, _ int) error {
			switch {
			case kind == listRequest && node == 0: // the other node is enough
				return errDown
			case kind == putRequest && during(3*time.Second, 5*time.Second):
				<-ctx.Done() // later requests do not wait for this one
				return ctx.Err()
			case kind == watchRequest && during(7*time.Second, 8*time.Second):
				return errDown
			case kind == conditionRequest && during(3*time.Second, time.Hour):
				return errDown
			case during(3*time.Second, 5*time.Second):
				return errDown
			}
			return nil
		})
		defer p.stop()
		p.sendTo(0, 1)
		time.Sleep(2500 * time.Millisecond)
		if err := p.checkCalm(start); err != nil {
			t.Errorf("before the fault: %v", err)
		}
		time.Sleep(9500 * time.Millisecond)
		if err := p.checkCalm(start); !errors.Is(err, errDown) {
			t.Errorf("while conditions fail: got %v, want their error", err)
		}
		got := p.outage(start.Add(3*time.Second), start.Add(4*time.Second), start.Add(5*time.Second))
		for kind, want := range map[requestKind]time.Duration{
			getRequest: time.Second, listRequest: time.Second, putRequest: time.Second, watchRequest: 2 * time.Second, conditionRequest: 8 * time.Second,
		} {
			k := got[kind]
			if (k.sinceReturn-want).Abs() > probeInterval || k.sinceListening != k.sinceReturn-time.Second || k.unfinished != (kind == conditionRequest) {
				t.Errorf("%s: got %+v, want %s since the return", kind, k, want)
			}
		}
		if failures, want := got[getRequest].failures, int(2*time.Second/probeInterval); failures != want {
			t.Errorf("got %d failed GETs, want %d", failures, want)
		}
	})
}

func TestIncidentTable(t *testing.T) {
	rounds := map[incident][]outage{}
	for _, in := range incidents() {
		for _, seconds := range []time.Duration{30, 1, 2} {
			get := kindOutage{
				sinceReturn: seconds * time.Second, sinceListening: seconds * time.Second / 2, hasListening: !in.isPause(),
				unfinished: seconds == 30, failures: 2,
			}
			rounds[in] = append(rounds[in], outage{getRequest: get})
		}
	}
	table := incidentTable(200000, 3, []storeOutages{{"dynamo", rounds}})
	const otherKinds = " 0.0 | 0.0 | 0.0 | 0.0 | 0.0 | 0.0 "
	for _, want := range []string{
		"200,000 imported keys",
		"| all are killed and restarted | dynamo | 2.0 |" + otherKinds + "| > 30.0 |\n|  | dynamo, once a quorum listens | 1.0 |" + otherKinds + "| > 15.0 |\n",
		"| two pause for 1 s | dynamo | 2.0 (6 failed) |",
	} {
		if !strings.Contains(table, want) {
			t.Errorf("the table lacks %q:\n%s", want, table)
		}
	}
}

func TestUsageErrorsOfIncidents(t *testing.T) {
	for _, args := range []string{"-stores redis", "-keys 0", "-rounds 0", "-limit 1s", "-modes mixed", "rest"} {
		if _, err := parseIncidents(strings.Fields(args), io.Discard); !errors.As(err, new(usageError)) {
			t.Errorf("parseIncidents(%q) = %v, want a usage error", args, err)
		}
	}
}
