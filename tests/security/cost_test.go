package security

import (
	"encoding/json"
	"os/exec"
	"testing"

	"dynamo/internal/assert"
)

// BenchmarkTLSCost runs "dynamo bench" against two clusters of three nodes, one of them with TLS.
// Each iteration measures both twice, in mirrored order, so that drift affects them equally.
func BenchmarkTLSCost(b *testing.B) {
	plain, secure := &measurement{cluster: newCluster(b, 3, "")}, &measurement{cluster: newCluster(b, 3, "")}
	b.Setenv("DYNAMO_CA", secure.EnableTLS())
	for _, m := range []*measurement{plain, secure} {
		m.Start()
		m.WaitReady()
		warmUp := *m
		warmUp.measure("2s")
	}
	for b.Loop() {
		for _, m := range []*measurement{plain, secure, secure, plain} {
			m.measure("10s") // long enough to amortize the handshakes of each run
		}
	}
	b.ReportMetric(0, "ns/op")
	for name, m := range map[string]*measurement{"plain": plain, "tls": secure} {
		b.ReportMetric(m.throughput(), name+"-req/s")
		b.ReportMetric(1e6*m.cpuSeconds/m.requests, name+"-node-cpu-µs/req")
	}
	b.ReportMetric(100*(1-secure.throughput()/plain.throughput()), "%-throughput-lost")
}

// measurement accumulates the runs against one cluster.
type measurement struct {
	*cluster
	requests, seconds, cpuSeconds float64
}

func (m *measurement) throughput() float64 { return m.requests / m.seconds }

func (m *measurement) measure(duration string) {
	cmd := exec.Command(m.Binary, "bench", "--clients", "64", "--duration", duration, "-o", "json")
	for _, n := range m.Nodes {
		cmd.Args = append(cmd.Args, "--endpoint", n.URL())
		m.cpuSeconds -= m.Metric(n.ID, "process_cpu_seconds_total")
	}
	out, err := cmd.Output()
	assert.OK(m.t, err)
	for _, n := range m.Nodes {
		m.cpuSeconds += m.Metric(n.ID, "process_cpu_seconds_total")
	}
	var result struct {
		Seconds float64
		Failed  int
		Ops     []struct{ Count float64 }
	}
	assert.OK(m.t, json.Unmarshal(out, &result))
	if result.Failed > 0 {
		m.t.Fatalf("requests failed: %s", out)
	}
	m.seconds += result.Seconds
	m.requests += result.Ops[len(result.Ops)-1].Count // the last row is the total
}
