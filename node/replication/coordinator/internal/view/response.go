package view

import (
	"cmp"
	"slices"

	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
)

// Response is the result of a read or a write.
type Response struct {
	kv.Result
	// Private is true if Token identifies one client's next change and must not be shared.
	Private bool
	// NeedsCondition is true if a write that is based on this read should have a condition. Only Get sets it.
	NeedsCondition bool
	// Deleted is true if the key has no value because it was deleted.
	Deleted bool
	// Expired is set together with Deleted if the key's value has reached its deadline.
	Expired bool
	// ExpiresInMs is the time until the next deadline changes the result of a read, or 0 for none.
	ExpiresInMs uint64
	// Value is the one value to show, nil if there is none (deleted, absent) or if Siblings are to be
	// shown instead.
	Value *causal.Value
	// Siblings are the versions to show to the client as a conflict (300): at least two.
	Siblings []causal.Value
	// Dots holds the dots of each element of Siblings, in the same order.
	Dots []causal.Dots
	// Count is the number of siblings before merging. Tombstones count only if they are shown.
	Count int
	// Merged names the resolver that made Value out of Count siblings in this answer.
	Merged string
	// Lack is the reason why siblings were merged without their ancestor.
	Lack causal.MissingAncestor
	// bundles are the siblings that stand for deferred writes.
	bundles causal.Dots
	// long means that the siblings were not merged, because that would take long.
	long bool
	// ResolverError is the reason code if a resolver should have merged Siblings and did not.
	ResolverError string
	// ResolverMessage explains ResolverError, for example with the module's message. It may be empty.
	ResolverMessage string
	// Withheld means that return=value cannot be served, because the result of the first attempt is gone, or may be only
	// a part of the value.
	Withheld bool
}

// Found reports whether the response has a value or siblings.
func (resp Response) Found() bool { return resp.Value != nil || len(resp.Siblings) > 0 }

// Newest returns the value, or the most recently written sibling. It requires that Found is true.
func (resp Response) Newest() causal.Value {
	if resp.Value != nil {
		return *resp.Value
	}
	return slices.MaxFunc(resp.Siblings, func(v, w causal.Value) int { return cmp.Compare(v.TimeMs, w.TimeMs) })
}

// SiblingInexact returns "bundle" if no client wrote the sibling with the given index, because it is a
// merge of deferred writes without their ancestors. Otherwise it returns "".
func (resp Response) SiblingInexact(sibling int) string {
	if !resp.bundles.Empty() && resp.Dots[sibling].SubsetOf(resp.bundles) {
		return causal.KindBundle.String()
	}
	return ""
}

// DotsOf returns the dots of the sibling with the given index, formatted by DotStrings.
func (resp Response) DotsOf(sibling int) []string { return DotStrings(resp.Dots[sibling]) }

// maxShownDots bounds the dots shown for one version.
const maxShownDots = 64

// DotStrings formats the first dots of a set for clients.
func DotStrings(s causal.Dots) []string {
	ds := s.List(maxShownDots)
	out := make([]string, len(ds))
	for i, d := range ds {
		out[i] = d.String()
	}
	return out
}

// MergeInterrupted reports whether the response has siblings only because of a temporary condition,
// such as a resolver that is still being compiled.
func (a Response) MergeInterrupted() bool {
	return (&conflict.Failure{Code: a.ResolverError}).Transient()
}
