package replica

import (
	"encoding/json"
	"sync"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
)

const (
	// lineageCacheSize is the maximum number of siblings in the cache.
	lineageCacheSize = 4096
	// Siblings that replaced more than maxPastRanges dot ranges are not cached.
	maxPastRanges = 64
	// An entry takes about lineageEntryBytes, plus rangeBytes for each dot range.
	lineageEntryBytes = 200
	rangeBytes        = 48
)

// lineageCache records which dots each sibling had replaced. A single version has replaced
// everything else in its object's context, but a join loses that information:
//
//	n1 has version a:2, context {a:2}         a:2 replaced a:1
//	n2 has version b:1, context {a:1, b:1}    b:1 replaced a:1
//	joined: both, context {a:2, b:1}          did b:1 replace a:1, or was it a blind write?
//
// Only explain uses it, so it is not stored.
type lineageCache struct {
	// maxBytes, if not 0, limits the memory of the entries.
	maxBytes int
	mu       struct {
		sync.Mutex
		replaced map[causal.Dot]causal.Dots
		// order has the keys of replaced, oldest first.
		order []causal.Dot
		bytes int
	}
}

// addObject records the lineage of o's version if it has only one. Call it before o gets a sibling.
func (c *lineageCache) addObject(o causal.Object) {
	if d, past, ok := o.SoleVersion(); ok {
		c.add(d, past)
	}
}

func (c *lineageCache) add(d causal.Dot, past causal.Dots) {
	if len(past) > maxPastRanges {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.replaced == nil {
		c.mu.replaced = make(map[causal.Dot]causal.Dots)
	}
	if previous, known := c.mu.replaced[d]; known {
		c.mu.bytes -= lineageBytes(previous)
	} else {
		c.mu.order = append(c.mu.order, d)
	}
	c.mu.replaced[d] = past
	c.mu.bytes += lineageBytes(past)
	for len(c.mu.order) > lineageCacheSize || (c.maxBytes > 0 && c.mu.bytes > c.maxBytes) {
		oldest := c.mu.order[0]
		c.mu.order = c.mu.order[1:]
		c.mu.bytes -= lineageBytes(c.mu.replaced[oldest])
		delete(c.mu.replaced, oldest)
	}
}

func lineageBytes(past causal.Dots) int { return lineageEntryBytes + rangeBytes*cap(past) }

func (c *lineageCache) get(d causal.Dot) (past causal.Dots, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	past, known = c.mu.replaced[d]
	return past, known
}

// servePasts reports which dots each sibling of a key has replaced, as far as they are cached.
func (r *Replica) servePasts(m *wire.Pasts) (wire.Message, error) {
	copies, err := r.Inspect(m.Target)
	if err != nil {
		return nil, err
	}
	report := make(map[string][]string)
	for _, c := range copies {
		for _, v := range c.Object.Versions {
			d, _ := v.Label.Min()
			if past, known := r.lineage.get(d); known {
				report[d.String()] = FormatDots(past)
			}
		}
	}
	b, err := json.Marshal(report)
	return &wire.PastsReply{Report: b}, err
}

// FormatDots formats dots for explain.
func FormatDots(dots causal.Dots) []string {
	out := make([]string, len(dots))
	for i, r := range dots {
		out[i] = r.String()
	}
	return out
}
