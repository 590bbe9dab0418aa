package testcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"dynamo/internal/assert"
)

// Process is a child process whose output goes to a file.
type Process struct {
	cmd     *exec.Cmd
	logPath string
	waiter  sync.WaitGroup
	exited  chan struct{} // closed once err is set
	err     error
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
			t.Logf("%s: %v\n%s", cmd, err, tail(p.Output()))
		}
	})
	return p
}

func startProcess(cmd *exec.Cmd, logPath string) (*Process, error) {
	log, err := os.OpenFile(logPath, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close() // the child has its own descriptor
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", cmd, err)
	}
	p := &Process{cmd: cmd, logPath: logPath, exited: make(chan struct{})}
	p.waiter.Go(func() {
		p.err = cmd.Wait()
		close(p.exited)
	})
	return p, nil
}

// Pid returns the process ID.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Running reports whether the process has been started and has not exited. p may be nil.
func (p *Process) Running() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// Output returns standard output and standard error so far. For a node it includes earlier runs.
func (p *Process) Output() string {
	b, err := os.ReadFile(p.logPath)
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// Signal sends a signal without waiting for its effect.
func (p *Process) Signal(signal os.Signal) error { return p.cmd.Process.Signal(signal) }

// Pause sends SIGSTOP and waits until the process has stopped. On a busy machine, its threads run on for some
// milliseconds after the signal was sent.
func (p *Process) Pause() error {
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	var status syscall.WaitStatus
	if _, err := syscall.Wait4(p.cmd.Process.Pid, &status, syscall.WUNTRACED, nil); err != nil {
		return fmt.Errorf("waiting for %s to stop: %w", p.cmd, err)
	}
	if !status.Stopped() {
		return fmt.Errorf("%s has exited instead of stopping", p.cmd)
	}
	return nil
}

// Wait returns the result of exec.Cmd.Wait. It kills a process that does not exit within Timeout.
func (p *Process) Wait() error {
	p.exitExpected.Store(true)
	defer p.waiter.Wait()
	select {
	case <-p.exited:
		return p.err
	case <-time.After(Timeout):
		return errors.Join(fmt.Errorf("%s did not exit within %v", p.cmd, Timeout), p.Signal(os.Kill))
	}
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
		_ = p.Stop(os.Kill) // "signal: killed"
		p.waiter.Wait()
	}
}

// Poll calls condition until it returns nil. It fails after Timeout or when the process exits.
func (p *Process) Poll(ctx context.Context, condition func(context.Context) error) error {
	var exitErr error
	err := Poll(ctx, Timeout, func(ctx context.Context) error {
		if !p.Running() {
			exitErr = fmt.Errorf("the process exited: %s", p.cmd.ProcessState)
			return nil
		}
		return condition(ctx)
	})
	return errors.Join(exitErr, err)
}

// tail shortens a log for a failure message.
func tail(log string) string {
	const maxBytes = 16 << 10
	if len(log) > maxBytes {
		return "..." + log[len(log)-maxBytes:]
	}
	return log
}
