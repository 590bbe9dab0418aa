package resolver

import (
	"bytes"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestRepeatedMessagesAreCounted(t *testing.T) {
	now := time.UnixMilli(1)
	var s logSampler
	logged := func(n int, text func(i int) string) (out []int) {
		for i := range n {
			if c := s.count(text(i), now); c > 0 {
				out = append(out, c)
			}
		}
		return out
	}
	same := func(int) string { return "panicked" }
	if got := logged(480, same); !slices.Equal(got, []int{1, 10, 100}) {
		t.Errorf("one message 480 times: logged at %v", got)
	}
	if got := logged(9, func(i int) string { return fmt.Sprint("index ", i, " out of range") }); !slices.Equal(got, []int{1}) {
		t.Errorf("messages that differ only in numbers: logged at %v", got)
	}
	if got := logged(1000, func(i int) string { return strings.Repeat("x", i%200+1) }); len(got) > 2*samplerMessages+4 {
		t.Errorf("many messages: logged %d", len(got))
	}
	now = now.Add(samplerWindow)
	if got := logged(2, same); !slices.Equal(got, []int{1}) {
		t.Errorf("a minute later: logged at %v", got)
	}
}

func TestMergeLogIsSampled(t *testing.T) {
	var log bytes.Buffer
	a := resolverModule(nil, slices.Concat(i32(16), i32(5), callOp(0), ops(0x00)))
	a.imports = []importDef{{"dynamo", "log", "ii", ""}}
	a.exports = []exportDef{{"memory", 2, 0}, {"dynamo_alloc", 0, 1}, {"dynamo_resolve_v1", 0, 2}}
	r := newRuntime(t, testLimits())
	r.log = slog.New(slog.NewTextHandler(&log, nil))
	m := mustCompile(t, r, a.build())
	for range 50 {
		if _, _, err := m.Merge(t.Context(), twoSiblings(), 100); CodeOf(err) != CodeTrap {
			t.Fatal(err)
		}
	}
	if n := strings.Count(log.String(), "resolver says"); n != 2 || !strings.Contains(log.String(), "count=10") {
		t.Errorf("%d lines for 50 merges:\n%s", n, log.String())
	}
}
