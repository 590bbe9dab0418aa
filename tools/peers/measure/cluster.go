package measure

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// startTimeout bounds the startup of a store.
const startTimeout = time.Minute

// cluster manages the processes of a store.
type cluster struct {
	ports     *ports
	env       []string // added to the environment of the processes
	processes []*process
	waiting   sync.WaitGroup
}

type process struct {
	cmd  *exec.Cmd
	log  string
	done chan struct{} // closed on exit
}

// run starts a process that writes its log to a file in dir.
func (c *cluster) run(dir, binary string, args ...string) error {
	log := filepath.Join(dir, fmt.Sprintf("log%d", len(c.processes)))
	p, err := c.launch(dir, log, binary, args)
	if err == nil {
		c.processes = append(c.processes, p)
	}
	return err
}

func (c *cluster) launch(dir, log, binary string, args []string) (*process, error) {
	f, err := os.OpenFile(log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o666)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // the child has its own descriptor
	p := &process{cmd: exec.Command(binary, args...), log: log, done: make(chan struct{})}
	p.cmd.Dir, p.cmd.Stdout, p.cmd.Stderr, p.cmd.SysProcAttr = dir, f, f, attributes()
	p.cmd.Env = append(withoutGoTuning(p.cmd.Environ()), c.env...)
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	c.waiting.Go(func() {
		defer close(p.done)
		_ = p.cmd.Wait() // checkRunning reports the exit status
	})
	return p, nil
}

// nodes implements incidentStore for the stores that embed a cluster.
func (c *cluster) nodes() *cluster { return c }

// signal sends a signal to the processes with the given indexes.
func (c *cluster) signal(signal syscall.Signal, indexes []int) (err error) {
	for _, i := range indexes {
		err = errors.Join(err, c.processes[i].cmd.Process.Signal(signal))
	}
	return err
}

// end is like signal, and waits until the processes have exited.
func (c *cluster) end(ctx context.Context, signal syscall.Signal, indexes []int) error {
	if err := c.signal(signal, indexes); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for _, i := range indexes {
		select {
		case <-c.processes[i].done:
		case <-ctx.Done():
			return fmt.Errorf("process %d did not exit: %w", i, ctx.Err())
		}
	}
	return nil
}

// restart runs the commands of processes that have exited again.
func (c *cluster) restart(indexes []int) error {
	for _, i := range indexes {
		old := c.processes[i]
		p, err := c.launch(old.cmd.Dir, old.log, old.cmd.Path, old.cmd.Args[1:])
		if err != nil {
			return err
		}
		c.processes[i] = p
	}
	return nil
}

// withoutGoTuning removes the variables that would tune the servers by accident, because the shell has
// them for the compiler.
func withoutGoTuning(env []string) []string {
	return slices.DeleteFunc(env, func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return name == "GOGC" || name == "GOMEMLIMIT" || name == "GOMAXPROCS"
	})
}

// checkRunning returns an error if a process has exited.
func (c *cluster) checkRunning() error {
	for _, p := range c.processes {
		select {
		case <-p.done:
			out, _ := os.ReadFile(p.log) // best effort
			return fmt.Errorf("%s ended: %s: %s", filepath.Base(p.cmd.Path), p.cmd.ProcessState, lastLine(out))
		default:
		}
	}
	return nil
}

// ready retries f until it succeeds. It fails if a process has exited, since the response could then
// come from another program on the same port.
func (c *cluster) ready(ctx context.Context, f func(context.Context) error) error {
	return c.readyWithin(ctx, startTimeout, f)
}

func (c *cluster) readyWithin(ctx context.Context, timeout time.Duration, f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		if err := c.checkRunning(); err != nil {
			return err
		}
		err := f(ctx)
		if err == nil {
			return c.checkRunning()
		}
		if ctx.Err() != nil {
			return fmt.Errorf("not ready: %w", err)
		}
		pause(ctx, 100*time.Millisecond)
	}
}

// waitWritable waits until a write through client succeeds, and closes client.
func (c *cluster) waitWritable(ctx context.Context, client conn) error {
	defer client.close()
	return c.ready(ctx, func(ctx context.Context) error { return client.put(ctx, entry{key: "ready"}) })
}

// stop kills the cluster's processes and their children. The data is temporary, so there is no need
// for a graceful shutdown.
func (c *cluster) stop() {
	for _, p := range c.processes {
		select {
		case <-p.done: // the PID may have been reused
		default:
			_ = kill(p.cmd.Process) // it may have exited
		}
	}
	c.waiting.Wait()
}

// usage is the resource usage of processes since their start.
type usage struct {
	cpu       time.Duration
	peakBytes int
}

func (c *cluster) usage() (usage, error) {
	var sum usage
	if err := c.checkRunning(); err != nil {
		return sum, err
	}
	for _, p := range c.processes {
		dir := fmt.Sprintf("/proc/%d/", p.cmd.Process.Pid)
		stat, err := os.ReadFile(dir + "stat")
		if err != nil {
			return sum, err
		}
		status, err := os.ReadFile(dir + "status")
		if err != nil {
			return sum, err
		}
		cpu, err := parseCPU(string(stat))
		if err != nil {
			return sum, err
		}
		peak, err := parsePeak(string(status))
		if err != nil {
			return sum, err
		}
		sum.cpu, sum.peakBytes = sum.cpu+cpu, sum.peakBytes+peak
	}
	return sum, nil
}

// parseCPU adds up user and system time of a process and of its children, such as Redis forks, from /proc/PID/stat.
func parseCPU(stat string) (time.Duration, error) {
	const tick = 10 * time.Millisecond // USER_HZ is 100 on all Linux platforms that Go supports
	// The command name, in parentheses, may contain any character.
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	if len(fields) < 15 {
		return 0, errors.New("unexpected /proc/PID/stat")
	}
	var sum time.Duration
	for _, field := range fields[11:15] {
		ticks, err := strconv.Atoi(field)
		if err != nil {
			return 0, fmt.Errorf("unexpected /proc/PID/stat: %w", err)
		}
		sum += time.Duration(ticks) * tick
	}
	return sum, nil
}

// parsePeak finds the peak of the resident memory, in bytes, in /proc/PID/status.
func parsePeak(status string) (int, error) {
	for line := range strings.Lines(status) {
		if value, ok := strings.CutPrefix(line, "VmHWM:"); ok {
			kib, err := strconv.Atoi(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(value), "kB")))
			return kib << 10, err
		}
	}
	return 0, errors.New("no VmHWM in /proc/PID/status")
}

// ownCPU returns the CPU time of this process, which runs all clients.
func ownCPU() time.Duration {
	var r syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &r); err != nil {
		return 0
	}
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}
