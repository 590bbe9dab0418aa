package clustercmd_test

import (
	"net/http"
	"strings"
	"testing"

	"dynamo/cmd/dynamo/internal/clitest"
)

func TestStatusNamesFullDisks(t *testing.T) {
	for _, tc := range []struct {
		name, disk string
		full       bool
	}{
		{"below the watermark", `{"free_bytes":4000000,"watermark_bytes":6000000,"full":true}`, true},
		{"just above the watermark", `{"free_bytes":6000100,"watermark_bytes":6000000}`, true},
		{"enough space", `{"free_bytes":60000000,"watermark_bytes":6000000}`, false},
		{"unknown space", `{}`, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			n := clitest.NewFakeNode(t, map[string]http.HandlerFunc{
				"GET /v1/cluster":        clitest.RespondWith(`{"name":"demo","node":"n1"}`),
				"GET /v1/cluster/health": clitest.RespondWith(`{"nodes":[{"id":"n1"},{"id":"n2","disk":` + tc.disk + `}]}`),
			})
			code, out, errs := n.Run(t, "cluster", "status")
			if code != 0 || strings.Contains(out, "warning: the disk of n2 is full") != tc.full {
				t.Errorf("exit %d, want a warning: %t\nstdout: %s\nstderr: %s", code, tc.full, out, errs)
			}
		})
	}
}

func TestStatusWarnsOfEachCertificateOnce(t *testing.T) {
	n := clitest.NewFakeNode(t, map[string]http.HandlerFunc{
		"GET /v1/cluster": clitest.RespondWith(`{"name":"demo","node":"n1","warnings":["renew n1"]}`),
		"GET /v1/cluster/health": clitest.RespondWith(`{"nodes":[{"id":"n1","certificate_warnings":["renew n1"]},
			{"id":"n2","certificate_warnings":["renew n2"]},{"id":"n3"}]}`),
	})
	_, out, errs := n.Run(t, "cluster", "status")
	if strings.Count(out, "warning: renew n1") != 1 || strings.Count(out, "warning: renew n2") != 1 {
		t.Errorf("stdout: %s\nstderr: %s", out, errs)
	}
}

func TestStatusShowsHorizonWarningsOfAllMembers(t *testing.T) {
	n := clitest.NewFakeNode(t, map[string]http.HandlerFunc{
		"GET /v1/cluster": clitest.RespondWith(`{"name":"demo","node":"n1","warnings":["n1 is short"]}`),
		"GET /v1/cluster/health": clitest.RespondWith(`{"nodes":[{"id":"n1","horizon_warnings":["n1 is short"]},
			{"id":"n2","horizon_warnings":["n2 is short"]}]}`),
	})
	_, out, _ := n.Run(t, "cluster", "status")
	if strings.Count(out, "warning: n1 is short") != 1 || strings.Count(out, "warning: n2 is short") != 1 {
		t.Errorf("want each warning once, got:\n%s", out)
	}
}
