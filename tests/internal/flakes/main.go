// Command flakes searches for tests whose result depends on scheduling, on their order or on a seed.
// It repeats the quick tests of the given packages in random orders, with 1 and with 8 threads, beside
// busy loops. "make flakes" runs it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"sync"
	"syscall"
	"time"
)

type options struct {
	packages  []string
	pattern   string
	budget    time.Duration
	maxRuns   int
	busyLoops int
	seed      uint64
}

func main() {
	var o options
	flag.StringVar(&o.pattern, "run", ".", "repeat only the top-level tests that match this regular expression")
	flag.DurationVar(&o.budget, "budget", 5*time.Second, "time to spend on each test; a slower test still runs twice")
	flag.IntVar(&o.maxRuns, "runs", 300, "maximum number of runs of each test, rounded up to an even number")
	flag.IntVar(&o.busyLoops, "busy", runtime.NumCPU(), "number of busy loops")
	flag.Uint64Var(&o.seed, "seed", uint64(time.Now().Unix()), "seed of the orders and of the tests' random inputs")
	flag.Parse()
	o.packages = flag.Args()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, o, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "flakes:", err)
		os.Exit(1)
	}
}

// run searches one package after the other, and continues after a failure.
func run(ctx context.Context, o options, out io.Writer) error {
	if o.maxRuns < 1 {
		return errors.New("-runs must be at least 1")
	}
	packages, err := listPackages(ctx, o.packages)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "seed %d, %d busy loops\n", o.seed, o.busyLoops)
	var failed []string
	for _, p := range packages {
		err := searchPackage(ctx, o, p, out)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err != nil {
			fmt.Fprintf(out, "FAIL %s: %v\n", p.path, err)
			failed = append(failed, p.path)
		}
	}
	if len(failed) > 0 {
		return fmt.Errorf("failures in %v", failed)
	}
	return nil
}

// startBusyLoops competes with the tests for the CPU until stop is called. The loops are threads of this
// process, so they cannot outlive it.
func startBusyLoops(n int) (stop func()) {
	previous := runtime.GOMAXPROCS(n + 1)
	ctx, cancel := context.WithCancel(context.Background())
	var loops sync.WaitGroup
	for range n {
		loops.Go(func() {
			for ctx.Err() == nil {
			}
		})
	}
	return func() {
		cancel()
		loops.Wait()
		runtime.GOMAXPROCS(previous)
	}
}
