package api

import (
	"context"
	"errors"
	"testing"

	"dynamo/node/problem"
)

func TestNodeThatCannotServeClosesConnections(t *testing.T) {
	const line = `{"op":"get","key":"k"}`
	failure := errors.New("failure")
	for name, tc := range map[string]struct {
		ready, quorum, majority error
		code                    problem.Code
		closes                  bool
	}{
		"removed":             {ready: failure, code: problem.NotReady, closes: true},
		"isolated":            {quorum: failure, code: problem.QuorumUnmet, closes: true},
		"in a minority":       {majority: failure, code: problem.QuorumUnmet, closes: true},
		"one key unavailable": {code: problem.QuorumUnmet},
		"overloaded":          {quorum: failure, code: problem.Overloaded},
		"invalid request":     {quorum: failure, code: problem.BadRequest},
	} {
		h := start(t, func(o *Options) {
			o.Ready = func() error { return tc.ready }
			o.Quorum = func() error { return tc.quorum }
			o.Majority = func() error { return tc.majority }
			o.KV.(*fakeKV).before = func(context.Context, []byte) error { return &problem.Error{Code: tc.code} }
		})
		get, batch := dial(t, h.addr), dial(t, h.addr)
		get.send("GET /v1/kv/ks/k HTTP/1.1\r\nHost: x\r\n\r\n")
		if got := get.read("GET").Close; got != tc.closes {
			t.Errorf("%s: closed after a GET: %v", name, got)
		}
		batch.send("POST /v1/kv/ks HTTP/1.1\r\nHost: x\r\nContent-Type: application/x-ndjson\r\nContent-Length: %d\r\n\r\n%s", len(line), line)
		if got := batch.read("POST"); got.Close != tc.closes || got.StatusCode != 200 {
			t.Errorf("%s: a batch got %d, closed: %v", name, got.StatusCode, got.Close)
		}
	}
}
