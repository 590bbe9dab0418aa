package undo

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/valuediff"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
)

// maxAttempts bounds how often a correction is computed, if others keep taking effect before it.
const maxAttempts = 32

// Revert writes the value that a key had at a time, with its metadata and deadline, or deletes the key
// if it had none. Of all reverts to one time, only the first takes effect. The others are not checked
// against cond, because the first may be an earlier attempt, which has changed the ETag.
func (s *Service) Revert(ctx context.Context, req coordinator.ReadRequest, to time.Time, cond coordinator.Condition, dryRun bool) (schema.Correction, error) {
	return repeatIfOutdated(func() (schema.Correction, error) {
		out, err := s.revert(ctx, req, to, cond, dryRun)
		if errors.Is(err, coordinator.ErrAlreadyCorrected) {
			return schema.Correction{Outcome: schema.CorrectionAlreadyReverted}, nil
		}
		return out, err
	})
}

// repeatIfOutdated runs a correction again if another one has taken effect since it read the key.
func repeatIfOutdated(attempt func() (schema.Correction, error)) (schema.Correction, error) {
	for range maxAttempts {
		out, err := attempt()
		if !errors.Is(err, coordinator.ErrSnapshotOutdated) && !errors.Is(err, coordinator.ErrAlreadyCorrected) {
			return out, err
		}
	}
	return schema.Correction{}, fail(problem.Conflict, "other corrections, or writes that cannot be merged, keep changing the key; stop them and try again")
}

func (s *Service) revert(ctx context.Context, req coordinator.ReadRequest, to time.Time, cond coordinator.Condition, dryRun bool) (out schema.Correction, err error) {
	k, err := s.opts.Coordinator.ReadForCorrection(ctx, req)
	if err != nil {
		return out, err
	}
	out.Inexact = k.Inexact()
	current, err := k.Current(ctx)
	if err != nil {
		return out, err
	}
	t, err := s.rewind(ctx, k, req.Key, to)
	if err != nil {
		return out, err
	}
	name := coordinator.Revert(unixMs(to))
	reverted := slices.ContainsFunc(name.IDs(), t.HasWrite)
	if !reverted {
		if reverted, err = k.Includes(ctx, name); err != nil {
			return out, err
		}
	}
	if reverted {
		return schema.Correction{Outcome: schema.CorrectionAlreadyReverted}, nil
	}
	if err := k.Require(cond, current); err != nil {
		return out, err
	}
	past, err := s.valueOf(ctx, k, t)
	if err != nil {
		return out, err
	}
	if len(past.Siblings) > 0 {
		return out, fail(problem.Conflict, "the key had %d siblings at that time; read them with at, and write the right value", len(past.Siblings))
	}
	before, after := shownValue(current), shownValue(past)
	if len(current.Siblings) == 0 && before.EqualIgnoringTimes(&after) && before.ExpiresMs == after.ExpiresMs {
		out.Outcome = schema.CorrectionUnchanged
		return out, nil
	}
	out.Diff, out.DiffOmitted = valuediff.Diff(before, after)
	out.Diff = append(out.Diff, attributeDiff(before, after)...)
	return correct(ctx, k, current, after, name, dryRun, out)
}

// correct stores a correction unless dryRun is set, and returns out with its outcome.
func correct(ctx context.Context, k *coordinator.Snapshot, current coordinator.Response, v causal.Value, name coordinator.Correction, dryRun bool, out schema.Correction) (schema.Correction, error) {
	if dryRun {
		out.Outcome = schema.CorrectionWouldChange
		return out, nil
	}
	out.Outcome = schema.CorrectionChanged
	return out, k.Store(ctx, name, current, v)
}

// shownValue returns the value of a response, its newest sibling, or a tombstone.
func shownValue(a coordinator.Response) causal.Value {
	if !a.Found() {
		return causal.Value{Deleted: true}
	}
	return a.Newest()
}

// attributeDiff describes the differences between two values that are not in their content.
func attributeDiff(before, after causal.Value) (diff []schema.ExplainDifference) {
	if before.Deleted || after.Deleted {
		return nil
	}
	if !slices.Equal(before.Metadata, after.Metadata) {
		diff = append(diff, schema.ExplainDifference{Path: "(metadata)", Before: metadataText(before), After: metadataText(after)})
	}
	if before.ExpiresMs != after.ExpiresMs {
		diff = append(diff, schema.ExplainDifference{Path: "(expires)", Before: deadlineText(before), After: deadlineText(after)})
	}
	return diff
}

func metadataText(v causal.Value) string {
	if len(v.Metadata) == 0 {
		return ""
	}
	fields := make([]string, len(v.Metadata))
	for i, f := range v.Metadata {
		fields[i] = f.Name + "=" + f.Value
	}
	return valuediff.Preview(causal.Value{Bytes: []byte(strings.Join(fields, ", "))})
}

func deadlineText(v causal.Value) string {
	if v.ExpiresMs == 0 {
		return ""
	}
	return time.UnixMilli(int64(v.ExpiresMs)).UTC().Format(time.RFC3339)
}
