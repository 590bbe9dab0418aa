package subprocess

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"dynamo/internal/assert"
)

func start(t *testing.T, cmd *exec.Cmd) *Process {
	t.Helper()
	p, err := Start(cmd, filepath.Join(t.TempDir(), "log"))
	assert.OK(t, err)
	t.Cleanup(p.Kill)
	return p
}

func TestPollReportsExit(t *testing.T) {
	p := start(t, exec.Command("sh", "-c", "echo starting; echo port in use >&2; exit 3"))
	err := Poll(t.Context(), time.Minute, func(context.Context) error { return errors.New("not ready") }, p)
	if want := "sh exited: exit status 3: port in use"; err == nil || err.Error() != want {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestWaitKillsWhenContextEnds(t *testing.T) {
	p := start(t, exec.Command("sleep", "600"))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := p.Wait(ctx); !errors.Is(err, ErrNoExit) || p.Running() {
		t.Errorf("got %v, running: %t", err, p.Running())
	}
}

func TestRestartKeepsEnvironmentAndLog(t *testing.T) {
	cmd := exec.Command("sh", "-c", "echo $WORD")
	cmd.Env = []string{"WORD=hello"}
	first := start(t, cmd)
	assert.OK(t, first.Wait(t.Context()))
	second, err := first.Restart()
	assert.OK(t, err)
	assert.OK(t, second.Wait(t.Context()))
	if got, want := second.Tail(9), "...lo\nhello\n"; got != want {
		t.Errorf("the log ends with %q, want %q", got, want)
	}
}

func TestKillIncludesChildrenOfIsolatedProcess(t *testing.T) {
	// The pipe stays open as long as the shell or its child is alive.
	r, w, err := os.Pipe()
	assert.OK(t, err)
	defer r.Close()
	cmd := exec.Command("sh", "-c", "sleep 600 & echo >&3; wait")
	cmd.ExtraFiles = []*os.File{w}
	Isolate(cmd)
	p := start(t, cmd)
	assert.OK(t, w.Close())
	assert.OK(t, r.SetReadDeadline(time.Now().Add(time.Minute)))
	_, err = r.Read(make([]byte, 1)) // the child has started
	assert.OK(t, err)

	p.Kill()
	if _, err := io.ReadAll(r); err != nil {
		t.Errorf("the child is still running: %v", err)
	}
}
