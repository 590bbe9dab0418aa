package testcluster

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"

	"dynamo/internal/assert"
	"dynamo/internal/subprocess"
)

// logTailBytes is how much of a log a failed test prints.
const logTailBytes = 16 << 10

// Process is a child process whose output goes to a file.
type Process struct {
	child *subprocess.Process
	// exitExpected is set if the test stopped the process or waited for its exit.
	exitExpected atomic.Bool
}

// StartProcess starts a command, such as "dynamo up", and stops it with SIGTERM when the test
// ends. The output is logged if the test fails.
func StartProcess(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	p, err := startProcess(cmd, filepath.Join(t.TempDir(), "output.log"))
	assert.OK(t, err)
	t.Cleanup(func() {
		err := p.Stop(syscall.SIGTERM)
		if t.Failed() {
			t.Logf("%s: %v\n%s", cmd, err, p.child.Tail(logTailBytes))
		}
	})
	return p
}

func startProcess(cmd *exec.Cmd, logPath string) (*Process, error) {
	child, err := subprocess.Start(cmd, logPath)
	if err != nil {
		return nil, err
	}
	return &Process{child: child}, nil
}

// Pid returns the process ID.
func (p *Process) Pid() int { return p.child.Pid() }

// Running reports whether the process has been started and has not exited. p may be nil.
func (p *Process) Running() bool { return p != nil && p.child.Running() }

// Output returns standard output and standard error so far. For a node it includes earlier runs.
func (p *Process) Output() string { return p.child.Output() }

// Signal sends a signal without waiting for its effect.
func (p *Process) Signal(signal os.Signal) error { return p.child.Signal(signal) }

// Pause sends SIGSTOP and waits until the process has stopped.
func (p *Process) Pause() error { return p.child.Pause() }

// Wait returns the result of exec.Cmd.Wait. It kills a process that does not exit within Timeout.
func (p *Process) Wait() error {
	p.exitExpected.Store(true)
	ctx, cancel := context.WithTimeout(context.Background(), Timeout)
	defer cancel()
	return p.child.Wait(ctx)
}

// Stop sends a signal and waits for the exit. It returns nil if the process was running and exits
// with status 0.
func (p *Process) Stop(signal os.Signal) error {
	if err := p.Signal(signal); err != nil {
		return err
	}
	return p.Wait()
}

// Kill sends SIGKILL and waits for the exit. It does nothing if the process is not running.
func (p *Process) Kill() {
	if p.Running() {
		p.exitExpected.Store(true)
		p.child.Kill()
	}
}

// Poll calls condition until it returns nil. It fails after Timeout or when the process exits.
func (p *Process) Poll(ctx context.Context, condition func(context.Context) error) error {
	return subprocess.Poll(ctx, Timeout, condition, p.child)
}
