// Package serial decides whether one machine could have made a key's value, deadline and metadata of the requests that
// clients have sent. It shares no code with the store or its resolvers, does no I/O, and asks the store nothing.
//
// The clients record each request as they have sent it, and when each attempt began and ended. The machine runs a request
// once, at some moment of one of its attempts; see search.go. What a request then does is in machine.go and resets.go.
// The clocks must be right.
package serial

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// Key is the record of the requests for one key. It is safe for concurrent use.
type Key struct {
	mu       sync.Mutex
	requests map[int]*Request
	isQuiet  bool
}

// Add records a request before it is sent. It replaces an earlier record with its number.
func (k *Key) Add(r Request) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.requests == nil {
		k.requests = map[int]*Request{}
	}
	k.requests[r.Number] = &r
}

// AddAttempt records an attempt of a request. A request without one was never sent.
func (k *Key) AddAttempt(number int, a Attempt) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.requests[number].attempts = append(k.requests[number].attempts, a)
}

// SetMarkedExpired sets IsMarkedExpired of a request.
func (k *Key) SetMarkedExpired(number int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.requests[number].IsMarkedExpired = true
}

// SetQuiet says that no requests have overlapped, and none has had a TTL or met a fault. The store must then take successive
// saves as one change. On any other key, it may have merged each by itself.
func (k *Key) SetQuiet() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.isQuiet = true
}

// Result is what a read has returned.
type Result struct {
	Document
	// Deadline is zero if there is none, and otherwise rounded down to a second.
	Deadline time.Time
	Meta     string
	// Sent and Answered are the times of the read.
	Sent, Answered time.Time
}

// Check returns an error unless one machine could have got. All requests must have ended before that read.
func (k *Key) Check(got Result) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	var requests []*Request
	for _, number := range slices.Sorted(maps.Keys(k.requests)) {
		requests = append(requests, k.requests[number])
	}
	s := newSearch(requests, got, k.isQuiet)
	if s.run() {
		return nil
	}
	lines := []string{
		fmt.Sprintf("the key has\n%v, deadline %s, metadata %q, but one machine has", got.Document, formatTime(got.Deadline), got.Meta),
		s.example(),
	}
	for _, r := range requests {
		lines = append(lines, r.String())
	}
	return errors.New(strings.Join(lines, "\n"))
}

func formatTime(t time.Time) string {
	if t.IsZero() {
		return "none"
	}
	return t.UTC().Format("15:04:05.000")
}
