package explain

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"dynamo/node/merging/conflict"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/model/valuediff"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

// Explain shows at most this many merge steps and writes.
const (
	maxExplainSteps  = 8
	maxExplainWrites = 8
)

// explainChanges describes the merge of o and its latest writes. It returns nil if o has no history.
func explainChanges(o causal.Object, steps []conflict.Step) *schema.ExplainChanges {
	// Keep the last steps: they have the result or the failure.
	out := schema.ExplainChanges{StepsOmitted: max(0, len(steps)-maxExplainSteps)}
	for _, s := range steps[out.StepsOmitted:] {
		out.Steps = append(out.Steps, explainStep(o, s))
	}
	for _, v := range latestWrites(o) {
		base := writeBase(o, v)
		out.Writes = append(out.Writes, schema.ExplainWrite{
			Kind: v.Change().Kind.String(), Time: time.UnixMilli(int64(v.TimeMs)).UTC(),
			Base: explainBase(o, base), Value: explainValue(v.Value, v.Label, base),
		})
	}
	if len(out.Steps)+len(out.Writes) == 0 {
		return nil
	}
	return &out
}

func explainStep(o causal.Object, s conflict.Step) schema.ExplainStep {
	var base *causal.Value
	if s.Base.Known {
		base = cmp.Or(s.Base.Value, &causal.Value{Deleted: true})
	}
	out := schema.ExplainStep{
		Base:   explainBase(o, base),
		Sides:  []schema.ExplainValue{explainValue(s.A.Value, s.A.Label, base), explainValue(s.B.Value, s.B.Label, base)},
		Output: s.Output,
	}
	if !s.Failed {
		out.Result = new(explainValue(s.Result, nil, base))
	}
	return out
}

// latestWrites returns the newest versions with a history, except checkpoints, bundles and markers.
func latestWrites(o causal.Object) []*causal.Version {
	writes := slices.DeleteFunc(slices.Collect(o.All()), func(v *causal.Version) bool {
		return v.History == nil || v.Expired || !v.Change().Kind.IsWrite()
	})
	slices.SortStableFunc(writes, func(v, w *causal.Version) int { return cmp.Compare(w.TimeMs, v.TimeMs) })
	return writes[:min(len(writes), maxExplainWrites)]
}

// writeBase returns the value that the client of v changed, or nil if o does not have it.
func writeBase(o causal.Object, v *causal.Version) *causal.Value {
	if base, ok := v.Base(); ok {
		return &base
	}
	if v.Change().Kind != causal.KindWrite {
		return nil
	}
	before := v.History.Before(v.Label)
	if before.Empty() && v.HasChange() {
		return &causal.Value{Deleted: true}
	}
	for parent := range o.All() {
		if parent.History != nil && !parent.Expired && parent.History.Seen.All().Compare(before) == 0 {
			return &parent.Value
		}
	}
	return nil
}

// explainBase describes a base, with the dots of the past version that has this value, if any.
func explainBase(o causal.Object, base *causal.Value) *schema.ExplainValue {
	if base == nil {
		return nil
	}
	for _, v := range o.DecodePast().Past {
		if v.TimeMs == base.TimeMs && v.Deleted == base.Deleted && bytes.Equal(v.Bytes, base.Bytes) {
			return new(explainValue(*base, v.Label, nil))
		}
	}
	return new(explainValue(*base, nil, nil))
}

// explainValue describes v and, unless base is nil, its differences from base.
func explainValue(v causal.Value, label causal.Dots, base *causal.Value) schema.ExplainValue {
	out := schema.ExplainValue{Dots: coordinator.DotStrings(label), Deleted: v.Deleted, Size: len(v.Bytes), Preview: valuediff.Preview(v)}
	if base != nil {
		out.Diff, out.DiffOmitted = valuediff.Diff(*base, v)
	}
	return out
}

// inexactReason returns why a merge is inexact, or "". Any step without an ancestor counts.
func inexactReason(res conflict.Result) string {
	twoWay := slices.ContainsFunc(res.Steps, func(s conflict.Step) bool { return !s.Base.Known })
	if twoWay && res.Code == "" {
		return cmp.Or(res.Inexact, replay.InexactNoContext)
	}
	return res.Inexact
}

// inexactDetail explains a value of X-Dynamo-Inexact, or returns "".
func inexactDetail(reason string) string {
	mark, _ := schema.FindMark(reason)
	return mark.Meaning
}
