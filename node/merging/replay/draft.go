package replay

import (
	"slices"

	"dynamo/internal/slicesx"
	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// The version of a request has the state that the key has with its history, so that a later merge can start from it. This file
// gives a draft its time, and the parts of that state which its client has not sent.

// outline returns the attributes and ClearedMs of the current value. It merges the siblings only if they differ in these.
func (p *Planner) outline() State {
	if p.current != nil && p.currentErr == nil {
		return *p.current
	}
	s, agree := State{Value: noValue()}, true
	for i := range p.siblings {
		v := stateOf(version{Version: &p.siblings[i]})
		if i == 0 {
			s = v
			continue
		}
		agree = agree && v.ClearedMs == s.ClearedMs && v.Value.Deleted == s.Value.Deleted && v.Value.ExpiresMs == s.Value.ExpiresMs &&
			v.Value.OwnTTL == s.Value.OwnTTL && slices.Equal(v.Value.Metadata, s.Value.Metadata)
		s.ClearedMs, s.Value.Deleted = max(s.ClearedMs, v.ClearedMs), s.Value.Deleted && v.Value.Deleted
	}
	if agree {
		return s
	}
	if p.replayer.Resolver.Merge != nil {
		if current, err := p.Current(); err == nil {
			return current
		}
	}
	s.Value = s.Value.WithAttributesOf(p.siblings...)
	return s
}

// hasExpired reports whether the key has no value any more, although its siblings are no expiry markers.
func (p *Planner) hasExpired() bool {
	if !p.formatFlags().Has(causal.AsRequest) {
		return false
	}
	s := p.outline()
	return s.Value.HasExpiredAt(p.replayer.ExpiryMs)
}

// timeOfRequest returns the time to store for a request that has arrived at ms. A replay goes by that time alone, so it is on the
// same side of the key's deadline as expiryMs, the time by which the request was judged, unless that is 0.
func (p *Planner) timeOfRequest(ms, expiryMs uint64) uint64 {
	switch current := p.outline().Value; {
	case current.Deleted || current.ExpiresMs == 0 || expiryMs == 0:
		return ms
	case current.HasExpiredAt(expiryMs):
		return max(ms, current.ExpiresMs)
	default:
		return min(ms, current.ExpiresMs-1)
	}
}

// timeAfterSiblings returns ms, or a time that is at least gapMs later than those of the writes before it.
func (p *Planner) timeAfterSiblings(ms, gapMs uint64) uint64 {
	latestMs := ms
	for i := range p.siblings {
		latestMs = max(latestMs, fork.ResultTimeMs(ms, p.siblings[i].TimeMs+gapMs))
	}
	return latestMs
}

// timeOfPut returns the time to store for a put or delete.
func (p *Planner) timeOfPut(w Write, coversAll bool) uint64 {
	ms := w.Value.TimeMs
	switch {
	case w.Flags.Has(causal.AsRequest) && w.Token.Kind == causal.TokenNothing:
		// The client's node may have seen the value expire a moment before this one does.
		ms = p.timeOfRequest(ms, max(p.replayer.ExpiryMs, w.Token.IssuedMs))
	case w.Flags.Has(causal.AsRequest):
		ms = p.timeOfRequest(ms, p.replayer.ExpiryMs)
	case !w.Flags.Has(causal.InTimeOrder) || !p.opts.Merge || coversAll:
		return ms
	}
	// A delete without a context removes only what is earlier. And of two replacements with one time, the greater dot would win,
	// which a draft gets only after its merge.
	isReplacement := w.Flags.Has(causal.Reset) && !w.Value.Deleted
	if (isReplacement && !coversAll) || (fork.DeletesAll(w.summary()) && w.Flags.Has(causal.AsRequest)) {
		return p.timeAfterSiblings(ms, 1)
	}
	return p.timeAfterSiblings(ms, 0)
}

// withFieldsOf returns the change of w with its flags, and with what its version must say about the state that its client has
// read. Versions that have not arrived are left to the merge.
func (p *Planner) withFieldsOf(w Write, c causal.Change) causal.Change {
	c.Flags = w.Flags
	if !c.Flags.Has(causal.AsRequest) {
		return c
	}
	if w.Value.Deleted || c.Flags.Has(causal.KeepsDeadline) {
		c.DefaultExpiresMs = w.DefaultExpiresMs
	}
	if fork.DeletesAll(w.summary()) {
		c.ClearedMs, c.DefaultExpiresMs = w.Value.TimeMs, 0
		return c
	}
	heads, isComplete := p.replayer.knownVersions(liveHeads(w.Token))
	for _, v := range heads {
		s := stateOf(v)
		if w.Token.Kind == causal.TokenNothing {
			s = stateAt(s, w.Value.TimeMs)
		}
		c.ClearedMs = max(c.ClearedMs, min(s.ClearedMs, w.Value.TimeMs))
	}
	if c.Flags.Has(causal.Reset) {
		return c
	}
	if w.Token.IsFromPut && w.Token.Kind == causal.TokenVersion {
		c.Flags |= causal.ContinuesRun
	}
	if w.Value.ExpiresMs != 0 && !c.Flags.Has(causal.KeepsDeadline) && isComplete {
		if readMs := p.replayer.deadlineSeenBy(w.Token, heads); readMs != 0 && readMs <= w.Value.ExpiresMs {
			c.Flags |= causal.ExtendsDeadline
		}
	}
	return c
}

// knownVersions returns those versions with these dots that need no lookup in the log.
func (r *Replayer) knownVersions(dots causal.Dots) (found []version, isComplete bool) {
	for d := range dots.All() {
		if v, ok := r.Lookup(d); ok {
			found = append(found, v)
		}
	}
	return found, uint64(len(found)) == dots.Count()
}

// deadlineSeenBy returns the deadline of the value that the holder of t has, or 0. heads are the versions of t.Heads.
func (r *Replayer) deadlineSeenBy(t causal.Token, heads []version) uint64 {
	if t.Kind == causal.TokenDetached {
		heads, _ = r.knownVersions(causal.DotsOf(t.Written))
	}
	switch {
	case len(heads) == 0 || t.Kind == causal.TokenNothing:
		return 0
	case slicesx.All(heads, func(v version) bool { return v.ExpiresMs == heads[0].ExpiresMs }):
		return heads[0].ExpiresMs
	}
	return r.Attributes(fork.VersionsOf(heads)).ExpiresMs
}

// draftOfSuccessor returns the draft of a write whose client has seen all siblings.
func (p *Planner) draftOfSuccessor(w Write, c causal.Change, seen causal.Dots, headsArrived bool) version {
	c = p.withFieldsOf(w, c)
	value := w.Value
	if c.Flags.Has(causal.AsRequest) && headsArrived && !fork.DeletesAll(w.summary()) {
		s := stateAt(p.outline(), value.TimeMs)
		c.ClearedMs = s.ClearedMs
		// A retry whose own TTL has passed keeps the deadline only for the sake of concurrent writes.
		if sawValue := w.Token.Kind == causal.TokenVersion || w.Token.Kind == causal.TokenMerged; sawValue && !value.HasExpiredAt(value.TimeMs) {
			value = WithAttributes(value, s.Value, value, c.Flags)
		}
	}
	return p.draft(value, c, seen)
}
