package api

import (
	"encoding/json"
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/config"
)

func TestAuditLog(t *testing.T) {
	h := start(t, withAdminToken)
	const token = "Authorization: Bearer ops-secret"
	h.do(t, "POST", "/v1/cluster/remove?timeout=5s", `{"id":"n2"}`, token, "X-Request-Id: r1", "X-Forwarded-For: 192.0.2.7").want(t, 202)
	h.do(t, "DELETE", "/v1/keyspaces/ks?token=ops-secret", "", "X-Request-Id: r2").want(t, 401)
	h.do(t, "PUT", "/v1/kv/ks/k", "v", token).want(t, 204)
	log := h.log.String()
	for _, want := range []string{
		`INFO .* request_id=r1 .* client=127.0.0.1:\d+ token=ops audit=true forwarded_for=192.0.2.7 query="timeout=5s" body=.*n2`,
		`INFO .* request_id=r2 .* status=401 .* audit=true`,
	} {
		if !regexp.MustCompile(want).MatchString(log) {
			t.Errorf("no match for %s in:\n%s", want, log)
		}
	}
	if strings.Count(log, "audit=true") != 2 || strings.Contains(log, "ops-secret") {
		t.Errorf("want two audit records without token values:\n%s", log)
	}
}

// auditRecord returns the audit record of a request, from a log in JSON.
func auditRecord(t *testing.T, log *logBuffer, id string) map[string]any {
	t.Helper()
	for line := range strings.Lines(log.String()) {
		var record map[string]any
		assert.OK(t, json.Unmarshal([]byte(line), &record))
		if record["request_id"] == id && record["audit"] == true {
			return record
		}
	}
	t.Fatalf("request %s has no audit record:\n%s", id, log)
	return nil
}

func withJSONLog(log *logBuffer) func(*Options) {
	return func(o *Options) { o.Logger = slog.New(slog.NewJSONHandler(log, nil)) }
}

func TestEveryAdminRouteIsAudited(t *testing.T) {
	var log logBuffer
	h := start(t, withAdminToken, withJSONLog(&log))
	for _, r := range h.routes {
		for _, e := range r.endpoints {
			if e.role != config.RoleAdmin {
				continue
			}
			id := e.method + r.pattern
			path := strings.NewReplacer("{keyspace}", "ks", "{key}", "alice").Replace(r.pattern)
			h.do(t, e.method, path, "", "X-Request-Id: "+id).want(t, 401)
			record := auditRecord(t, &log, id)
			for name, want := range map[string]string{"keyspace": "ks", "key": "alice"} {
				if strings.Contains(r.pattern, "{"+name+"}") && record[name] != want {
					t.Errorf("%s: got %v, want the %s", id, record, name)
				}
			}
		}
	}
}

func TestAuditNamesTheObject(t *testing.T) {
	var log logBuffer
	h := start(t, withAdminToken, withJSONLog(&log))
	const token = "Authorization: Bearer ops-secret"
	const moduleSum = "120970d812836f19888625587a4606a5ad23cef31c8684e601771552548fc6b9" // of "module"
	for i, c := range []struct {
		method, target, body, header string
		field                        string
		want                         any
	}{
		{"DELETE", "/v1/history/ks/a%0Alevel=INFO%22", "", "Accept: */*", "key", "a\nlevel=INFO\""},
		{"DELETE", "/v1/history/ks/?key=..", "", "Accept: */*", "key", ".."},
		{"DELETE", "/v1/history/ks/%FF%00", "", "Accept: */*", "key_base64", "/wA="},
		{"DELETE", "/v1/history/ks/k?misspelled=1", "", token, "key", "k"},
		{"DELETE", "/v1/history/ks/k", "", "Accept: */*", "change", true},
		{"GET", "/v1/keyspaces/ks/resolver/shadow", "", token, "change", false},
		{"PUT", "/v1/keyspaces/ks/resolver?builtin=cart", "", token, "sha256", "feed"},
		{"PUT", "/v1/keyspaces/ks/resolver?check=none", "module", token, "body_sha256", moduleSum},
		{"POST", "/v1/keyspaces/ks/resolver/shadow", `{"sha256":"beef"}`, token, "sha256", "beef"},
		{"POST", "/v1/keyspaces/ks/resolver/try", `{"stored":true,"key":"ann"}`, token, "key", "ann"},
	} {
		id := strconv.Itoa(i)
		h.do(t, c.method, c.target, c.body, c.header, "X-Request-Id: "+id)
		if record := auditRecord(t, &log, id); record[c.field] != c.want {
			t.Errorf("%s %s: got %v, want %s=%q", c.method, c.target, record, c.field, c.want)
		}
	}
}
