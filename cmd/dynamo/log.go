package main

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"dynamo/cmd/dynamo/internal/logqueue"
)

type logFlags struct{ level, format string }

func (l *logFlags) register(c *cobra.Command, level string) {
	c.Flags().StringVar(&l.level, "log-level", level, "lowest level to log: debug, info, warn or error")
	c.Flags().StringVar(&l.format, "log-format", "text", "format of log lines: text or json")
}

// open returns the logger of a command that runs nodes. From then on, no state of the command's output stops or
// blocks it: standard error is the returned queue, which run closes.
func (l *logFlags) open(c *cobra.Command) (*slog.Logger, *logqueue.Writer, error) {
	var level slog.Level
	if err := level.UnmarshalText([]byte(l.level)); err != nil {
		return nil, nil, usageError{fmt.Errorf("--log-level must be debug, info, warn or error, not %q", l.level)}
	}
	if l.format != "text" && l.format != "json" {
		return nil, nil, usageError{fmt.Errorf("--log-format must be text or json, not %q", l.format)}
	}
	// Go ends a process that writes to a broken standard output or error, unless it handles SIGPIPE. Child
	// processes would inherit signal.Ignore.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	queue := logqueue.New(c.ErrOrStderr(), l.droppedNotice)
	c.SetErr(queue)
	return l.newLogger(queue, level), queue, nil
}

func (l *logFlags) newLogger(w io.Writer, level slog.Level) *slog.Logger {
	o := &slog.HandlerOptions{Level: level}
	if l.format == "json" {
		return slog.New(slog.NewJSONHandler(w, o))
	}
	return slog.New(slog.NewTextHandler(w, o))
}

// droppedNotice returns the log line that reports lost lines.
func (l *logFlags) droppedNotice(lines uint64) []byte {
	var line bytes.Buffer
	l.newLogger(&line, slog.LevelError).Error("dropped log lines: standard error was blocked or failed", "lines", lines)
	return line.Bytes()
}
