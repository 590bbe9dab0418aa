package status

import (
	"context"
	"strings"
	"testing"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
)

type fakeMembers struct{ Members }

func (fakeMembers) Distance(string) time.Duration { return 0 }
func (fakeMembers) Observe(string, error)         {}

func TestAskMember(t *testing.T) {
	const ready = `{"ready":true,"hints":[],"remembers":true}`
	down := &peer.UnreachableError{Cause: peer.ErrClosed}
	for _, tc := range []struct {
		name, report         string
		healthErr, surveyErr error
		reached              bool
		want                 string
	}{
		{name: "reaches this node", report: ready, reached: true},
		{name: "does not reach this node", report: ready, want: "n2 cannot reach it"},
		{name: "its call hangs", report: ready, surveyErr: context.DeadlineExceeded, want: "n2 cannot reach it"},
		{name: "stops in between", report: ready, surveyErr: down},
		{name: "not ready", report: `{"ready":false}`},
		{name: "starting", healthErr: &problem.Error{Code: problem.NotReady}},
		{name: "stopped", healthErr: down},
		{name: "slow", healthErr: context.DeadlineExceeded, want: "n2 has not reported its hints"},
		{name: "overloaded", healthErr: &problem.Error{Code: problem.Overloaded}, want: "n2 has not reported its hints"},
		{name: "unreadable report", report: "{", want: "n2 has not reported its hints"},
	} {
		s := &Reporter{Self: "n1", Members: fakeMembers{}}
		s.Transport = peer.TransportFunc(func(_ context.Context, _ string, m wire.Message) (wire.Message, error) {
			if survey, ok := m.(*wire.Survey); ok {
				return &wire.SurveyReply{Reached: tc.reached && survey.Probe == "n1"}, tc.surveyErr
			}
			return &wire.HealthReply{Report: []byte(tc.report)}, tc.healthErr
		})
		if _, got := s.askMember(t.Context(), "n2"); !strings.HasPrefix(got, tc.want) || (tc.want == "" && got != "") {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
	}
}
