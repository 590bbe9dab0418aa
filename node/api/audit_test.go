package api

import (
	"regexp"
	"strings"
	"testing"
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
