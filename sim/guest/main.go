// Command guest is the simulator, compiled to WebAssembly. It reads a storm.Request as JSON from
// standard input, runs it, and prints the trace followed by a storm.Report on the last line. The
// host provides a virtual clock and seeded randomness. The Go runtime uses both, so the seed also
// determines the goroutine schedule.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"

	"dynamo/plugins"
	"dynamo/sim/storm"
)

func main() {
	growStacks()
	if err := run(); errors.Is(err, storm.ErrRequest) {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(storm.ExitRequest)
	} else if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() error {
	b, err := io.ReadAll(os.Stdin)
	if err != nil {
		return err
	}
	var q storm.Request
	if err := json.Unmarshal(b, &q); err != nil {
		return fmt.Errorf("request: %w", err)
	}
	// Always produce the trace, so that --trace does not change the schedule.
	r, err := storm.Run(context.Background(), storm.Options{
		Request:  q,
		Logger:   slog.New(slog.NewTextHandler(os.Stdout, nil)),
		Line:     func(s string) { fmt.Println(s) },
		Now:      time.Now,
		Builtins: plugins.Module,
		Engine:   engine(),
	})
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(r)
}
