package api

import (
	"context"
	"strings"
	"testing"

	"dynamo/node/model/quorum"
	"dynamo/node/problem"
	"dynamo/node/schema"
)

func TestAdvice(t *testing.T) {
	failures := map[string]error{
		"isolated": quorum.Unmet("the request", 1, 2, nil),
		"down":     quorum.Unmet("the request", 0, 1, nil),
		"plain":    &problem.Error{Code: problem.MethodNotAllowed},
		"refused":  &problem.Error{Code: problem.OperationRefused, Detail: "out of stock"},
	}
	h := start(t, func(o *Options) {
		o.KV.(*fakeKV).before = func(_ context.Context, key []byte) error { return failures[string(key)] }
	})
	const curl = "User-Agent: curl/8.5.0"
	for _, c := range []struct {
		method, path, body, header string
		detailEnd, hint            string
	}{
		// Clients compare this detail, to tell a wrong endpoint from a missing key.
		{"GET", "/v1", "", curl, problem.UnknownPathDetail, "/v1/kv/KEYSPACE/KEY"},
		{"GET", "/health", "", curl, problem.UnknownPathDetail, "/healthz"},
		{"PUT", "/v1/kv/hello", "world", curl, putAdvice, ""},
		{"POST", "/v1/kv/ks/plain", "{}", curl, putAdvice, ""},
		{"POST", "/v1/kv/ks/refused", "{}", curl, "out of stock", putAdvice},
		{"PUT", "/v1/keyspaces/ks/resolver", "", curl, uploadAdvice, ""},
		{"PUT", "/v1/keyspaces/ks/resolver", "", "User-Agent: other", "builtin=NAME", ""},
		{"GET", "/v1/kv/ks/isolated", "", curl, "r=1 to read from one replica, which may be stale", ""},
		{"PUT", "/v1/kv/ks/isolated", "{}", curl, "w=1 and r=1 to write to one replica, which is less durable", ""},
		{"PUT", "/v1/kv/ks/isolated", "{}", "If-None-Match: *", "1 answered", ""},
		{"PUT", "/v1/kv/ks/down", "{}", curl, "0 answered", ""},
	} {
		var got schema.Problem
		h.do(t, c.method, c.path, c.body, c.header).json(t, &got)
		if !strings.HasSuffix(got.Detail, c.detailEnd) || !strings.Contains(got.Hint, c.hint) {
			t.Errorf("%+v: got the detail %q and the hint %q", c, got.Detail, got.Hint)
		}
	}
}
