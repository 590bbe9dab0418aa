package causal

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strconv"
	"strings"
)

// A key records the operation numbers of its MaxClients most recent clients. For each client it
// keeps the MaxNumberRuns highest ranges of consecutive numbers.
const (
	MaxClients    = 256
	MaxNumberRuns = 64
)

// OperationKey is a parsed idempotency key.
type OperationKey struct {
	// Client is a hash of the NAME in NAME/NUMBER.
	Client uint64
	Number uint64
}

// ParseOperationKey parses an idempotency key of the form NAME/NUMBER. Any other string is treated
// as the name of a client with a single operation, number 0.
func ParseOperationKey(s string) OperationKey {
	domain, name, number := byte('n'), s, uint64(0)
	if i := strings.LastIndexByte(s, '/'); i >= 0 {
		if n, err := strconv.ParseUint(s[i+1:], 10, 62); err == nil {
			domain, name, number = 'c', s[:i], n
		}
	}
	sum := hashID(domain, nil, []byte(name))
	return OperationKey{binary.BigEndian.Uint64(sum[:]), number}
}

// ParsePaddedOperationKey is like ParseOperationKey, but tells inv/007 from inv/7. The count of leading
// zeros goes into the highest bits of the number, so that such keys still belong to the client inv
// and form ranges.
func ParsePaddedOperationKey(s string) OperationKey {
	const numberBits, maxZeros = 56, 1<<6 - 1
	k := ParseOperationKey(s)
	slash := strings.LastIndexByte(s, '/')
	zeros, ok := strings.CutSuffix(s[slash+1:], strconv.FormatUint(k.Number, 10))
	switch {
	case slash < 0 || !ok || zeros == "" || strings.Trim(zeros, "0") != "":
	case k.Number < 1<<numberBits && len(zeros) <= maxZeros:
		k.Number |= uint64(len(zeros)) << numberBits
	default:
		sum := hashID('n', nil, []byte(s))
		k = OperationKey{Client: binary.BigEndian.Uint64(sum[:])}
	}
	return k
}

// WriteID returns the id of the version that the operation makes.
func (k OperationKey) WriteID() WriteID {
	return hashID('o', binary.BigEndian.AppendUint64(nil, k.Client), binary.BigEndian.AppendUint64(nil, k.Number))
}

// Operations records the keys of operations that have taken effect, sorted by client. A new version
// takes them over from the siblings that it supersedes, so past versions have none.
type Operations []clientNumbers

type clientNumbers struct {
	client uint64
	// usedMs orders clients by their last operation.
	usedMs uint64
	// floor is the lowest operation number that is still tracked. Whether lower ones were applied may
	// no longer be known.
	floor uint64
	// runs are sorted, disjoint and not adjacent.
	runs []numberRun
}

type numberRun struct{ from, to uint64 }

// Operations returns the operations of all siblings.
func (o Object) Operations() (all Operations) {
	for i := range o.Versions {
		all = all.union(o.Versions[i].Operations)
	}
	return all
}

// HasForkedClient reports whether two siblings each have operations of one client that the other lacks.
func (o Object) HasForkedClient() bool {
	for i := range o.Versions {
		for _, other := range o.Versions[:i] {
			for _, a := range o.Versions[i].Operations {
				j, ok := other.Operations.find(a.client)
				if ok && !a.includes(other.Operations[j]) && !other.Operations[j].includes(a) {
					return true
				}
			}
		}
	}
	return false
}

// includes reports whether c contains all operation numbers of other, ignoring ranges below
// c.floor.
func (c clientNumbers) includes(other clientNumbers) bool {
	return !slices.ContainsFunc(other.runs, func(r numberRun) bool {
		return r.to >= c.floor && !slices.ContainsFunc(c.runs, func(own numberRun) bool { return own.from <= r.from && r.to <= own.to })
	})
}

func (ops Operations) find(client uint64) (int, bool) {
	return slices.BinarySearchFunc(ops, client, func(c clientNumbers, client uint64) int { return cmp.Compare(c.client, client) })
}

// Lookup reports whether an operation has taken effect, or whether its number is too old to tell.
func (ops Operations) Lookup(k OperationKey) (applied, forgotten bool) {
	i, ok := ops.find(k.Client)
	if !ok {
		return false, false
	}
	applied = slices.ContainsFunc(ops[i].runs, func(r numberRun) bool { return r.from <= k.Number && k.Number <= r.to })
	return applied, !applied && k.Number < ops[i].floor
}

// WouldRecord reports whether o has a value, and would still have k among its operations if any of its dots had applied
// that. A key forgets operations when it has too many, and may when it expires.
func (o Object) WouldRecord(k OperationKey) bool {
	if len(o.Versions) != 1 || o.Versions[0].History == nil || !o.HasValue() {
		return false
	}
	v := &o.Versions[0]
	_, forgotten := v.Operations.Lookup(k)
	hasWholeHistory := v.History.Seen.Context.Covers(o.Context)
	return hasWholeHistory && !forgotten && len(v.Operations) < MaxClients
}

// originClient is no client. Its usedMs is the time since which the list has been kept.
const originClient = 0

// WithOrigin returns ops with a note that they have been recorded since sinceMs, unless that is 0. Nothing else keeps that
// time on a busy key: old versions leave it, and each client has the time of its last operation. The note is the
// first entry to go when there are too many.
func (ops Operations) WithOrigin(sinceMs uint64) Operations {
	if _, ok := ops.find(originClient); ok || sinceMs == 0 || len(ops) >= MaxClients-1 {
		return ops
	}
	return ops.union(Operations{{client: originClient, usedMs: sinceMs, runs: []numberRun{{0, 0}}}})
}

// RecordingSinceMs returns a time at which the key already existed, so that no later operation has been collected with
// it. It reports false if operations may have been lost in an expiry. useOrigin includes the note of WithOrigin.
func (o Object) RecordingSinceMs(useOrigin bool) (sinceMs uint64, ok bool) {
	o = o.Traced().DecodePast()
	var seen Dots
	sinceMs = math.MaxUint64
	for _, v := range o.Versions {
		if v.History == nil || v.Expired {
			return 0, false
		}
		seen = seen.Union(v.History.Seen.All())
		for _, c := range v.Operations {
			if useOrigin || c.client != originClient {
				sinceMs = min(sinceMs, c.usedMs)
			}
		}
	}
	for v := range o.All() {
		sinceMs = min(sinceMs, v.TimeMs)
	}
	return sinceMs, o.Basis().All().SubsetOf(seen)
}

// MayHaveDropped reports whether k can have been removed for lack of room, if it was applied at usedMs or later.
func (o Object) MayHaveDropped(k OperationKey, usedMs uint64) bool {
	return slices.ContainsFunc(o.Versions, func(v Version) bool {
		_, forgotten := v.Operations.Lookup(k)
		hasOlder := slices.ContainsFunc(v.Operations, func(c clientNumbers) bool { return c.usedMs < usedMs })
		return forgotten || (len(v.Operations) >= MaxClients && !hasOlder)
	})
}

// With returns ops with the operation k added. It marks k's client as the most recently used, even
// if nowMs is earlier than the times already recorded.
func (ops Operations) With(k OperationKey, nowMs uint64) Operations {
	for i := range ops {
		nowMs = max(nowMs, ops[i].usedMs+1)
	}
	return ops.union(Operations{{client: k.Client, usedMs: nowMs, runs: []numberRun{{k.Number, k.Number}}}})
}

func (ops Operations) union(other Operations) Operations {
	switch {
	case len(ops) == 0:
		return other
	case len(other) == 0:
		return ops
	}
	out := slices.Clone(ops)
	i := 0
	for _, c := range other {
		for i < len(out) && out[i].client < c.client {
			i++
		}
		if i < len(out) && out[i].client == c.client {
			out[i] = clientNumbers{c.client, max(c.usedMs, out[i].usedMs), max(c.floor, out[i].floor), unionRuns(c.runs, out[i].runs)}
		} else {
			out = slices.Insert(out, i, c)
		}
	}
	return out
}

func unionRuns(a, b []numberRun) []numberRun {
	if slices.Equal(a, b) {
		return a
	}
	out := make([]numberRun, 0, len(a)+len(b))
	for len(a)+len(b) > 0 {
		// Let a be the list that has the next run.
		if len(a) == 0 || (len(b) > 0 && b[0].from < a[0].from) {
			a, b = b, a
		}
		r := a[0]
		a = a[1:]
		if last := len(out) - 1; last >= 0 && r.from <= out[last].to+1 {
			out[last].to = max(out[last].to, r.to)
		} else {
			out = append(out, r)
		}
	}
	return out
}

// trimmed applies MaxClients and MaxNumberRuns. Only new versions are trimmed: a join that trimmed
// would not be associative.
func (ops Operations) trimmed() Operations {
	hasExcessRuns := func(c clientNumbers) bool { return len(c.runs) > MaxNumberRuns }
	if len(ops) <= MaxClients && !slices.ContainsFunc(ops, hasExcessRuns) {
		return ops
	}
	out := slices.Clone(ops)
	if len(out) > MaxClients {
		slices.SortStableFunc(out, func(a, b clientNumbers) int { return cmp.Compare(b.usedMs, a.usedMs) })
		out = out[:MaxClients]
		slices.SortFunc(out, func(a, b clientNumbers) int { return cmp.Compare(a.client, b.client) })
	}
	for i := range out {
		if c, excess := &out[i], len(out[i].runs)-MaxNumberRuns; excess > 0 {
			c.floor, c.runs = max(c.floor, c.runs[excess-1].to+1), c.runs[excess:]
		}
	}
	return out
}
