// Package subprocess starts, watches and stops the servers of tests, examples and tools.
package subprocess

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
)

// Process is one run of a command. Its methods are safe for concurrent use.
type Process struct {
	cmd     *exec.Cmd
	logPath string
	waiter  sync.WaitGroup
	exited  chan struct{} // closed once err is set
	err     error
}

// Isolate gives a command its own process group. Ctrl-C then reaches only the caller, which decides
// how to stop the command, and [Process.Kill] also kills the command's children. On Linux, the command
// is killed if the caller dies.
func Isolate(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	killWithParent(cmd.SysProcAttr)
}

// Start starts a command, and appends its standard output and standard error to the file logPath.
// The caller must eventually call [Process.Wait] or [Process.Kill].
func Start(cmd *exec.Cmd, logPath string) (*Process, error) {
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

// Restart runs the command of a process that has exited again, with the same log.
func (p *Process) Restart() (*Process, error) {
	old := p.cmd
	cmd := &exec.Cmd{Path: old.Path, Args: old.Args, Env: old.Env, Dir: old.Dir, SysProcAttr: old.SysProcAttr}
	return Start(cmd, p.logPath)
}

// Pid returns the process ID.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// name returns the name of the program, for messages.
func (p *Process) name() string { return filepath.Base(p.cmd.Path) }

// State returns the exit status, or nil while the process is running.
func (p *Process) State() *os.ProcessState {
	if p.Running() {
		return nil
	}
	return p.cmd.ProcessState
}

// Running reports whether the process has not exited yet.
func (p *Process) Running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// Output returns the whole log, or the reason why it cannot be read.
func (p *Process) Output() string {
	b, err := os.ReadFile(p.logPath)
	if err != nil {
		return err.Error()
	}
	return string(b)
}

// Tail returns the end of the log.
func (p *Process) Tail(maxBytes int) string {
	log := p.Output()
	if len(log) > maxBytes {
		return "..." + log[len(log)-maxBytes:]
	}
	return log
}

// Signal sends a signal without waiting for its effect. It fails if the process has exited.
func (p *Process) Signal(signal os.Signal) error { return p.cmd.Process.Signal(signal) }

// Pause sends SIGSTOP and waits until the process has stopped. On a busy machine, its threads run on
// for some milliseconds after the signal was sent.
func (p *Process) Pause() error {
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	var status syscall.WaitStatus
	if _, err := syscall.Wait4(p.Pid(), &status, syscall.WUNTRACED, nil); err != nil {
		return fmt.Errorf("waiting for %s to stop: %w", p.name(), err)
	}
	if !status.Stopped() {
		return fmt.Errorf("%s has exited instead of stopping", p.name())
	}
	return nil
}

// ErrNoExit means that [Process.Wait] had to kill a process.
var ErrNoExit = errors.New("the process did not exit in time")

// Wait returns the result of [exec.Cmd.Wait]. If ctx ends first, it kills the process and returns
// [ErrNoExit].
func (p *Process) Wait(ctx context.Context) error {
	select {
	case <-p.exited:
	case <-ctx.Done():
	}
	if p.Running() {
		p.Kill()
		return fmt.Errorf("%s: %w: %w", p.name(), ErrNoExit, ctx.Err())
	}
	p.waiter.Wait()
	return p.err
}

// Kill sends SIGKILL if the process is still running, and waits for the exit.
func (p *Process) Kill() {
	defer p.waiter.Wait()
	if !p.Running() {
		return // its ID may have been reused
	}
	// These calls fail only if the process has just exited.
	if attr := p.cmd.SysProcAttr; attr != nil && attr.Setpgid {
		_ = syscall.Kill(-p.Pid(), syscall.SIGKILL)
	} else {
		_ = p.cmd.Process.Kill()
	}
}
