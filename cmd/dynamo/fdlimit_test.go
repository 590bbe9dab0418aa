package main

import (
	"bytes"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// Idle connections must not use up the file descriptors that the database needs, even if
// max_connections exceeds the process limit.
func TestIdleConnectionsDoNotExhaustDescriptors(t *testing.T) {
	t.Parallel()
	const files, mib = 256, 80
	p := newProcesses(t, 1)
	p.setLimits(map[string]string{"max_connections": "5000"})
	p.Node("n1").Command = withShellSetup(fmt.Sprint("ulimit -n ", files))
	p.Start("n1")
	p.WaitReady("n1")
	c := &http.Client{Timeout: testcluster.Timeout, Transport: &http.Transport{MaxConnsPerHost: 1}}
	put := func(i int) error {
		req, err := http.NewRequest(http.MethodPut, fmt.Sprintf("%s/v1/kv/notes/k%d", p.Node("n1").URL(), i), bytes.NewReader(make([]byte, 1<<20)))
		if err != nil {
			return err
		}
		resp, err := c.Do(req)
		if err != nil {
			return err
		}
		if err := resp.Body.Close(); err != nil || resp.StatusCode != http.StatusNoContent {
			return fmt.Errorf("status %d, %v", resp.StatusCode, err)
		}
		return nil
	}
	assert.OK(t, put(0))
	var idle []net.Conn
	defer func() {
		for _, c := range idle {
			_ = c.Close()
		}
	}()
	for range files {
		nc, err := net.DialTimeout("tcp", p.Node("n1").HTTP, testcluster.Timeout)
		assert.OK(t, err)
		idle = append(idle, nc)
	}
	for i := range mib {
		if err := put(i); err != nil {
			t.Fatalf("value %d: %v", i, err)
		}
	}
	if log := p.Node("n1").Output(); strings.Contains(log, "too many open files") || !strings.Contains(log, "max_connections") {
		t.Error("the log does not mention max_connections, or the node has run out of files")
	}
	p.Stop("n1")
}
