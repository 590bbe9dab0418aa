package main

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestChart(t *testing.T) {
	for version, want := range map[string]string{"0.4": "0.4.0", "0.10": "0.10.0", "0.4-dev": "0.4.0-dev", "v1.2.3+x": "1.2.3+x", "test": "0.0.0-test"} {
		if got := chartVersion(version); got != want {
			t.Errorf("chartVersion(%q) = %q, want %q", version, got, want)
		}
	}
	r := release{root: "../..", out: t.TempDir(), version: "0.10", time: time.Unix(1e9, 0)}
	name, err := r.writeChart()
	if err != nil || name != "dynamo-0.10.0.tgz" {
		t.Fatalf("writeChart: %q, %v", name, err)
	}
	if _, err := exec.LookPath("helm"); err != nil {
		t.Skip("SKIPPED: rendering the packaged chart needs helm")
	}
	out, err := exec.Command("helm", "template", filepath.Join(r.out, name), "--set", "metrics.prometheusRule.enabled=true").CombinedOutput()
	if err != nil || !strings.Contains(string(out), `image: "dynamo:0.10"`) || !strings.Contains(string(out), "DynamoNodeDown") {
		t.Errorf("helm template: %v\n%s", err, out)
	}
}
