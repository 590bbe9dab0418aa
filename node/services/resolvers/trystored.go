package resolvers

import (
	"cmp"
	"context"
	"slices"

	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/schema"
)

// tryStored merges the stored siblings of a key with a module, and returns the inputs with the result.
func (r *Resolvers) tryStored(ctx context.Context, keyspace string, key []byte, module [32]byte) (schema.TryResult, error) {
	res, versions, err := r.settings.TryStored(ctx, keyspace, key, module)
	if err != nil {
		return schema.TryResult{}, err
	}
	out := tryResult(res)
	out.Inputs = tryInputs(res, versions)
	out.Warning = r.tryWarning(ctx, module, res, *out.Inputs)
	if len(res.Steps) > 0 {
		out.Output = decidingStep(res).Output
	}
	return out, nil
}

// tryInputs returns the inputs of the resolver call that gave res. Without ancestors, one call gets
// all siblings.
func tryInputs(res conflict.Result, versions []causal.Version) *schema.TryInputs {
	in := &schema.TryInputs{Siblings: []schema.TrySibling{}, Calls: len(res.Steps)}
	values, _ := conflict.Ordered(versions)
	if len(res.Steps) > 0 {
		step := decidingStep(res)
		values = []causal.Value{step.A.Value, step.B.Value}
		if step.Base.Known {
			in.Ancestor = new(trySibling(*cmp.Or(step.Base.Value, &causal.Value{Deleted: true})))
		}
	}
	for _, v := range values {
		in.Siblings = append(in.Siblings, trySibling(v))
	}
	return in
}

// decidingStep returns the last step that gave the merged value, or else the last of all. Later steps
// may only have verified the value.
func decidingStep(res conflict.Result) conflict.Step {
	for _, step := range slices.Backward(res.Steps) {
		if res.Kind == conflict.Single && !step.Failed && step.Result.SameContent(&res.Value) {
			return step
		}
	}
	return res.Steps[len(res.Steps)-1]
}

func trySibling(v causal.Value) schema.TrySibling {
	s := schema.TrySibling{Value: v.Bytes, ContentType: v.ContentType, TimeMs: v.TimeMs, Deleted: v.Deleted}
	if s.Value == nil {
		s.Value = []byte{} // nil would be null in JSON
	}
	return s
}
