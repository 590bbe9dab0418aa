// Package measure benchmarks stores and compares the results. Start at Main: for each mode, a bench
// measures every store over several rounds, and a report prints the medians.
package measure

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Main runs the program with the given etcd client and returns the exit status.
func Main(args []string, etcd DialEtcd) int {
	if len(args) == 2 && args[0] == bareCommand {
		fmt.Fprintln(os.Stderr, serveBare(args[1]))
		return 1
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	err := run(ctx, args, etcd, os.Stdout, os.Stderr)
	switch {
	case err == nil || errors.Is(err, flag.ErrHelp):
		return 0
	case errors.As(err, new(usageError)):
		fmt.Fprintln(os.Stderr, "peers:", err)
		return 2
	}
	fmt.Fprintln(os.Stderr, "peers:", err)
	return 1
}

// usageError is an invalid command line.
type usageError struct{ error }

func (e usageError) Unwrap() error { return e.error }

// options holds the parsed flags.
type options struct {
	settings
	builds []build
	stores []string
	modes  []string
	output string
	cache  string
	data   string
	ports  string
}

func parse(args []string, stderr io.Writer) (options, error) {
	o := options{settings: settings{Reads: 0.5}}
	home, err := os.UserCacheDir()
	if err != nil {
		home = os.TempDir()
	}
	f := flag.NewFlagSet("peers", flag.ContinueOnError)
	f.SetOutput(stderr)
	dynamo := f.String("dynamo", "bin/dynamo", "the dynamo `binary`, or several builds to compare: old=PATH,new=PATH")
	stores := f.String("stores", "", "comma-separated `names` of the stores to measure (default all): "+strings.Join(storeNames(), ", "))
	modes := f.String("modes", "mixed", "comma-separated `names` of the measurements: "+strings.Join(modeNames(), ", ")+" or all")
	f.IntVar(&o.Rounds, "rounds", 3, "number of rounds; each measures every store once")
	f.DurationVar(&o.Duration, "duration", 8*time.Second, "measured time of each load")
	f.IntVar(&o.Clients, "clients", 64, "number of clients")
	f.IntVar(&o.BatchClients, "batch-clients", 1, "number of clients that send batches")
	f.IntVar(&o.Keys, "keys", 20000, "number of keys, drawn evenly")
	f.IntVar(&o.LargeKeys, "large-keys", 500000, "number of keys in the mode large")
	f.IntVar(&o.ValueBytes, "value-bytes", 1024, "size of a value")
	f.StringVar(&o.output, "o", "table", "output `format`: table or json")
	f.StringVar(&o.cache, "cache", filepath.Join(home, "dynamo-peers"), "`directory` in which the other stores are installed")
	f.StringVar(&o.data, "data", "", "`directory` for temporary data, on the disk to measure (default: the one of -cache)")
	f.StringVar(&o.ports, "ports", "10000-32000", "`range` of ports to choose free ones from")
	if err := f.Parse(args); err != nil {
		if errors.Is(err, flag.ErrHelp) {
			return o, err
		}
		return o, usageError{err}
	}
	if f.NArg() > 0 {
		return o, usageError{fmt.Errorf("unexpected argument %q", f.Arg(0))}
	}
	if o.data == "" {
		o.data = o.cache
	}
	if o.output != "table" && o.output != "json" {
		return o, usageError{fmt.Errorf("-o must be table or json, not %q", o.output)}
	}
	if err := o.check(); err != nil {
		return o, usageError{err}
	}
	if o.builds, err = parseBuilds(*dynamo); err != nil {
		return o, usageError{err}
	}
	if *modes == "all" {
		*modes = strings.Join(modeNames(), ",")
	}
	if *stores == "" {
		*stores = strings.Join(storeNames(), ",")
	}
	if o.modes, err = choose("mode", *modes, modeNames()); err != nil {
		return o, usageError{err}
	}
	if o.stores, err = choose("store", *stores, storeNames()); err != nil {
		return o, usageError{err}
	}
	return o, nil
}

// choose returns the names of a comma-separated list, in the order of all.
func choose(what, list string, all []string) ([]string, error) {
	var chosen []string
	for name := range strings.SplitSeq(list, ",") {
		name = strings.TrimSpace(name)
		if !slices.Contains(all, name) {
			return nil, fmt.Errorf("unknown %s %q; known: %s", what, name, strings.Join(all, ", "))
		}
		chosen = append(chosen, name)
	}
	return slices.DeleteFunc(slices.Clone(all), func(name string) bool { return !slices.Contains(chosen, name) }), nil
}

func run(ctx context.Context, args []string, etcd DialEtcd, stdout, stderr io.Writer) error {
	o, err := parse(args, stderr)
	if err != nil {
		return err
	}
	if runtime.GOOS != "linux" {
		return errors.New("server CPU and memory are read from /proc, which only Linux has")
	}
	ports, err := parsePorts(o.ports, os.Getpid())
	if err != nil {
		return usageError{err}
	}
	for _, dir := range []string{o.cache, o.data} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	if inMemory(o.data) {
		fmt.Fprintf(stderr, "WARNING: %s is in memory, where a sync costs nothing: name a directory on a disk with -data\n", o.data)
	}
	i := newInstaller(o.cache, stderr)
	rows, missing, err := i.contenders(ctx, o.stores, o.builds, ports, etcd)
	if err != nil {
		return err
	}
	for _, m := range missing {
		fmt.Fprintf(stderr, "MISSING: %s is left out: %s\n", m.Store, m.Reason)
	}
	r := report{Machine: describeMachine(), Settings: o.settings, Versions: i.versions, Missing: missing}
	b := bench{settings: o.settings, data: o.data, progress: stderr}
	for _, name := range o.modes {
		r.Results = append(r.Results, b.measure(ctx, modeNamed(name), rows)...)
	}
	r.Failures = b.failures
	write := r.writeTable
	if o.output == "json" {
		write = r.writeJSON
	}
	if err := write(stdout); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return errors.New("interrupted: the results cover only the completed rounds")
	}
	if len(r.Failures) > 0 {
		return fmt.Errorf("measurements failed: %d", len(r.Failures))
	}
	return nil
}
