package subprocess

import (
	"context"
	"fmt"
	"strings"
	"time"
)

const pollInterval = 40 * time.Millisecond

// CheckRunning returns an error if one of the processes has exited. The error has the exit status and
// the last line of the log.
func CheckRunning(processes ...*Process) error {
	for _, p := range processes {
		if p.Running() {
			continue
		}
		log := strings.TrimSpace(p.Output())
		lastLine := log[strings.LastIndexByte(log, '\n')+1:]
		return fmt.Errorf("%s exited: %s: %s", p.name(), p.State(), lastLine)
	}
	return nil
}

// Poll calls condition until it returns nil. After timeout it returns the condition's last error.
//
// It fails as soon as one of the processes has exited, even if the condition holds, because the
// response may then have come from another program on the same port.
func Poll(ctx context.Context, timeout time.Duration, condition func(context.Context) error, processes ...*Process) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var last error
	for {
		if err := CheckRunning(processes...); err != nil {
			return err
		}
		err := condition(ctx)
		if err == nil {
			return CheckRunning(processes...)
		}
		if last == nil || ctx.Err() == nil {
			last = err // an attempt that was cut short says less than the previous one
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return fmt.Errorf("not within %v: %w", timeout, last)
		}
	}
}
