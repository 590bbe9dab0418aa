package logrepeat

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"
)

type line struct {
	Level, Msg, Keyspace, Node, Err string
	Count                           int
	Last                            time.Time
	Mixed                           bool
}

// output is the log behind a Handler.
type output struct {
	mu    sync.Mutex
	lines []line
}

func (o *output) Write(p []byte) (int, error) {
	var l line
	err := json.NewDecoder(bytes.NewReader(p)).Decode(&l)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lines = append(o.lines, l)
	return len(p), err
}

// take returns the lines since the last call.
func (o *output) take() []line {
	o.mu.Lock()
	defer o.mu.Unlock()
	lines := o.lines
	o.lines = nil
	return lines
}

func newLogger(level slog.Level) (*slog.Logger, *Handler, *output) {
	out := &output{}
	h := NewHandler(slog.NewJSONHandler(out, &slog.HandlerOptions{Level: level}))
	return slog.New(h), h, out
}

func waitForPeriod() {
	time.Sleep(Period)
	synctest.Wait()
}

func TestOneLineForEachPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, h, out := newLogger(slog.LevelInfo)
		fail := func(times int) {
			for range times {
				log.With("node", "n1").Warn("failed", "keyspace", "carts", "err", errors.New("timeout"))
			}
		}
		expect := func(counts ...int) {
			t.Helper()
			lines := out.take()
			if len(lines) != len(counts) {
				t.Fatalf("got %+v, want the counts %v", lines, counts)
			}
			for i, got := range lines {
				got.Last = time.Time{}
				want := line{Level: "WARN", Msg: "failed", Keyspace: "carts", Node: "n1", Err: "timeout", Count: counts[i]}
				if got != want {
					t.Fatalf("got %+v, want %+v", got, want)
				}
			}
		}
		fail(100)
		expect(0)
		waitForPeriod()
		expect(99) // although no further record has arrived
		fail(5)
		expect()
		waitForPeriod()
		expect(5)
		waitForPeriod()
		expect()
		fail(3)
		expect(0) // the group had ended
		h.Close()
		expect(2)
		fail(2)
		expect(0, 0)
	})
}

func TestSimilarRecords(t *testing.T) {
	for _, c := range []struct {
		name  string
		log   func(log *slog.Logger, i int)
		lines int
	}{
		{"measurements", func(l *slog.Logger, i int) { l.Warn("m", "bytes", i, "took", time.Duration(i)) }, 1},
		{"request IDs", func(l *slog.Logger, i int) { l.Error("m", "request_id", strings.Repeat("a", i)) }, 1},
		{"numbers in errors", func(l *slog.Logger, i int) { l.Warn("m", "err", fmt.Errorf("port %d", i)) }, 1},
		{"ports", func(l *slog.Logger, i int) { l.Warn("m", "client", fmt.Sprint("[::1]:", i)) }, 1},
		{"hosts", func(l *slog.Logger, i int) { l.Warn("m", "client", fmt.Sprintf("10.0.0.%d:80", i)) }, 3},
		{"errors", func(l *slog.Logger, i int) { l.Warn("m", "err", strings.Repeat("a", i)) }, 3},
		{"names", func(l *slog.Logger, i int) { l.Warn("m", "member", fmt.Sprint("n", i)) }, 3},
		{"names of the logger", func(l *slog.Logger, i int) { l.With("member", fmt.Sprint("n", i)).Warn("m") }, 3},
		{"info", func(l *slog.Logger, _ int) { l.Info("m") }, 3},
		{"info with a key", func(l *slog.Logger, i int) { By(l, "k").Info("m", "member", fmt.Sprint(i)) }, 1},
		{"keys", func(l *slog.Logger, i int) { By(l, fmt.Sprint(i)).Warn("m") }, 3},
		{"always", func(l *slog.Logger, _ int) { Always(l.With("node", "n1")).Error("m") }, 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			log, h, out := newLogger(slog.LevelInfo)
			defer h.Close()
			for i := range 3 {
				c.log(log, i)
			}
			if got := out.take(); len(got) != c.lines {
				t.Errorf("%s: got %+v, want %d lines", c.name, got, c.lines)
			}
		})
	}
}

func TestRepeatsAreWrittenAtDebugLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, h, out := newLogger(slog.LevelDebug)
		log.Warn("failed")
		time.Sleep(time.Second)
		log.Warn("failed")
		h.Close()
		got := out.take()
		if len(got) != 3 || got[1].Level != "DEBUG" || got[2].Count != 1 || !got[2].Last.Equal(time.Now()) {
			t.Errorf("got %+v, want a warning, a debug line and a count", got)
		}
	})
}

func TestFloodDoesNotHideOtherMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, h, out := newLogger(slog.LevelInfo)
		for i := range 1000 {
			log.Warn("flood", "keyspace", fmt.Sprint(i))
		}
		if got := len(out.take()); got != maxGroups+1 {
			t.Errorf("got %d lines, want %d", got, maxGroups+1)
		}
		log.Error("the disk failed")
		h.Close()
		got := out.take()
		if len(got) != 2 || got[0].Msg != "the disk failed" || !got[1].Mixed || got[1].Count != 1000-maxGroups-1 {
			t.Errorf("got %+v, want the other message and a mixed count", got)
		}
	})
}

// Whatever is logged and when, the lines account for every record, and the table stays within its limits.
func TestNoRecordIsLost(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			log, h, out := newLogger(slog.LevelInfo)
			logged := 0
			for range rapid.IntRange(1, 4).Draw(t, "bursts") {
				messages := rapid.SampledFrom([]int{1, 2, maxMessages + 10}).Draw(t, "messages")
				names := rapid.IntRange(1, 3*maxGroups).Draw(t, "names")
				for i := range rapid.IntRange(1, 300).Draw(t, "records") {
					log.Warn(fmt.Sprint(i%messages), "keyspace", fmt.Sprint(i%names))
					logged++
				}
				checkLimits(t, h.table)
				time.Sleep(time.Duration(rapid.IntRange(0, 5).Draw(t, "half periods")) * Period / 2)
			}
			h.Close()
			accounted := 0
			for _, l := range out.take() {
				accounted += max(l.Count, 1)
			}
			if accounted != logged {
				t.Fatalf("the lines account for %d of %d records", accounted, logged)
			}
		})
	})
}

func checkLimits(t *rapid.T, table *table) {
	table.mu.Lock()
	defer table.mu.Unlock()
	if len(table.mu.groups) > maxMessages {
		t.Fatalf("the table has %d messages", len(table.mu.groups))
	}
	for m, groups := range table.mu.groups {
		if len(groups) > maxGroups+1 {
			t.Fatalf("message %v has %d groups", m, len(groups))
		}
	}
}

func TestFloodDoesNotHideAnotherLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, h, out := newLogger(slog.LevelInfo)
		defer h.Close()
		for i := range 2 * maxGroups {
			By(log, fmt.Sprint(i)).Info("request")
		}
		out.take()
		log.Warn("request")
		if got := out.take(); len(got) != 1 {
			t.Errorf("got %+v, want the warning", got)
		}
	})
}
