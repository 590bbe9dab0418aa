package measure

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// A store's child process must not keep writing while the directory is removed.
func TestStopKillsChildProcesses(t *testing.T) {
	dir := t.TempDir()
	var c cluster
	if err := c.run(dir, "sh", "-c", "while :; do echo more >>written; sleep 0.01; done & wait"); err != nil {
		t.Fatal(err)
	}
	written := filepath.Join(dir, "written")
	err := c.ready(t.Context(), func(context.Context) error {
		_, err := os.Stat(written)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	c.stop()
	// A killed process does not exit at once. Wait until the file stops reappearing.
	for deadline := time.Now().Add(time.Minute); os.Remove(written) == nil; time.Sleep(200 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the store's child process is still writing")
		}
	}
}

func TestRestartRunsTheSameCommand(t *testing.T) {
	dir := t.TempDir()
	var c cluster
	defer c.stop()
	if err := c.run(dir, "sh", "-c", "echo started; exec sleep 600"); err != nil {
		t.Fatal(err)
	}
	for starts := 1; starts <= 2; starts++ {
		err := c.ready(t.Context(), func(context.Context) error {
			if log := c.processes[0].Output(); strings.Count(log, "started") < starts {
				return fmt.Errorf("the log is %q", log)
			}
			return nil
		})
		if err := errors.Join(err, c.end(t.Context(), syscall.SIGTERM, []int{0})); err != nil {
			t.Fatal(err)
		}
		if err := c.checkRunning(); err == nil || !strings.HasPrefix(err.Error(), "node 1 of 1 (pid ") {
			t.Fatalf("checkRunning = %v, want an error that names the node", err)
		}
		if err := c.restart([]int{0}); err != nil {
			t.Fatal(err)
		}
	}
}

// Redis rewrites its files in a child process. If that looked idle, the work would fall into another store's turn.
func TestUsageIncludesRunningChildProcesses(t *testing.T) {
	var c cluster
	defer c.stop()
	if err := c.run(t.TempDir(), "sh", "-c", "while :; do :; done & wait"); err != nil {
		t.Fatal(err)
	}
	err := c.readyWithin(t.Context(), 10*time.Second, func(context.Context) error {
		u, err := c.usage()
		if err == nil && u.cpu < 50*time.Millisecond {
			return fmt.Errorf("the store has used only %s of CPU time", u.cpu)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
