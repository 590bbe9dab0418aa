// Package progress prints the progress and warnings of a long command.
package progress

import (
	"fmt"
	"io"
	"sync"
	"time"

	"dynamo/cmd/dynamo/internal/terminal"
)

const (
	terminalInterval = 200 * time.Millisecond
	// If the output is not a terminal, the time between progress lines starts at minLogInterval and
	// doubles up to maxLogInterval.
	minLogInterval, maxLogInterval = time.Second, 30 * time.Second
)

// Meter redraws one line on a terminal, and prints occasional lines elsewhere. It is safe for
// concurrent use.
type Meter struct {
	out      io.Writer
	terminal bool
	verb     string

	mu struct {
		sync.Mutex
		started, printed  time.Time
		interval          time.Duration
		keys, done, total int64
		drawn, hasStatus  bool
	}
}

// New returns a Meter whose lines start with verb.
func New(out io.Writer, verb string) *Meter {
	m := &Meter{out: out, verb: verb}
	m.mu.interval = minLogInterval
	if terminal.Is(out) {
		m.terminal, m.mu.interval = true, terminalInterval
	}
	m.Start(0)
	return m
}

// Start restarts the clock and sets the amount of work, in any unit. 0 means unknown.
func (m *Meter) Start(total int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	m.mu.started, m.mu.printed, m.mu.done, m.mu.total = now, now, 0, total
}

// Add records processed keys and finished work.
func (m *Meter) Add(keys int, work int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.keys += int64(keys)
	m.mu.done += work
	if time.Since(m.mu.printed) < m.mu.interval {
		return
	}
	elapsed := time.Since(m.mu.started)
	line := fmt.Sprintf("%s: %d keys, %.0f keys/s", m.verb, m.mu.keys, float64(m.mu.keys)/elapsed.Seconds())
	if m.mu.total > 0 && m.mu.done > 0 {
		share := min(float64(m.mu.done)/float64(m.mu.total), 0.99)
		left := time.Duration(float64(elapsed) * (1 - share) / share)
		line += fmt.Sprintf(", %.0f%%, %s left", 100*share, left.Round(time.Second))
	}
	m.draw(line)
}

// Status shows a state that the caller has formatted. The first one is shown at once.
func (m *Meter) Status(text string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.mu.hasStatus || time.Since(m.mu.printed) >= m.mu.interval {
		m.mu.hasStatus = true
		m.draw(fmt.Sprintf("%s: %s, %s", m.verb, time.Since(m.mu.started).Round(time.Second), text))
	}
}

func (m *Meter) draw(line string) {
	m.mu.printed = time.Now()
	m.clear()
	if m.terminal {
		m.mu.drawn = true
	} else {
		m.mu.interval = min(2*m.mu.interval, maxLogInterval)
		line += "\n"
	}
	fmt.Fprint(m.out, line)
}

// Printf prints a message on a line of its own.
func (m *Meter) Printf(format string, args ...any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.clear()
	fmt.Fprintf(m.out, "dynamo: %s\n", fmt.Sprintf(format, args...))
}

// Warnf prints a warning.
func (m *Meter) Warnf(format string, args ...any) { m.Printf("warning: "+format, args...) }

// Stop removes the progress line.
func (m *Meter) Stop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.clear()
}

func (m *Meter) clear() {
	if m.mu.drawn {
		terminal.ClearLine(m.out)
		m.mu.drawn = false
	}
}
