package cluster

import (
	"sync"
	"time"
)

// maxLimiterKeys is the number of keys at which a Limiter clears its state.
const maxLimiterKeys = 1024

// Limiter rate-limits events, such as log messages, by key.
//
// Deprecated: A node limits repeated warnings by itself.
type Limiter struct {
	now      func() time.Time
	interval time.Duration
	// mu guards the time at which each key was last allowed.
	mu struct {
		sync.Mutex
		last map[string]time.Time
	}
}

// NewLimiter returns a limiter that allows each key once per interval.
//
// Deprecated: See [Limiter].
func NewLimiter(now func() time.Time, interval time.Duration) *Limiter {
	l := &Limiter{now: now, interval: interval}
	l.mu.last = make(map[string]time.Time)
	return l
}

// Allow reports whether an event with this key may happen now, and records it if so.
func (l *Limiter) Allow(key string) bool {
	now := l.now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if last, ok := l.mu.last[key]; ok && now.Sub(last) < l.interval {
		return false
	}
	if len(l.mu.last) >= maxLimiterKeys {
		clear(l.mu.last)
	}
	l.mu.last[key] = now
	return true
}
