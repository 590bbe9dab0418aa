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

	"golang.org/x/sync/errgroup"
)

type options struct {
	packages  []string
	pattern   string
	budget    time.Duration
	maxRuns   int
	busyLoops int
	parallel  int
	seed      uint64
}

func main() {
	var o options
	flag.StringVar(&o.pattern, "run", ".", "repeat only the top-level tests that match this regular expression")
	flag.DurationVar(&o.budget, "budget", 5*time.Second, "time to spend on each test; a slower test still runs twice")
	flag.IntVar(&o.maxRuns, "runs", 300, "maximum number of runs of each test, rounded up to an even number")
	flag.IntVar(&o.busyLoops, "busy", runtime.NumCPU(), "number of busy loops")
	flag.IntVar(&o.parallel, "parallel", 2*runtime.NumCPU(), "number of packages to search at a time")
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

// run searches the packages, and continues after a failure.
func run(ctx context.Context, o options, out io.Writer) error {
	if o.maxRuns < 1 || o.parallel < 1 {
		return errors.New("-runs and -parallel must be at least 1")
	}
	packages, err := listPackages(ctx, o.packages)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "seed %d, %d busy loops\n", o.seed, o.busyLoops)
	stop := startBusyLoops(o.busyLoops)
	defer stop()

	var mu sync.Mutex // guards out and failed
	var failed []string
	var searches errgroup.Group
	searches.SetLimit(o.parallel)
	for _, p := range packages {
		searches.Go(func() error {
			found, err := searchPackage(ctx, o, p)
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			mu.Lock()
			defer mu.Unlock()
			found.print(out, p)
			if err != nil {
				fmt.Fprintf(out, "FAIL %s: %v\n", p.path, err)
				failed = append(failed, p.path)
			}
			return nil
		})
	}
	if err := searches.Wait(); err != nil {
		return err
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
