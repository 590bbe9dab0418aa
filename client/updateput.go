package client

// This file has the request with which an update writes its value.

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// forms returns the put that follows b.
func (o UpdateOptions) forms(b basis, idempotencyKey string) optionalCondition {
	plain := CallOptions{
		R: o.R, W: o.W, Strict: o.Strict, Timeout: o.Timeout, TTL: o.TTL, ReturnValue: o.ReturnValue,
		Context: b.base.Context, IdempotencyKey: idempotencyKey,
		ContentType: cmp.Or(o.ContentType, b.base.ContentType), Meta: cmp.Or(o.Meta, &b.base.Meta),
		keep: o.keep(b.base), inherited: b.inherited,
	}
	if isExactContext(b.base.Context) && o.IdempotencyKey == "" {
		plain.ifGone = "refuse"
	}
	conditional := plain
	conditional.IfMatch = cmp.Or(b.base.ETag, ETagNoValue)
	return optionalCondition{conditional: conditional, plain: plain, read: b.base}
}

// keep lists the attributes that the node must take from the current value. The request also carries
// them as they were read, for a node that cannot reach that value.
func (o UpdateOptions) keep(current Value) string {
	if !current.Found {
		return ""
	}
	var names []string
	if o.TTL == 0 && current.Expires.IsZero() {
		names = append(names, "ttl")
	} else if o.TTL == 0 {
		names = append(names, fmt.Sprintf("ttl=%d", current.Expires.Unix()))
	}
	if o.Meta == nil {
		names = append(names, "meta")
	}
	return strings.Join(names, ", ")
}

func mergeSiblings(v Value, merge func([]Sibling) ([]byte, error)) (_ Value, err error) {
	if merge == nil {
		return Value{}, &ConflictError{Value: v}
	}
	byTime := func(a, b Sibling) int { return a.Time.Compare(b.Time) }
	for _, s := range slices.SortedStableFunc(slices.Values(v.Siblings), byTime) {
		if !s.Deleted {
			v.ContentType, v.Meta = s.ContentType, s.Meta
		}
	}
	v.Bytes, err = merge(v.Siblings)
	v.Siblings = nil
	return v, err
}
