package oracle

import (
	"net/http"
	"testing"
	"time"
)

func TestCheckResponse(t *testing.T) {
	var (
		get       = Request{Method: http.MethodGet}
		put       = Request{Method: http.MethodPut, Context: "c"}
		post      = Request{Method: http.MethodPost}
		postAfter = Request{Method: http.MethodPost, Context: "c"}

		siblings    = Response{Status: http.StatusMultipleChoices, Context: "d", ResolverError: historyMissing}
		deferred    = Response{Status: http.StatusOK, Context: "d", Deferred: 1}
		stored      = Response{Status: http.StatusNoContent, Context: "d"}
		resolved    = Response{Status: http.StatusNoContent, Context: "d", Inexact: "resolved"}
		noContext   = Response{Status: http.StatusNoContent, Context: "d", Inexact: "no-context"}
		conflict    = Response{Status: http.StatusConflict, Code: "conflict"}
		stale       = Response{Status: http.StatusConflict, Code: "stale_context"}
		unreachable = Response{Status: http.StatusServiceUnavailable, Code: historyUnreachable}
	)
	for _, tc := range []struct {
		name string
		exchange
		mayConflict, permitted bool
	}{
		{"siblings", exchange{request: get, response: siblings}, false, false},
		{"siblings without history", exchange{request: get, response: siblings}, true, true},
		{"conflict", exchange{request: post, response: conflict}, false, false},
		{"conflict without history", exchange{request: post, response: conflict}, true, true},
		{"stale context", exchange{request: put, response: stale}, false, false},
		{"deferred in a partition", exchange{request: get, response: deferred, network: Partitioned}, false, true},
		{"deferred without a fault", exchange{request: get, response: deferred, network: Connected}, false, false},
		{"refused write", exchange{request: put, response: unreachable}, true, false},
		{"refused chained write", exchange{request: put, response: unreachable, basis: basis{chained: true}}, false, true},
		{"refused expired write", exchange{request: put, response: unreachable, basis: basis{at: -time.Hour}}, false, true},
		{"refused read before detection", exchange{request: get, response: unreachable}, false, true},
		{"refused read after detection", exchange{request: get, response: unreachable, network: Partitioned}, false, false},
		{"refused operation", exchange{request: post, response: unreachable, network: Partitioned}, false, false},
		{"refused operation with a context", exchange{request: postAfter, response: unreachable, network: Partitioned}, false, true},
		{"marked resolution", exchange{request: put, response: resolved, basis: basis{conflict: historyMissing}}, true, true},
		{"unmarked resolution", exchange{request: put, response: stored, basis: basis{conflict: historyMissing}}, true, false},
		{"change marked as a resolution", exchange{request: put, response: resolved}, true, false},
		{"change marked as blind", exchange{request: put, response: noContext, basis: basis{key: Key}}, false, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var violation string
			New(Options{
				ContextLifetime: time.Hour,
				Healthy:         func() bool { return false },
				MayConflict:     func() bool { return tc.mayConflict },
				Elapsed:         func() time.Duration { return 0 },
				Violation:       func(_, detail string) { violation = detail },
			}).checkResponse(&tc.exchange)
			if (violation == "") != tc.permitted {
				t.Errorf("violation = %q, want permitted = %t", violation, tc.permitted)
			}
		})
	}
}
