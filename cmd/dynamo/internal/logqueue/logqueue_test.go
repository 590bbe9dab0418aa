package logqueue

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
)

// output is a log that a test can stall or break.
type output struct {
	strings.Builder
	// resume, if not nil, blocks all writes until it is closed.
	resume chan struct{}
	err    error
}

func (o *output) Write(p []byte) (int, error) {
	if o.resume != nil {
		<-o.resume
	}
	if o.err != nil {
		return 0, o.err
	}
	return o.Builder.Write(p)
}

func notice(dropped uint64) []byte { return fmt.Appendf(nil, "dropped %d\n", dropped) }

func TestStalledLogDropsTheNewestLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lineBytes, extra = maxBytes / 4, 7
		out := &output{resume: make(chan struct{})}
		w := New(out, notice)
		var want strings.Builder
		for i := range maxBytes/lineBytes + extra {
			line := strings.Repeat(fmt.Sprintf("%x", i), lineBytes-1) + "\n"
			fmt.Fprint(w, line)
			if want.Len() < maxBytes {
				want.WriteString(line)
			}
		}
		close(out.resume)
		synctest.Wait()
		fmt.Fprintln(w, "last")
		w.Close()
		want.WriteString("last\n")
		before, after, hasNotice := strings.Cut(out.String(), "dropped 7\n")
		if !hasNotice || w.Dropped() != extra {
			t.Errorf("dropped %d lines, want %d; the log has the notice: %t", w.Dropped(), extra, hasNotice)
		}
		if got := before + after; got != want.String() {
			t.Errorf("got %d bytes, want the first lines and the last one, with %d bytes", len(got), want.Len())
		}
	})
}

func TestFailedWritesAreReportedOnceTheLogWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &output{}
		w := New(out, notice)
		for i, err := range []error{syscall.ENOSPC, syscall.EPIPE, nil, nil, syscall.ENOSPC, nil} {
			out.err = err
			fmt.Fprintln(w, i)
			synctest.Wait()
		}
		w.Close()
		if got, want := out.String(), "2\ndropped 2\n3\n5\ndropped 1\n"; got != want || w.Dropped() != 3 {
			t.Errorf("got %q and %d dropped lines, want %q and 3", got, w.Dropped(), want)
		}
	})
}

func TestCloseDoesNotWaitForAStalledLog(t *testing.T) {
	synctest.Test(t, func(*testing.T) {
		out := &output{resume: make(chan struct{})}
		defer close(out.resume)
		w := New(out, nil)
		fmt.Fprintln(w, "line")
		w.Close() // synctest fails the test if this blocks
	})
}
