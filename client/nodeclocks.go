package client

// This file translates a time of the client into readings of the nodes' clocks, for schema.HeaderStartBy. It does no
// I/O and reads no clock.
//
// A node has read its clock before the client gets that reading. So the reading, plus the time since it has arrived, is
// never ahead of the node's clock, and a limit that is made of it can only be too early.

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// maxNodeClocks is the number of nodes behind one endpoint whose clocks are known.
	maxNodeClocks = 16
	// maxClockNameBytes keeps the header small.
	maxClockNameBytes = 32
	// A node's clock may be slower than the client's by one part in driftDivisor.
	driftDivisor = 1000
	// A reading that was quick to arrive is kept for keptReadingAge. From staleReadingAge on, it loses too much to drift.
	keptReadingAge, staleReadingAge = time.Second, 10 * time.Second
)

// nodeClocks has a reading for each node that has answered, the most recently replaced one last.
type nodeClocks []clockReading

type clockReading struct {
	node, name string
	value      time.Duration
	arrived    time.Time
}

// at returns the least that the clock shows at t.
func (r clockReading) at(t time.Time) time.Duration {
	elapsed := t.Sub(r.arrived)
	return r.value + elapsed - elapsed/driftDivisor
}

// observe records the value of schema.HeaderClock. It ignores an invalid one.
func (c *nodeClocks) observe(node, header string, now time.Time) {
	name, text, _ := strings.Cut(header, "=")
	ms, err := strconv.ParseUint(text, 10, 42)
	if err != nil || len(name) > maxClockNameBytes || strings.Contains(name, ",") {
		return
	}
	r := clockReading{node: node, name: name, value: time.Duration(ms) * time.Millisecond, arrived: now}
	if i := slices.IndexFunc(*c, func(old clockReading) bool { return old.node == node }); i >= 0 {
		if old := (*c)[i]; old.name == name && old.at(now) > r.value && now.Sub(old.arrived) < keptReadingAge {
			return
		}
		*c = slices.Delete(*c, i, i+1)
	}
	*c = append(slices.Delete(*c, 0, max(len(*c)+1-maxNodeClocks, 0)), r)
}

func (c nodeClocks) isStale(now time.Time) bool {
	return len(c) == 0 || now.Sub(c[len(c)-1].arrived) >= staleReadingAge
}

// readingsAt returns the value of schema.HeaderStartBy that stands for t.
func (c nodeClocks) readingsAt(t time.Time) string {
	readings := make([]string, len(c))
	for i, r := range c {
		readings[i] = r.name + "=" + strconv.FormatInt(r.at(t).Milliseconds(), 10)
	}
	return strings.Join(readings, ",")
}
