//go:build unix

package main

import (
	"context"
	"errors"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// unusablePipe returns the write end of a pipe whose reader has ended, or else has stopped reading when it was full.
func unusablePipe(t *testing.T, closed bool) *os.File {
	t.Helper()
	r, w, err := os.Pipe()
	assert.OK(t, err)
	t.Cleanup(func() { _, _ = r.Close(), w.Close() }) // r may be closed already
	if closed {
		assert.OK(t, r.Close())
		return w
	}
	fd := int(w.Fd())
	assert.OK(t, syscall.SetNonblock(fd, true))
	for err == nil {
		_, err = syscall.Write(fd, []byte{0})
	}
	assert.OK(t, syscall.SetNonblock(fd, false))
	return w
}

func TestUnusableLogStopsNothing(t *testing.T) {
	for _, c := range []struct {
		name, command string
		closed        bool
	}{
		{"serve with a closed log", "serve --node n1", true},
		{"serve with a stalled log", "serve --node n1", false},
		{"up with a closed log", "up", true},
		{"up with a stalled log", "up", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			p := newProcesses(t, 1)
			args := append(strings.Fields(c.command), "-f", p.File, "--log-level", "debug")
			cmd := withShellSetup("exec >&3 2>&3")(p.Binary, args...)
			cmd.ExtraFiles = []*os.File{unusablePipe(t, c.closed)}
			process := testcluster.StartProcess(t, cmd)
			assert.OK(t, process.Poll(t.Context(), func(ctx context.Context) error {
				_, err := p.Client().Do(ctx, client.Request{Method: http.MethodGet, Path: "/readyz"})
				return err
			}))
			// At this level each request has a line, so together they would fill the pipe from a node to "up".
			for range 1000 {
				p.Get("n1", "notes", "k", client.CallOptions{})
			}
			if c.closed && c.command != "up" && p.Metric("n1", "dynamo_log_dropped_lines_total") == 0 {
				t.Error("the dropped lines were not counted")
			}
			assert.OK(t, process.Stop(syscall.SIGTERM))
		})
	}
}

func TestStalledLogDoesNotBlockAFailure(t *testing.T) {
	t.Parallel()
	cmd := withShellSetup("exec >&3 2>&3")(builder.Binary(t), "serve", "--node", "n1", "-f", "missing.yaml")
	cmd.ExtraFiles = []*os.File{unusablePipe(t, false)}
	err := testcluster.StartProcess(t, cmd).Wait()
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 1 {
		t.Errorf("got %v, want exit status 1", err)
	}
}
