package resolver

import (
	"strings"
	"sync"
	"time"
)

const (
	// The sampler counts up to samplerMessages distinct messages per samplerWindow, identified by
	// their first samplerKeyBytes bytes.
	samplerWindow   = time.Minute
	samplerMessages = 32
	samplerKeyBytes = 256
)

// logSampler keeps repeated module output from flooding the log. A module may print a panic on
// every merge, and one law check runs hundreds. It is safe for concurrent use.
type logSampler struct {
	mu struct {
		sync.Mutex
		since  time.Time
		counts map[string]int
	}
}

// count records a message. For its 1st, 10th, 100th, ... occurrence in the current window it
// returns that number; otherwise it returns 0 and the message should be dropped. Messages that
// differ only in digits share a counter, as do all messages beyond samplerMessages.
func (s *logSampler) count(text string, now time.Time) int {
	key := strings.Map(func(r rune) rune {
		if '0' <= r && r <= '9' {
			return '0'
		}
		return r
	}, text[:min(len(text), samplerKeyBytes)])
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.counts == nil || now.Sub(s.mu.since) >= samplerWindow {
		s.mu.counts, s.mu.since = make(map[string]int), now
	}
	if _, known := s.mu.counts[key]; !known && len(s.mu.counts) >= samplerMessages {
		key = "" // the overflow counter
	}
	s.mu.counts[key]++
	n := s.mu.counts[key]
	for rest := n; ; rest /= 10 {
		switch {
		case rest == 1:
			return n
		case rest%10 != 0:
			return 0
		}
	}
}
