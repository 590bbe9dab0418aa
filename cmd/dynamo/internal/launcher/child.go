package launcher

import (
	"bufio"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"
)

// child is one node's process.
type child struct {
	id          string
	cmd         *exec.Cmd
	done        chan struct{} // closed once err and exitMessage are set
	err         error
	exitMessage string // the last fatal message on stderr, if any
}

// isExitMessage reports whether a line of stderr is a fatal error rather than a log entry.
func isExitMessage(line string) bool {
	return strings.HasPrefix(line, "dynamo: ") || strings.HasPrefix(line, "panic: ") || strings.HasPrefix(line, "fatal error: ")
}

// exitReason returns the exit status and message.
func (c *child) exitReason() string {
	reason := "exit status 0"
	if c.err != nil {
		reason = c.err.Error()
	}
	if c.exitMessage != "" {
		reason += ": " + c.exitMessage
	}
	return reason
}

// start runs the node id with the binary self. It adds the goroutine that follows the node's log to wg.
func (l *launcher) start(self, id string, wg *sync.WaitGroup) (*child, error) {
	args := append([]string{"serve", "-f", l.File, "--node", id}, l.ServeFlags...)
	cmd := exec.Command(self, args...)
	cmd.SysProcAttr = childAttributes()
	pipe, err := cmd.StderrPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start node %s: %w", id, err)
	}
	c := &child{id: id, cmd: cmd, done: make(chan struct{})}
	wg.Go(func() {
		in := bufio.NewReader(pipe)
		for {
			line, err := in.ReadString('\n')
			if line = strings.TrimRight(line, "\n"); line != "" {
				l.log(id, line)
				if isExitMessage(line) {
					c.exitMessage = strings.TrimPrefix(line, "dynamo: ")
				}
			}
			if err != nil {
				break
			}
		}
		c.err = cmd.Wait()
		close(c.done)
	})
	return c, nil
}

// log writes one line about a node.
func (l *launcher) log(id, text string) { fmt.Fprintf(l.Logs, "%s | %s\n", id, text) }

// firstDead returns a child that has exited, or nil.
func firstDead(children []*child) *child {
	for _, c := range children {
		select {
		case <-c.done:
			return c
		default:
		}
	}
	return nil
}

// stopAll sends SIGTERM to the children, and kills those that do not exit within timeout.
func stopAll(children []*child, timeout time.Duration) {
	for _, c := range children {
		_ = c.cmd.Process.Signal(syscall.SIGTERM) // it may have exited already
	}
	limit := time.NewTimer(timeout)
	defer limit.Stop()
	for _, c := range children {
		select {
		case <-c.done:
		case <-limit.C:
			for _, k := range children {
				_ = k.cmd.Process.Kill() // it may have exited already
			}
		}
	}
}
