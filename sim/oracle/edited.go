package oracle

// The users of an edited key change it in all the ways that the store offers, and record their requests as they send them.
// At the end, every node must return a value, a deadline and metadata that package serial can make of those requests.
// A key has few requests, and only some kinds of them, so that many forks decide a final value, and the report of a
// violation can be read. The requests are in editrequests.go.

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/sim/serial"
)

const (
	// Each of some teams edits one key at a time. Its editors take up to editorSteps steps each.
	teams, editors, editorSteps = 4, 4, 3
	// firstEditor is the id of the first of these clients.
	firstEditor = 3000
)

// editMix says which requests a key gets besides PUTs, change documents and operations that each change something new.
type editMix struct {
	// restates adds operations that may set what their side already has.
	restates bool
	// resets adds replacements, and deletes with a context or an ETag. deletesAll adds deletes without.
	resets, deletesAll bool
	// hasDeadlines adds TTLs that outlast the run, and expires also some that pass.
	hasMetadata, hasDeadlines, expires bool
}

// losesValue reports whether a change can meet a value that is gone.
func (m editMix) losesValue() bool { return m.resets || m.deletesAll || m.expires }

// editedKey is a key whose value is a serial.Document.
type editedKey struct {
	serial.Key
	editMix
	name    string
	numbers atomic.Int64
	// isUnordered is set if a storage format before 9 may merge the key in another order than one machine.
	isUnordered bool
	// hasShortTTL and hasDeleteAll are set before the first such request is sent.
	hasShortTTL, hasDeleteAll atomic.Bool
}

// editedCopy is a value of an edited key that a client holds.
type editedCopy struct {
	serial.Result
	basis
	etag string
	// follows is the number of the PUT that has returned the context, or 0.
	follows int
	isFound bool
}

// runEditedKeys lets a team work on one key after another until ctx is cancelled.
func (w *Workload) runEditedKeys(ctx context.Context, team int) {
	var users []*client
	for i := range editors {
		users = append(users, w.newClient(firstEditor+team*editors+i, w.opts.Mix, w.active))
	}
	for ctx.Err() == nil {
		if users[0].skipsStep() {
			users[0].sleep(ctx, editorSteps*w.sharedThink())
			continue
		}
		k := users[0].newEditedKey(fmt.Sprint("edited-", team, "-", len(w.editedKeys[team])))
		w.editedKeys[team] = append(w.editedKeys[team], k)
		if !k.isUnordered && users[0].chance(0.1) {
			users[0].correctTypo(ctx, k)
			continue
		}
		if k.restates && users[0].chance(0.4) {
			users[0].restateInTurn(ctx, k)
			continue
		}
		// Later requests overwrite the result of a fork, so short lives find more.
		steps := 1 + users[0].rng.IntN(editorSteps)
		var wg sync.WaitGroup
		for _, c := range users {
			wg.Go(func() {
				for step := 0; step < steps && c.think(ctx); step++ {
					c.editKey(ctx, k)
				}
			})
		}
		wg.Wait()
	}
}

func (c *client) newEditedKey(name string) *editedKey {
	k, o := &editedKey{name: name}, c.w.opts
	k.resets = c.chance(0.4)
	if o.HasFormat9 == nil || o.HasFormat9() {
		k.restates, k.deletesAll = c.chance(0.4), c.chance(0.25)
		k.hasMetadata, k.hasDeadlines, k.expires = c.chance(0.5), c.chance(0.4), c.chance(0.25)
	} else {
		k.isUnordered = k.resets || (o.HasFormat8 != nil && !o.HasFormat8())
	}
	c.w.mu.Lock()
	defer c.w.mu.Unlock()
	c.w.mu.editedByName[name] = k
	return k
}

// mayMeetGoneValue reports whether a change of a key can have met a value that has expired, or that a delete without a
// context has removed.
func (w *Workload) mayMeetGoneValue(key string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	k := w.mu.editedByName[key]
	return k != nil && (k.hasShortTTL.Load() || k.hasDeleteAll.Load())
}

func (w *Workload) mayEraseUnmerged() bool {
	return w.opts.MayEraseUnmerged != nil && w.opts.MayEraseUnmerged()
}

func (c *client) think(ctx context.Context) bool { return c.sleep(ctx, c.w.sharedThink()/2) }

func (c *client) editKey(ctx context.Context, k *editedKey) {
	switch n := c.rng.IntN(100); {
	case k.restates && c.chance(0.6):
		c.restate(ctx, k)
	case k.deletesAll && c.chance(0.12):
		c.editWithDelete(ctx, k)
	case n < 15 && c.w.opts.Connect != nil:
		c.editWithUpdate(ctx, k)
	case n < 22 && c.w.opts.Connect != nil:
		c.editWithBatch(ctx, k)
	case n < 34:
		c.editOffline(ctx, k)
	case n < 40:
		c.editWithPatch(ctx, k)
	default:
		s := c.readEditedKey(ctx, basis{key: k.name})
		c.think(ctx)
		switch {
		case s == nil:
			c.editWithOperation(ctx, k, &editedCopy{basis: basis{key: k.name}})
		case n < 55:
			c.editWithOperation(ctx, k, s)
		case n < 72 && s.isFound && k.resets:
			c.reset(ctx, k, s)
		default:
			c.editWithPuts(ctx, k, s)
		}
	}
}

// readEditedKey returns nil if the read has failed, or has returned siblings.
func (c *client) readEditedKey(ctx context.Context, b basis) *editedCopy {
	if e := c.getEditedKey(ctx, b); e.succeeded() && e.response.Status != http.StatusMultipleChoices {
		return c.w.copyOf(e)
	}
	return nil
}

func (c *client) getEditedKey(ctx context.Context, b basis) *exchange {
	e := c.newExchange(b.key, b, Request{Method: http.MethodGet})
	c.active <- struct{}{}
	c.w.do(ctx, &e)
	<-c.active
	return &e
}

func (w *Workload) copyOf(e *exchange) *editedCopy {
	r := e.response
	s := &editedCopy{basis: e.nextBasis(), etag: r.ETag, isFound: r.Status == http.StatusOK}
	s.Sent, s.Answered = w.timeOf(e.at), w.timeOf(e.ended)
	if s.isFound {
		s.Deadline, s.Meta = r.Expires, r.Meta[editMeta]
		if err := json.Unmarshal(r.Body, &s.Document); err != nil {
			w.violation(Meant, "%v: %v", e, err)
		}
	}
	return s
}

// timeOf returns the time on the nodes' clocks at a moment of the run.
func (w *Workload) timeOf(elapsed time.Duration) time.Time {
	return w.opts.Now().Add(elapsed - w.opts.Elapsed())
}

// verifyEditedKey compares the key on each host with one machine, and reports whether a host has returned siblings.
func (w *Workload) verifyEditedKey(ctx context.Context, k *editedKey, hosts []string) (hasSiblings bool) {
	for _, host := range hosts {
		w.verifier.pinned = host
		var e *exchange
		if !w.await(ctx, func() bool {
			e = w.verifier.getEditedKey(ctx, basis{key: k.name})
			return e.succeeded()
		}) {
			return false
		}
		// Without its versions, or with a broken resolver, the store cannot keep the order. The response was checked for that.
		hasSiblings = e.response.Status == http.StatusMultipleChoices
		if hasSiblings || w.opts.MayConflict() {
			return hasSiblings
		}
		if e.response.Inexact == "expired" && k.hasShortTTL.Load() && w.mayEraseUnmerged() {
			return false
		}
		if err := k.Check(w.copyOf(e).Result); err != nil {
			w.count(func(s *Stats) { s.WrongEditedKeys++ })
			w.violation(OneMachine, "%s %+v via %s, marked %q: %v", k.name, k.editMix, host, e.response.Inexact, err)
			return false
		}
	}
	w.count(func(s *Stats) { s.EditedKeys++ })
	return false
}
