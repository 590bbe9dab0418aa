package feed

import (
	"sync"
	"time"

	"dynamo/node/model/wire"
)

const (
	// storedFilterTimeout is how long a member keeps a filter that no poll names.
	storedFilterTimeout = 6 * maxPollWait
	// maxStoredTerms leaves room for additions until the hub notices that it has more than wire.MaxFilterTerms.
	maxStoredTerms = 2 * wire.MaxFilterTerms
)

// storedFilters has the filters of the hubs that poll this node. Any of them may be dropped at any time, because the
// next poll then asks its hub for a new one. The zero value is empty.
type storedFilters struct {
	mu struct {
		sync.Mutex
		bySender map[pollSender]*storedFilter
	}
}

type storedFilter struct {
	*termFilter
	id     uint64
	expiry *time.Timer
}

// update applies the filter of a poll. It returns nil if the poll names a filter that this node does not have.
func (s *storedFilters) update(sender pollSender, m *wire.PollFilter) *termFilter {
	f := s.find(sender, m)
	if f == nil {
		return nil
	}
	if f.update(m) > maxStoredTerms {
		s.remove(sender, f)
		return nil
	}
	return f.termFilter
}

func (s *storedFilters) find(sender pollSender, m *wire.PollFilter) *storedFilter {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.mu.bySender[sender]
	if old != nil && old.id == m.ID {
		old.expiry.Reset(storedFilterTimeout)
		return old
	}
	if !m.Whole {
		return nil
	}
	if old != nil {
		old.expiry.Stop()
	}
	if s.mu.bySender == nil {
		s.mu.bySender = make(map[pollSender]*storedFilter)
	}
	f := &storedFilter{termFilter: newTermFilter(m.Partitions), id: m.ID}
	f.expiry = time.AfterFunc(storedFilterTimeout, func() { s.remove(sender, f) })
	s.mu.bySender[sender] = f
	return f
}

func (s *storedFilters) remove(sender pollSender, f *storedFilter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.bySender[sender] == f {
		f.expiry.Stop()
		delete(s.mu.bySender, sender)
	}
}

// clear stops the timers, which would keep the filters in memory.
func (s *storedFilters) clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.mu.bySender {
		f.expiry.Stop()
	}
	s.mu.bySender = nil
}
