package api

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

// changedHistory has a key for which no condition holds.
type changedHistory struct{ History }

func (changedHistory) Now() time.Time { return time.Now() }

func (changedHistory) Revert(_ context.Context, _ coordinator.ReadRequest, _ time.Time, cond coordinator.Condition, _ bool) (schema.Correction, error) {
	if cond.IfMatch != "" || cond.IfNoneMatch {
		return schema.Correction{}, &problem.Error{Code: problem.PreconditionFailed, Detail: "the key has changed"}
	}
	return schema.Correction{Outcome: schema.CorrectionChanged}, nil
}

// No route that may change something runs in spite of a false condition.
func TestConditionsAreNeverIgnored(t *testing.T) {
	h := start(t, func(o *Options) { o.Faults, o.History = newFakeAdmin(), changedHistory{} })
	h.setResolver("ks", "feed")
	h.do(t, "PUT", "/v1/kv/ks/k", "v").want(t, 204)
	for _, r := range h.table() {
		path := strings.NewReplacer("{keyspace}", "ks", "{key}", "k").Replace(r.pattern)
		for _, e := range r.endpoints {
			if e.method == get {
				continue
			}
			body, contentType := "{}", "Content-Type: "+mediaJSON
			switch {
			case e.body == bodyNone:
				body = ""
			case e.method == patch:
				contentType = "Content-Type: " + mediaMergePatch
			}
			query := ""
			if slices.Contains(e.params, "revert_to") {
				query = "?revert_to=2000-01-01T00:00:00Z"
			}
			for name, value := range map[string]string{
				headerIfMatch: `"no"`, headerIfNoneMatch: "*", headerIfUnmodifiedSince: "Mon, 01 Jan 1990 00:00:00 GMT",
			} {
				t.Run(e.method+" "+path+" "+name, func(t *testing.T) {
					a := h.do(t, e.method, path+query, body, contentType, name+": "+value)
					if slices.Contains(e.conditions, name) {
						a.problem(t, 412, "precondition_failed")
					} else if p := a.problem(t, 400, "bad_request"); !strings.Contains(p["detail"].(string), "does not support "+name) {
						t.Errorf("rejected for another reason: %v", p)
					}
				})
			}
		}
	}
	if call := h.admin.last(); call != "" {
		t.Errorf("a refused request made the call %q", call)
	}
}

func TestResolverPreconditions(t *testing.T) {
	h := start(t)
	const path = "/v1/keyspaces/ks/resolver"
	h.do(t, "PUT", path, "m", "If-Match: *").problem(t, 412, "precondition_failed")
	h.do(t, "DELETE", path, "", "If-Match: *").problem(t, 412, "precondition_failed")
	h.do(t, "PUT", path, "m", "If-None-Match: *").want(t, 200)
	h.setResolver("ks", "feed")
	h.do(t, "PUT", path, "m", "If-Match: *").want(t, 200)
	h.do(t, "DELETE", path, "", "If-Match: *").want(t, 204)
	h.do(t, "DELETE", "/v1/keyspaces/none/resolver", "", "If-Match: *").problem(t, 404, "keyspace_unknown")
}

func (h *testServer) setResolver(keyspace, sha256 string) {
	h.admin.mu.Lock()
	defer h.admin.mu.Unlock()
	info := h.admin.spaces[keyspace]
	info.Resolver = sha256
	h.admin.spaces[keyspace] = info
}
