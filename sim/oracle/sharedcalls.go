package oracle

// This file has the calls of an application for a shared key. They send the same requests as the clients' methods.

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"dynamo/node/base/jobs"
)

const (
	// year is the unit of TTLs, so that no clock error can make one deadline look like another.
	year = 365 * 24 * time.Hour
	// metaName is the name of the only metadata.
	metaName = "call"
	// maxRereads limits how often a call reads again after its condition has failed.
	maxRereads = 2
)

// callSharedKey makes a random call that is based on s.
func (c *client) callSharedKey(ctx context.Context, k *sharedKey, s *sharedSnapshot) {
	mayRevert := k.first != nil && !c.w.opts.WrongClocks && c.w.opts.ContextLifetime > 0
	switch n := c.rng.IntN(100); {
	case c.chance(c.mix.Batches / 2):
		c.callBatch(ctx, k, c.sendBatch)
	case n < 15:
		c.operate(ctx, k, s)
	case n < 27:
		c.replace(ctx, k, s)
	case n < 37:
		c.replaceWithoutVote(ctx, k, s)
	case !s.found():
		c.update(ctx, k, s)
	case n < 54:
		c.delete(ctx, k, s)
	case n < 62 && mayRevert:
		c.revert(ctx, k)
	case n < 66:
		c.saveTwice(ctx, k, s)
	default:
		written := c.update(ctx, k, s)
		if written == nil || !c.chance(c.mix.Chained) {
			return
		}
		if c.chance(0.5) {
			c.delete(ctx, k, written)
		} else {
			c.replaceWithoutVote(ctx, k, written)
		}
	}
}

// callOrderedKey makes a random call of a client's method. The users write at multiples of one period, so that their
// writes often meet.
func (c *client) callOrderedKey(ctx context.Context, k *sharedKey, s *sharedSnapshot) {
	period := c.w.sharedThink()
	if !jobs.Pause(ctx, time.Duration(1+c.rng.IntN(2))*period-c.w.opts.Elapsed()%period) {
		return
	}
	switch n := c.rng.IntN(100); {
	case n < 30:
		c.operate(ctx, k, nil)
	case n < 40:
		c.replace(ctx, k, s)
	case n < 55:
		c.deleteAll(ctx, k)
	default:
		c.update(ctx, k, s)
	}
}

// reactToMark follows a read that may show a lost delete. A write with its context would accept the value, and end the
// mark. So the client sends none: an operation must keep the mark, and after a delete the key must be exact again.
func (c *client) reactToMark(ctx context.Context, k *sharedKey) {
	switch {
	case c.chance(0.5):
		c.operate(ctx, k, nil)
	case isOrdered(k.name):
		c.deleteAll(ctx, k)
	default:
		c.delete(ctx, k, nil)
	}
}

// newCall begins a call with an entry of its own. It sets each of the attributes with the given probability. A
// replacement removes the attributes that it does not set.
func (c *client) newCall(k *sharedKey, name string, ca *call, setsAttribute float64) *call {
	k.begin(ca, func() {
		ca.label = fmt.Sprintf("#%d (%s)", ca.number, name)
		ca.write = interval{c.w.opts.Elapsed(), unfinished}
		ca.began = cmp.Or(ca.began, ca.write.from)
		switch {
		case ca.entries != nil, ca.kind == deletion:
		case ca.kind == creation:
			ca.entries = map[int]int{initialEntry: initialAmount, ca.number: 1}
		default:
			ca.entries = map[int]int{ca.number: 1}
		}
		// Later calls must not always have later deadlines.
		own := attributes{deadlineAttribute: 1 + 37*ca.number%97, metaAttribute: ca.number}
		for i := range own {
			if c.chance(setsAttribute) {
				ca.sets[i], ca.gives[i] = true, own[i]
			}
			ca.sets[i] = ca.sets[i] || ca.kind == replacement
		}
		if isOrdered(k.name) && c.w.opts.TTL > 0 && ca.gives[deadlineAttribute] > 0 && c.chance(0.5) {
			ca.gives[deadlineAttribute] = shortDeadline
			ca.ttl = (time.Duration(2+c.rng.IntN(7)) * c.w.sharedThink() / 4).Round(time.Millisecond)
		}
	})
	return ca
}

// newRequest returns a request with the attributes that a call gives.
func (c *client) newRequest(method string, ca *call, body any) Request {
	q := Request{Method: method, IdempotencyKey: c.idempotencyKey(), Body: encode(body)}
	if years := ca.gives[deadlineAttribute]; years > 0 {
		q.TTL = (time.Duration(years) * year).String()
	}
	if ca.ttl > 0 {
		q.TTL = ca.ttl.String()
	}
	if number := ca.gives[metaAttribute]; number > 0 {
		q.Meta = map[string]string{metaName: strconv.Itoa(number)}
	}
	return q
}

// putOf returns the PUT of a call that leads from the entries base to its own result.
func (c *client) putOf(ca *call, base map[int]int) Request {
	return c.newRequest(http.MethodPut, ca, sharedDocument(union(base, ca.entries)))
}

// attempt sends a request of a call, with its retries.
func (c *client) attempt(ctx context.Context, k *sharedKey, ca *call, b basis, q Request) writeResult {
	q.Context = b.context
	label := fmt.Sprintf("%s %s seeing %v and giving %v", k.name, ca.label, slices.Collect(ca.seen.all), ca.gives)
	r := c.write(ctx, label, b, q)
	k.record(r.log...)
	return r
}

// perform sends the request of a call, and records the result. If a condition cannot be checked, it sends the
// request again without the condition, as the clients do after a partial read. They mark such a result.
func (c *client) perform(ctx context.Context, k *sharedKey, ca *call, b basis, q Request) writeResult {
	earlier := k.acknowledged()
	b.hasFallback = q.isConditional() && b.context != ""
	r := c.attempt(ctx, k, ca, b, q)
	if b.hasFallback && r.isUnavailable() {
		b.hasFallback, q.IfMatch, q.IfNoneMatch = false, "", ""
		r = c.attempt(ctx, k, ca, b, q)
	}
	result := callResult{outcome: r.outcome, mayStillRun: r.mayStillRun, ended: c.w.opts.Elapsed()}
	isRevert := b.revertTo != ""
	if isRevert && r.outcome == acknowledged && !hasReverted(r.last) {
		result.outcome = unknown // Another attempt may have found something to change.
	}
	result.isVoted = (q.isConditional() || isRevert) && result.outcome == acknowledged && !r.isMarked
	// Before the first fault, a node that reads the key finds all acknowledged writes.
	nodeReads := ca.isBlind || q.Method == http.MethodPost
	if nodeReads && c.w.opts.Healthy() {
		result.alsoSeen = earlier
	}
	c.w.finishCall(k, ca, result)
	return r
}

func (w *Workload) finishCall(k *sharedKey, ca *call, result callResult) {
	k.finish(ca, result)
	if result.outcome == acknowledged {
		w.count(func(s *Stats) {
			s.SideWrites++
			if ca.isReset() {
				s.Resets++
			}
		})
	}
}

// update adds an entry, and keeps the attributes that it does not set. If the key had a value, it returns the
// snapshot for a write with the context of the response.
func (c *client) update(ctx context.Context, k *sharedKey, s *sharedSnapshot) *sharedSnapshot {
	for rereads := 0; s != nil; rereads++ {
		var written *sharedSnapshot
		var r writeResult
		if s.found() {
			written, r = c.changeValue(ctx, k, s)
		} else {
			_, r = c.create(ctx, k, s)
		}
		if !r.hasLost() || rereads == maxRereads {
			return written
		}
		s = c.readSharedKey(ctx, k, false)
	}
	return nil
}

// changeValue is an update of a key with a value.
func (c *client) changeValue(ctx context.Context, k *sharedKey, s *sharedSnapshot) (*sharedSnapshot, writeResult) {
	ca := c.newCall(k, "update", &call{kind: addition, view: s.view, isUpdate: true, began: s.at}, 0.25)
	q := c.putOf(ca, s.entries)
	var keep []string
	switch {
	case ca.sets[deadlineAttribute]:
	case s.read.Expires.IsZero():
		keep = append(keep, "ttl")
	default:
		keep = append(keep, fmt.Sprint("ttl=", s.read.Expires.Unix()))
	}
	if !ca.sets[metaAttribute] {
		keep, q.Meta = append(keep, "meta"), s.read.Meta
	}
	q.Keep = strings.Join(keep, ", ")
	sent := c.w.opts.Elapsed()
	b := s.basis
	if isOrdered(k.name) || c.chance(0.5) { // Clients before release 0.9 do not ask for a refusal.
		q.IfGone, b.mayBeGone = "refuse", k.mayHaveLostValue
	}
	r := c.perform(ctx, k, ca, b, q)
	if r.last.outcome() != acknowledged {
		return nil, r
	}
	next := basis{key: k.name, context: r.last.Context, at: sent, chained: true}
	return &sharedSnapshot{entries: union(s.entries, ca.entries), view: k.viewAfter(ca), basis: next}, r
}

// create is an update of a key without a value.
func (c *client) create(ctx context.Context, k *sharedKey, s *sharedSnapshot) (*call, writeResult) {
	ca := c.newCall(k, "create", &call{kind: creation, view: s.view, isUpdate: true, began: s.at}, 0.5)
	q := c.putOf(ca, nil)
	q.IfNoneMatch = "*"
	return ca, c.perform(ctx, k, ca, s.basis, q)
}

// operate adds an entry with an operation. If s is nil, that never has a context.
func (c *client) operate(ctx context.Context, k *sharedKey, s *sharedSnapshot) {
	ca, b := &call{kind: addition}, basis{key: k.name}
	if s != nil && c.chance(0.5) {
		ca.view, b = s.view, s.basis
	}
	c.newCall(k, "operation", ca, 0.15)
	c.perform(ctx, k, ca, b, c.operationOf(ca))
}

func (c *client) operationOf(ca *call) Request {
	operation := map[string]any{"add": map[string]int{"count": 1, fmt.Sprint("stock.", ca.number): 1}}
	return c.newRequest(http.MethodPost, ca, operation)
}

// newBlindCall begins a delete, a replacement or an operation, which has neither a context nor attributes.
func (c *client) newBlindCall(k *sharedKey, kind callKind) (*call, Request) {
	ca := &call{kind: kind, isBlind: kind != addition}
	switch kind {
	case deletion:
		return c.newCall(k, "delete without a context", ca, 0), Request{Method: http.MethodDelete, IdempotencyKey: c.idempotencyKey()}
	case replacement:
		return ca, c.putOf(c.newCall(k, "replace", ca, 0), nil)
	}
	return ca, c.operationOf(c.newCall(k, "operation", ca, 0))
}

// newReplacement begins a replacement. Some write the first value again, so that resets can have equal values.
func (c *client) newReplacement(k *sharedKey, name string, s *sharedSnapshot, isBlind bool) (*call, Request) {
	ca := &call{kind: replacement, view: s.view, isBlind: isBlind}
	if isBlind { // The node need not find what the client has read.
		ca.view = view{}
	}
	if k.first != nil && c.chance(0.3) {
		ca.entries, name = k.first.entries, name+" by the first value"
	}
	q := c.putOf(c.newCall(k, name, ca, 0.3), nil)
	q.Replace = !isBlind
	return ca, q
}

// replace replaces the state that it has read. If that has changed, it replaces whatever the key has.
func (c *client) replace(ctx context.Context, k *sharedKey, s *sharedSnapshot) {
	for rereads := 0; s != nil; rereads++ {
		isBlind := rereads > 0 && s.found()
		ca, q := c.newReplacement(k, "replace", s, isBlind)
		b := s.basis
		switch {
		case isBlind:
			q.IfMatch, b = "*", basis{key: k.name}
		case s.found():
			// Without its condition, the put is refused if the value has expired and the key has a new one.
			q.IfMatch, b.mayBeGone = s.read.ETag, k.hasShortTTL
		default:
			q.IfNoneMatch = "*"
		}
		if r := c.perform(ctx, k, ca, b, q); !r.hasLost() || rereads == maxRereads {
			return
		}
		s = c.readSharedKey(ctx, k, false)
	}
}

// replaceWithoutVote sends a replacement without a condition, as an import does.
func (c *client) replaceWithoutVote(ctx context.Context, k *sharedKey, s *sharedSnapshot) {
	ca, q := c.newReplacement(k, "replace without a vote", s, false)
	c.perform(ctx, k, ca, s.basis, q)
}

// delete usually deletes the value s. Otherwise, or if s is nil, it sends no context.
func (c *client) delete(ctx context.Context, k *sharedKey, s *sharedSnapshot) {
	ca, name, b := &call{kind: deletion, isBlind: true}, "delete without a context", basis{key: k.name}
	if s != nil && !c.chance(0.15) {
		ca, name, b = &call{kind: deletion, view: s.view}, "delete", s.basis
	}
	c.perform(ctx, k, c.newCall(k, name, ca, 0), b, Request{Method: http.MethodDelete, IdempotencyKey: c.idempotencyKey()})
}

// deleteAll deletes whatever the key has. It follows the advice for a marked response, and deletes the key again.
func (c *client) deleteAll(ctx context.Context, k *sharedKey) {
	ca := c.newCall(k, "delete without a context", &call{kind: deletion, isBlind: true}, 0)
	q := Request{Method: http.MethodDelete}
	if c.chance(0.3) {
		q.IfMatch, q.IdempotencyKey = "*", c.idempotencyKey()
	}
	r := c.attempt(ctx, k, ca, basis{key: k.name}, q)
	for last, attempts := r.last, 1; last.Inexact == concurrentDelete && attempts < maxAttempts; attempts++ {
		last = c.attempt(ctx, k, ca, basis{key: k.name}, Request{Method: http.MethodDelete}).last
	}
	k.finish(ca, callResult{outcome: r.outcome, ended: c.w.opts.Elapsed()})
}

// revert returns to the first value. Each revert has its own time, or it would count as a retry.
func (c *client) revert(ctx context.Context, k *sharedKey) {
	ca := c.newCall(k, "revert", &call{kind: replacement, entries: k.first.entries, gives: k.first.gives, isBlind: true}, 0)
	to := k.firstAt.Add(time.Duration(ca.number) * time.Millisecond)
	b := basis{key: k.name, at: k.began, until: k.began + c.w.opts.ContextLifetime/2}
	b.revertTo = url.QueryEscape(to.UTC().Format(time.RFC3339Nano))
	c.perform(ctx, k, ca, b, Request{Method: http.MethodPost})
}

// hasReverted reports whether a response says that a revert is stored. It stores nothing if the key has the value.
func hasReverted(r Response) bool {
	var correction struct{ Outcome string }
	return json.Unmarshal(r.Body, &correction) == nil && slices.Contains([]string{"changed", "already_reverted"}, correction.Outcome)
}

// saveTwice acts as a form with autosave, which sends two values with one context. Its user has taken back the
// entry of the first, but that stays in the key, so the second response must be marked. Only a node that has
// the first write can tell, so all primaries must store it.
func (c *client) saveTwice(ctx context.Context, k *sharedKey, s *sharedSnapshot) {
	save := func(name string, b basis) (*call, writeResult) {
		ca := c.newCall(k, name, &call{kind: addition, view: s.view, began: s.at, sets: [attributeCount]bool{true, true}}, 0)
		return ca, c.perform(ctx, k, ca, b, c.putOf(ca, s.entries))
	}
	b := s.basis
	b.needsAll = c.w.opts.Healthy()
	_, first := save("first save", b)
	c.w.noteReusedContext(k.name)
	ca, second := save("second save", s.basis)
	bothSucceeded := first.outcome == acknowledged && second.outcome == acknowledged
	if bothSucceeded && c.w.opts.Healthy() && !second.isMarked {
		c.w.violation(Meant, "%s %s has used a context again, but is not marked: %v", k.name, ca.label, second.log)
	}
}
