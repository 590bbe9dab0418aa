package watch

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

const acceptPulses = "text/event-stream; pulse=1"

// openLines returns the lines of a watch through n1.
func (c cluster) openLines(t testing.TB, protocol, accept string) *bufio.Scanner {
	conn, err := net.Dial("tcp", c.Node("n1").HTTP)
	assert.OK(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	assert.OK(t, conn.SetDeadline(time.Now().Add(testcluster.Timeout)))
	_, err = fmt.Fprintf(conn, "GET /v1/watch/latest %s\r\nHost: n1\r\nAccept: %s\r\n\r\n", protocol, accept)
	assert.OK(t, err)
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	assert.OK(t, err)
	if resp.StatusCode != http.StatusOK {
		t.Fatalf("the watch got the status %d", resp.StatusCode)
	}
	return bufio.NewScanner(resp.Body)
}

func TestPulsesComeOnlyOnRequest(t *testing.T) {
	c := newCluster(t, 3, nil).start()
	pulsesBefore := func(lines *bufio.Scanner, want string) (pulses int) {
		for lines.Scan() && lines.Text() != want {
			if lines.Text() == ": pulse" {
				pulses++
			}
		}
		if lines.Text() != want {
			t.Fatalf("the stream ended before %q: %v", want, lines.Err())
		}
		return pulses
	}
	plain := c.openLines(t, "HTTP/1.1", "text/event-stream")
	for _, lines := range []*bufio.Scanner{
		c.openLines(t, "HTTP/1.1", acceptPulses),
		c.openLines(t, "HTTP/1.0", `*/*, text/event-stream;Pulse="1"`),
	} {
		if pulsesBefore(lines, "event: ready") == 0 {
			t.Error("the stream does not begin with a pulse")
		}
		pulsesBefore(lines, ": pulse")
	}
	c.put(t, "latest", "k", "v")
	if n := pulsesBefore(plain, "event: change"); n != 0 {
		t.Errorf("a plain watch got %d pulses", n)
	}
}

// BenchmarkIdleWatches measures the CPU time of a node with 1,000 watches that get no changes.
func BenchmarkIdleWatches(b *testing.B) {
	for name, accept := range map[string]string{"heartbeats": "text/event-stream", "pulses": acceptPulses} {
		b.Run(name, func(b *testing.B) {
			c := newCluster(b, 3, nil).start()
			for range 1000 {
				c.openLines(b, "HTTP/1.1", accept)
			}
			before := c.Metric("n1", "process_cpu_seconds_total")
			periods := time.Tick(30 * time.Second) // two heartbeats each
			for b.Loop() {
				<-periods
			}
			used := c.Metric("n1", "process_cpu_seconds_total") - before
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(1000*used/b.Elapsed().Seconds(), "cpu-ms/s")
		})
	}
}
