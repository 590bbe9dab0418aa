package upgrade_test

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// changes lists how this release answers differently from the previous one. After a release, it returns nil, and the rest of
// this file goes.
func changes() []change {
	const (
		clears    = "**A DELETE without a context, and a deadline,** remove all earlier writes"
		lastSets  = "**The last request that sets a deadline or metadata decides them,**"
		survives  = "**A change that survives a DELETE** no longer keeps the deleted value's deadline or metadata"
		isPartial = "with any resolver, an operation or a new value then stays without the rest"
	)
	all := []change{
		{quote: "**A PUT with a context** gets 409 `stale_context` if the key has [expired]", aspects: aspects(), explains: refusesExpiredRead},
		{quote: "a PUT that repeats a context and a body** with another TTL or other metadata gets 409", aspects: aspects(), explains: refusesRenewal},
		{quote: clears, aspects: aspects(), explains: clearsEarlierWrites},
		{quote: lastSets, aspects: aspects(), explains: expiresByLastRequest},
		{quote: isPartial, aspects: aspects(), explains: deletesDespiteSurvivor, extraCalls: callsForSurvivors},
		attribute{readNote, event.setsNote}.change("let the [later change](docs/reference/merge-rules.md#most-recent-change) win", laterWins),
		attribute{readNote, event.setsNote}.change(clears, isCleared),
	}
	for _, a := range []attribute{{readTTL, event.setsTTL}, {readMeta, event.setsMeta}} {
		all = append(all, a.change(lastSets, laterWins), a.change(lastSets, firstAttemptWins), a.change(clears, isCleared), a.change(survives, isDeleted))
	}
	return all
}

func refusesExpiredRead(d difference) bool {
	e := d.last()
	hasExpired := e.basis >= 0 && slices.ContainsFunc(d.history[e.basis:len(d.history)-1], event.expires)
	return d.refuses() && d.keyspace != "siblings" && !e.request.Replace && hasExpired
}

func refusesRenewal(d difference) bool {
	e := d.last()
	first := d.history[e.first].request
	differs := cmp.Or(e.request.TTL, "0") != cmp.Or(first.TTL, "0") || e.request.Meta["by"] != first.Meta["by"] || e.request.Keep != first.Keep
	return d.refuses() && d.keyspace == "lww" && e.request.IdempotencyKey == "" && differs
}

// refuses reports whether a PUT that was stored now gets 409.
func (d difference) refuses() bool {
	return d.last().request.Method == http.MethodPut && (d.was[writeStatus] == "204" || d.was[writeStatus] == "503 quorum_unmet") &&
		d.is[writeStatus] == "409 stale_context"
}

// clearsEarlierWrites reports whether the count differs only by steps before one that clears the key, and has lost those.
func clearsEarlierWrites(d difference) bool {
	lost := d.was.count() - d.is.count()
	return d.hasResolver() && d.hasSameWrite() && slices.ContainsFunc(d.history, func(e event) bool {
		next := 10 * e.amount
		return e.clears() && lost != 0 && max(lost, -lost) < next && (lost > 0 || d.is.count()%next == 0)
	})
}

// expiresByLastRequest reports whether the key is missing because of its last deadline.
func expiresByLastRequest(d difference) bool {
	for _, e := range slices.Backward(d.history) {
		if _, sets := e.setsTTL(); sets {
			return d.hasResolver() && d.hasSameWrite() && e.expires() && strings.HasPrefix(d.is[readStatus], "404")
		}
	}
	return false
}

// deletesDespiteSurvivor reports whether the count has lost only steps that a DELETE had read, under the script.
func deletesDespiteSurvivor(d difference) bool {
	lost := d.was.count() - d.is.count()
	hasSurvivor := slices.ContainsFunc(d.history[1:], func(e event) bool { return e.isOperation() || e.createsValue() })
	return d.keyspace == "script" && d.hasSameWrite() && hasSurvivor && slices.ContainsFunc(d.history, func(e event) bool {
		return e.deletes() && e.basis >= 0 && lost > 0 && lost < 10*d.history[e.basis].amount
	})
}

// callsForSurvivors allows the script one more merge for each write that a DELETE has not seen. Each node may also run the earlier
// operations again, to compute the value that survives or the one that is removed.
func callsForSurvivors(p policy, h history) (c calls) {
	const nodes = 3
	for n, e := range h {
		if p.keyspace != "script" || !e.deletes() || e.basis < 0 {
			continue
		}
		for i, earlier := range h[:n] {
			switch {
			case earlier.isOperation():
				c = c.plus(nodes, calls{1, 1, 1})
			case i > e.basis && earlier.mayBeStored():
				c = c.plus(1, calls{1, 0, 0})
			}
		}
	}
	return c
}

// attribute is an aspect that writes overwrite. sets returns the value that a write gives it, if any.
type attribute struct {
	aspect
	sets func(event) (string, bool)
}

// change returns a change of a alone. explains gets the steps that have set the previous answer, and this release's.
func (a attribute) change(quote string, explains func(d difference, was, is []int) bool) change {
	return change{quote: quote, aspects: []aspect{a.aspect}, explains: func(d difference) bool {
		setters := func(value string) (steps []int) {
			for n, e := range d.history {
				set, ok := a.sets(e)
				if (ok && set == value) || (value == "" && (e.deletes() || e.expires())) {
					steps = append(steps, n)
				}
			}
			return steps
		}
		was, is := setters(d.was[a.aspect]), setters(d.is[a.aspect])
		return d.hasResolver() && len(was) > 0 && len(is) > 0 && explains(d, was, is)
	}}
}

func laterWins(d difference, was, is []int) bool {
	return slices.ContainsFunc(is, func(n int) bool { return n > was[0] && !d.history[n].deletes() })
}

// firstAttemptWins reports whether a retry with other attributes no longer counts as a later request.
func firstAttemptWins(d difference, was, is []int) bool {
	return slices.ContainsFunc(was, func(n int) bool { return d.history[n].action == doRenew && slices.Contains(is, d.history[n].first) })
}

func isCleared(d difference, was, is []int) bool {
	return slices.ContainsFunc(is, func(n int) bool { return n > was[0] && d.history[n].clears() })
}

func isDeleted(d difference, was, is []int) bool {
	return slices.ContainsFunc(is, func(n int) bool { return d.history[n].deletes() && d.history[n].basis >= was[0] })
}

func (d difference) hasSameWrite() bool { return d.was[writeStatus] == d.is[writeStatus] }

// count is 0 for a missing key.
func (o observation) count() int {
	count, _ := strconv.Atoi(o[readCount])
	return count
}

func (e event) mayBeStored() bool { return e.observed[writeStatus] == "204" || e.failed }
func (e event) deletes() bool     { return e.mayBeStored() && e.request.Method == http.MethodDelete }
func (e event) clears() bool      { return e.expires() || (e.deletes() && e.request.Context == "") }
func (e event) expires() bool     { return e.mayBeStored() && e.request.TTL == instantTTL }

func (e event) isOperation() bool {
	return e.mayBeStored() && (e.request.Method == http.MethodPost || e.request.Method == http.MethodPatch)
}

func (e event) createsValue() bool {
	return e.mayBeStored() && e.request.Method == http.MethodPut && e.base == document{}
}

// setsAll reports whether e sets the deadline and the metadata, even if it has none.
func (e event) setsAll() bool { return e.request.Method == http.MethodPut && e.request.Keep == "" }

func (e event) setsTTL() (string, bool) {
	return strings.TrimPrefix(e.request.TTL, "0"), e.mayBeStored() && (e.setsAll() || e.request.TTL != "")
}

func (e event) setsMeta() (string, bool) {
	return e.request.Meta["by"], e.mayBeStored() && (e.setsAll() || e.request.Meta != nil)
}

func (e event) setsNote() (string, bool) {
	if !e.mayBeStored() || e.deletes() {
		return "", false
	}
	note := decode(e.request.Body).Note
	return note, note != e.base.Note
}
