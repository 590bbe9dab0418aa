// Package logqueue keeps a slow, stalled or failed log from blocking the process that writes to it.
package logqueue

import (
	"bytes"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxBytes bounds the lines that wait. It is enough for several thousand.
	maxBytes = 1 << 20
	// closeTimeout bounds the wait of Close for the remaining lines.
	closeTimeout = time.Second
)

// Writer passes lines to another writer in the background. It drops a line if its queue is full, or if that
// writer fails. It is safe for concurrent use.
type Writer struct {
	out    io.Writer
	notice func(dropped uint64) []byte
	// dropped counts the lines that were lost since New.
	dropped atomic.Uint64
	// done is closed when the goroutine that writes to out has ended.
	done chan struct{}
	// changed signals a new line, or Close.
	changed sync.Cond
	mu      struct {
		sync.Mutex
		lines [][]byte
		// bytes is the size of lines, and of those that are being written.
		bytes  int
		closed bool
	}
}

// New returns a Writer for out. The caller must close it. Once out accepts lines again after a loss, the Writer
// adds the line that notice returns for the number of lost lines. notice may be nil.
func New(out io.Writer, notice func(dropped uint64) []byte) *Writer {
	w := &Writer{out: out, notice: notice, done: make(chan struct{})}
	w.changed.L = &w.mu
	go w.run()
	return w
}

// Write queues one line. It never blocks or fails. An empty queue accepts a line of any size.
func (w *Writer) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	isFull := w.mu.bytes > 0 && w.mu.bytes+len(line) > maxBytes
	if isFull || w.mu.closed {
		w.dropped.Add(1)
		return len(line), nil
	}
	w.mu.lines = append(w.mu.lines, bytes.Clone(line))
	w.mu.bytes += len(line)
	w.changed.Signal()
	return len(line), nil
}

// Dropped returns the number of lines that were lost.
func (w *Writer) Dropped() uint64 { return w.dropped.Load() }

// Close waits until the remaining lines are written, but at most for a second. A blocked write cannot be
// interrupted, so the goroutine of a stalled Writer ends only with the process.
func (w *Writer) Close() {
	w.mu.Lock()
	w.mu.closed = true
	w.changed.Signal()
	w.mu.Unlock()
	select {
	case <-w.done:
	case <-time.After(closeTimeout):
	}
}

func (w *Writer) run() {
	defer close(w.done)
	var reported uint64
	for lines := w.take(); lines != nil; lines = w.take() {
		var err error
		// Write each line by itself, so that it is not split in a pipe that other processes share.
		for _, line := range lines {
			if _, err = w.out.Write(line); err != nil {
				w.dropped.Add(1)
			}
			w.release(len(line))
		}
		dropped := w.dropped.Load()
		if err != nil || dropped == reported || w.notice == nil {
			continue
		}
		if _, err := w.out.Write(w.notice(dropped - reported)); err == nil {
			reported = dropped
		}
	}
}

// take waits for lines and removes them from the queue. It returns nil if none are left after Close.
func (w *Writer) take() [][]byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.mu.lines) == 0 && !w.mu.closed {
		w.changed.Wait()
	}
	lines := w.mu.lines
	w.mu.lines = nil
	return lines
}

// release makes the space of a written line available.
func (w *Writer) release(lineBytes int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.bytes -= lineBytes
}
