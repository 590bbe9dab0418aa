package docs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// shell runs the commands of a page as a terminal does.
type shell struct {
	t   *testing.T
	ctx context.Context
	// page names the documentation in failures.
	page string
	dir  string
	env  []string
	// netnsPrefix is the command prefix that enters a network namespace. It is empty for the host
	// network.
	netnsPrefix []string
}

func (s *shell) command(ctx context.Context, line string) *exec.Cmd {
	args := append(slices.Clip(s.netnsPrefix), "sh", "-c", line)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Env = s.dir, s.env
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 5 * time.Second
	return cmd
}

// save writes a file into the working directory.
func (s *shell) save(name, content string) {
	s.t.Helper()
	file := filepath.Join(s.dir, name)
	assert.OK(s.t, os.MkdirAll(filepath.Dir(file), 0o700))
	assert.OK(s.t, os.WriteFile(file, []byte(content), 0o600))
}

// run fails the test unless the command prints the documented output. It must succeed, or exit with 1
// if that output ends with an error.
func (s *shell) run(e example, limit time.Duration) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, limit)
	defer cancel()
	var out, errs strings.Builder
	cmd := s.command(ctx, e.command)
	cmd.Stdout, cmd.Stderr = &out, &errs
	began := time.Now()
	err := cmd.Run()
	took := time.Since(began)
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("stopped after %v: %w", took.Round(time.Second), context.Cause(ctx))
	}
	if e.fails() && err == nil {
		err = errors.New("exit status 0, want 1")
	} else if e.fails() && cmd.ProcessState.ExitCode() == 1 {
		err = nil
	}
	s.checkResult(e, err, out.String()+"\n"+errs.String())
	if line, found := e.undocumented(out.String()); found {
		s.t.Fatalf("%s: %s prints a line that the page lacks: %s", s.page, e.command, line)
	}
	s.t.Logf("%6.1f s  %6.1f s CPU  %s", took.Seconds(), (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds(), e.command)
}

func (s *shell) checkResult(e example, err error, output string) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("%s: command failed: %s\n%v\n%s", s.page, e.command, err, output)
	}
	if line, lacks := e.missing(output); lacks {
		s.t.Fatalf("%s: unexpected output of %s\nwant line: %s\ngot:\n%s", s.page, e.command, line, output)
	}
}

// start runs a foreground command and waits for its documented output. The returned function sends
// Ctrl-C and requires a successful exit.
func (s *shell) start(e example) (interrupt func()) {
	s.t.Helper()
	// Without exec, the shell itself would be terminated by the interrupt.
	p := testcluster.StartProcess(s.t, s.command(s.ctx, "exec "+e.command))
	err := p.Poll(s.ctx, func(context.Context) error {
		if line, lacks := e.missing(p.Output()); lacks {
			return fmt.Errorf("missing output: %s", line)
		}
		return nil
	})
	s.checkResult(e, err, p.Output())
	return func() {
		s.t.Helper()
		if err := syscall.Kill(-p.Pid(), syscall.SIGINT); err != nil {
			s.t.Fatalf("interrupt %s: %v", e.command, err)
		}
		err := p.Wait()
		// make waits for its recipe, prints "***" if that failed, and then re-raises the signal.
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && strings.HasPrefix(e.command, "make ") {
			if exit.Sys().(syscall.WaitStatus).Signal() == syscall.SIGINT && !strings.Contains(p.Output(), "***") {
				err = nil
			}
		}
		s.checkResult(example{command: e.command + ", then Ctrl-C"}, err, p.Output())
	}
}
