// Package zoned keeps one key busy from several distant zones, and checks that it has the value that one machine would have.
// It uses only the Go client, so it runs against simulated and real nodes.
package zoned

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/client"
	"dynamo/node/base/jobs"
	"dynamo/node/schema"
)

// Keyspace is the name of the keyspace that Setup creates.
const Keyspace = "zoned"

const (
	key   = "busy"
	rules = "count: sum\nflags.*: latest\n"
	// think is the pause between two calls of a client. It must exceed the difference between the nodes' clocks.
	think = 100 * time.Millisecond
)

type document struct {
	Count int            `json:"count"`
	Flags map[string]int `json:"flags,omitempty"`
}

// Workload is a client in each zone that counts and reads, and one that moves from zone to zone and sets flags.
type Workload struct {
	// Zones has a client of one node in each zone. They must not repeat failed calls, so that each is noticed.
	Zones []*client.Client
	Now   func() time.Time

	count, writes atomic.Int64
	flags         map[string]int
	patches       int
}

// Setup creates the keyspace on n nodes, with local quorums. Other nodes learn of it a little later.
func (w *Workload) Setup(ctx context.Context, n int) error {
	w.flags = map[string]int{}
	if _, err := w.Zones[0].CreateKeyspace(ctx, Keyspace, schema.KeyspaceChange{N: &n, LocalR: true, LocalW: true}); err != nil {
		return err
	}
	_, err := w.Zones[0].UploadResolver(ctx, Keyspace, client.Upload{Rules: []byte(rules)})
	return err
}

// Writes returns the number of writes so far.
func (w *Workload) Writes() int { return int(w.writes.Load()) }

// Run runs the clients for a while, with the write quorum that it is given. It returns the sorted times of the
// additions. A call that fails is an error.
func (w *Workload) Run(ctx context.Context, length time.Duration, quorum string) ([]time.Duration, error) {
	end := w.Now().Add(length)
	goesOn := func() bool { return jobs.Pause(ctx, think) && w.Now().Before(end) }
	errs, took := make([]error, len(w.Zones)+1), make([][]time.Duration, len(w.Zones))
	var wg sync.WaitGroup
	for i, c := range w.Zones {
		wg.Go(func() { took[i], errs[i] = w.addAndRead(ctx, c, quorum, goesOn) })
	}
	errs[len(w.Zones)] = w.setFlags(ctx, quorum, goesOn)
	wg.Wait()
	all := slices.Concat(took...)
	slices.Sort(all)
	return all, errors.Join(errs...)
}

// addAndRead adds to the count with operations, and now and then with a PUT. Each read must include what this client has added.
func (w *Workload) addAndRead(ctx context.Context, c *client.Client, quorum string, goesOn func() bool) (took []time.Duration, _ error) {
	o := client.CallOptions{W: quorum}
	for added := 1; goesOn(); added++ {
		began := w.Now()
		if _, err := c.Apply(ctx, Keyspace, key, []byte(`{"add":{"count":1}}`), o); err != nil {
			return took, fmt.Errorf("addition: %w", err)
		}
		took = append(took, w.Now().Sub(began))
		w.count.Add(1)
		w.writes.Add(1)

		doc, token, err := read(ctx, c, "")
		if err != nil {
			return took, err
		}
		if quorum == "local" && doc.Count < added {
			return took, fmt.Errorf("a read has the count %d after %d additions in its zone", doc.Count, added)
		}
		if added%5 != 0 {
			continue
		}
		doc.Count++
		value, _ := json.Marshal(doc) // a document always has an encoding
		if _, err := c.Put(ctx, Keyspace, key, value, client.CallOptions{W: quorum, Context: token}); err != nil {
			return took, fmt.Errorf("PUT: %w", err)
		}
		w.count.Add(1)
		w.writes.Add(1)
	}
	return took, nil
}

// setFlags sets each flag in one zone, and then in the next. That zone may not have the first change yet, so the second often
// restates what its queue has, and only the order of the two decides.
func (w *Workload) setFlags(ctx context.Context, quorum string, goesOn func() bool) error {
	for ; goesOn(); w.patches++ {
		c := w.Zones[w.patches%len(w.Zones)]
		name, value := fmt.Sprint("f", w.patches/2%7), 1+w.patches%2
		patch := fmt.Appendf(nil, `{"flags":{%q:%d}}`, name, value)
		if _, err := c.Patch(ctx, Keyspace, key, patch, client.CallOptions{W: quorum}); err != nil {
			return fmt.Errorf("PATCH: %w", err)
		}
		w.flags[name] = value
		w.writes.Add(1)
		if w.patches%10 != 9 {
			continue
		}
		if doc, _, err := read(ctx, c, "all"); err != nil || !maps.Equal(doc.Flags, w.flags) {
			return errors.Join(err, fmt.Errorf("the flags are %v, want %v", doc.Flags, w.flags))
		}
	}
	return nil
}

// Check returns an error unless a read from all replicas, in each zone, has the result of all calls.
func (w *Workload) Check(ctx context.Context) error {
	for _, c := range w.Zones {
		doc, _, err := read(ctx, c, "all")
		if err != nil {
			return err
		}
		if want := int(w.count.Load()); doc.Count != want || !maps.Equal(doc.Flags, w.flags) {
			return fmt.Errorf("the key has %+v, want the count %d and the flags %v", doc, want, w.flags)
		}
	}
	return nil
}

func read(ctx context.Context, c *client.Client, quorum string) (doc document, token string, _ error) {
	v, err := c.Get(ctx, Keyspace, key, client.CallOptions{R: quorum})
	switch {
	case err != nil:
		return doc, "", fmt.Errorf("read: %w", err)
	case v.Inexact != "":
		return doc, "", fmt.Errorf("a read is marked %s", v.Inexact)
	}
	return doc, v.Context, json.Unmarshal(v.Bytes, &doc)
}
