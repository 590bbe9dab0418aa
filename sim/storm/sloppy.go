package storm

// This file checks that no way of reading is less right than a plain GET. Its keys are in the keyspace strict, and
// have one writer each, who does not pass sloppy=false. Such a write can bypass primaries whose disks are full.

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/assembly"
	"dynamo/node/replication/coordinator"
	"dynamo/node/services/listing"
	"dynamo/sim/history"
	"dynamo/sim/mirror"
)

const sloppyPrefix = "sloppy-"

// usesOnlyPrimaries reports whether the ordinary requests for a key have sloppy=false.
func (n keyName) usesOnlyPrimaries() bool {
	return n.keyspace == strict && !strings.HasPrefix(n.key, sloppyPrefix)
}

// workSloppy writes a key, and then reads it in one of the ways.
func (c *client) workSloppy(ctx context.Context) {
	const writesPerKey = 3 // so that listings have to find new keys as well as new values
	turn := keyName{strict, sloppyPrefix}
	k := keyName{strict, fmt.Sprint(sloppyPrefix, c.id, "-", c.opCounts[turn]/writesPerKey)}
	c.opCounts[turn]++
	r, ok := c.get(ctx, k)
	if !ok {
		return
	}
	v := c.uniqueValue()
	c.put(ctx, k, v, pad(v, 0), r)

	<-c.gate
	defer func() { c.gate <- struct{}{} }()
	ways, ids := c.waysOfReading(), c.memberIDs()
	way, via := ways[c.rng.IntN(len(ways))], ids[c.rng.IntN(len(ids))]
	if since, ok := c.connectedSince(); ok {
		c.compareWithWrites(ctx, way, via, k.key, since)
	}
}

// wayOfReading returns the responses for some keys of the keyspace strict, and the mark that applies to all of them.
// It must return the key that equals prefix, and may leave out the other keys with that prefix.
type wayOfReading struct {
	name string
	read func(ctx context.Context, n *assembly.Node, prefix string) (_ map[string]coordinator.Response, inexact string, _ error)
	// scans is set if it returns all keys with the prefix.
	scans bool
}

func (r *run) waysOfReading() []wayOfReading {
	plain, primariesOnly := coordinator.Options{}, coordinator.Options{PrimariesOnly: true}
	ways := []wayOfReading{
		getWith("a GET", plain), getWith("a GET with sloppy=false", primariesOnly),
		listWith("a listing", plain), listWith("an export", primariesOnly),
	}
	if drawsWatches(r.plan) {
		ways = append(ways, wayOfReading{name: "the snapshot of a watch", scans: true, read: readSnapshot})
	}
	return ways
}

func getWith(name string, o coordinator.Options) wayOfReading {
	return wayOfReading{name: name, read: func(ctx context.Context, n *assembly.Node, key string) (map[string]coordinator.Response, string, error) {
		a, err := n.Requests().Get(ctx, coordinator.ReadRequest{Keyspace: strict, Key: []byte(key), Options: o})
		return map[string]coordinator.Response{key: a}, "", err
	}}
}

func listWith(name string, o coordinator.Options) wayOfReading {
	return wayOfReading{name: name, scans: true, read: func(ctx context.Context, n *assembly.Node, prefix string) (map[string]coordinator.Response, string, error) {
		found, inexact := map[string]coordinator.Response{}, ""
		q := listing.Request{Keyspace: strict, Prefix: []byte(prefix), Limit: 1000, Values: true, Options: o}
		for {
			page, err := n.Requests().List(ctx, q)
			for _, e := range page.Entries {
				found[string(e.Key)] = *e.Answer
			}
			if page.Inexact != "" {
				inexact = page.Inexact
			}
			if err != nil || page.Next == nil {
				return found, inexact, err
			}
			q.After = page.Next
		}
	}}
}

func readSnapshot(ctx context.Context, n *assembly.Node, prefix string) (map[string]coordinator.Response, string, error) {
	return mirror.Snapshot(ctx, n, strict, prefix)
}

// compareWithWrites reads a key through a node, or all sloppy keys if the way of reading scans. The result must have
// the writes that were made and acknowledged since the given time, or be marked. A plain GET is held to that too,
// so an unmarked difference from it is always reported.
func (r *run) compareWithWrites(ctx context.Context, way wayOfReading, via, key string, since time.Duration) {
	n := r.c.Node(via)
	if n == nil {
		return
	}
	keys := []keyName{{strict, key}}
	if way.scans {
		key = sloppyPrefix
		keys = slicesx.Filter(r.recorder.names(), func(k keyName) bool { return k.keyspace == strict && !k.usesOnlyPrimaries() })
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.limits.RequestTimeout)
	defer cancel()
	began := r.elapsed()
	found, inexact, err := way.read(ctx, n, key)
	// The other clients check that errors have a cause.
	if now, ok := r.connectedSince(); err != nil || inexact != "" || !ok || now > began {
		return
	}
	for _, k := range keys {
		a := found[k.key]
		writes := slices.DeleteFunc(r.recorder.history(k), func(o history.Operation) bool { return o.At < since })
		values, _ := r.valuesOf(strict, a) // The clients' own reads report a value that nobody wrote.
		if missed := history.Missed(writes, began, values); missed != "" && a.Inexact == "" {
			r.violation(history.Fresh, k.String(), "%s via %s shows %q without a mark, after %s was acknowledged", way.name, via, values, missed)
		}
	}
}

// checkScans checks that each scan has all acknowledged writes of the sloppy keys. The replicas must have converged.
func (r *run) checkScans(ctx context.Context) {
	if !r.hasKeyspace(strict) {
		return
	}
	ids := r.memberIDs()
	for i, way := range r.waysOfReading() {
		if way.scans {
			r.compareWithWrites(ctx, way, ids[i%len(ids)], "", 0)
		}
	}
}
