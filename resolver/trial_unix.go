//go:build linux || darwin

package resolver

import (
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"sync"
	"syscall"
	"time"
)

const (
	// exitCPULimit is the exit status of a child that has used up its CPU time.
	exitCPULimit = 3
	// cpuGraceSeconds is the CPU time that a child gets to handle SIGXCPU before Linux kills it.
	cpuGraceSeconds = 5
	// defaultTrialWall only ends a child that is stuck. The CPU limit bounds its work, and on a busy machine, a
	// second attempt would be no faster.
	defaultTrialWall = 30 * time.Minute
)

// allowedLimits lowers the requested limits to the hard limits that a child inherits.
func allowedLimits(memoryBytes, cpuSeconds uint64) (uint64, uint64) {
	return capLimit(syscall.RLIMIT_DATA, memoryBytes), capLimit(syscall.RLIMIT_CPU, cpuSeconds)
}

func capLimit(resource int, limit uint64) uint64 {
	var current syscall.Rlimit
	if err := syscall.Getrlimit(resource, &current); err != nil {
		return limit // Setrlimit reports the error if the limit is too high
	}
	return min(limit, current.Max)
}

func setLimit(resource int, soft, hard uint64) error {
	return syscall.Setrlimit(resource, &syscall.Rlimit{Cur: capLimit(resource, soft), Max: capLimit(resource, hard)})
}

// limitProcess limits the memory and CPU time of this process permanently.
func limitProcess(memoryBytes, cpuSeconds uint64) error {
	// macOS compares RLIMIT_DATA with the whole address space, which is hundreds of GiB on arm64,
	// and rejects a lower limit.
	if runtime.GOOS == "linux" {
		// Best effort: if memory runs out, the kernel should kill this process instead of the node.
		_ = os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0)
		if err := setLimit(syscall.RLIMIT_DATA, memoryBytes, memoryBytes); err != nil {
			return fmt.Errorf("memory: %w", err)
		}
	}
	if err := setLimit(syscall.RLIMIT_CPU, cpuSeconds, cpuSeconds+cpuGraceSeconds); err != nil {
		return fmt.Errorf("CPU time: %w", err)
	}
	return setLimit(syscall.RLIMIT_CORE, 0, 0)
}

// exitOnCPULimit makes the process exit at its soft CPU limit, until stop is called. Go ignores
// SIGXCPU by default, and the parent could not tell the SIGKILL of the hard limit from any other.
func exitOnCPULimit() (stop func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGXCPU)
	var wg sync.WaitGroup
	wg.Go(func() {
		if _, ok := <-signals; ok {
			fmt.Fprintln(os.Stderr, "CPU time limit exceeded")
			os.Exit(exitCPULimit)
		}
	})
	return func() {
		signal.Stop(signals)
		close(signals)
		wg.Wait()
	}
}
