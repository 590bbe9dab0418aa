package outcome

import (
	"context"
	"slices"

	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/replication/coordinator/internal/classify"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/tokens"
	"dynamo/node/schema"
)

// MayMarkRetry reports whether a retry is marked as partial if its read was. With sloppy=false, the first attempt
// would have failed with its read, so one that fails now is no reason for a mark.
func MayMarkRetry(p *plan.Request, readErr error) bool { return p.Sloppy || readErr == nil }

// Retry returns the outcome of a put or delete whose first attempt left the receipt first. Its
// context, ETag and deadline stand for that attempt's version, and not for o, the key's current state.
// Otherwise the client's next write would replace later versions that it has never seen.
func (b *Builder) Retry(ctx context.Context, p plan.Request, ch classify.Change, first causal.Receipt, o causal.Object) Outcome {
	// Rebuild the first attempt's version from the request, and prefer the stored one if o still has it.
	own := causal.Version{Value: ch.Value, Label: causal.DotsOf(first.Dot)}
	own.ExpiresMs = first.ExpiresMs
	inexact := inexactOnRetry(ch, o)
	for v := range o.All() {
		if v.Label.Equal(own.Label) && !v.Expired {
			own.Value = v.Value
			if v.Change().Flags.Has(causal.ReusesContext) {
				inexact = replay.InexactReused
			}
		}
	}
	visible := p.Visible(o)
	if ch.Exact && !own.Deleted {
		own.ExpiresMs = b.deadlineOfFirstAttempt(ctx, &p, &own, visible)
	}

	var t causal.Token
	switch {
	case !ch.Exact:
		t = tokens.Plain(ch.ClientContext.Seen.After(first.Dot, o))
	case visible.WithoutMarkers().Live().Equal(own.Label):
		// The version is still the key's only one.
		t = replay.NewToken(causal.TokenVersion, visible)
	case ch.Conditional() || ch.DeletesCurrent || ch.Kind == classify.KindCreate:
		// The first attempt got its context from the coordinator, so that of the request does not tell
		// what the version has replaced.
		t = replay.RetryToken(causal.Token{Kind: causal.TokenDetached}, first.Dot, visible)
	default:
		t = replay.RetryToken(ch.ClientContext, first.Dot, visible)
	}
	out := Outcome{
		Result: kv.Result{Token: b.Tokens.Encode(p, t, o), Inexact: inexact, Replayed: true},
		Object: ObjectWithOnly(own, o), OwnVersionOnly: true,
	}
	if awaited, _ := o.Awaited(); first.Dot.Actor.Defers() && !awaited.Empty() {
		out.Deferred = own.Label
	}
	if p.Sloppy && hasMissedValue(ch, &p, first, visible) {
		out.Inexact = schema.MarkPartial
	}
	return out
}

// hasMissedValue reports whether the first attempt of a put or delete has needed the key's value, and may have
// lacked it. A receipt does not record the mark, so this goes by the node of the attempt, and by what it has left.
func hasMissedValue(ch classify.Change, p *plan.Request, first causal.Receipt, o causal.Object) bool {
	neededValue := ch.Kind == classify.KindCreate || ch.DeletesCurrent
	if !neededValue || p.IsFallbackActor(first.Dot.Actor) {
		return neededValue
	}
	i := slices.IndexFunc(o.Versions, func(v causal.Version) bool { return v.Label.Contains(first.Dot) })
	isEarlierValue := func(v causal.Version) bool { return !v.Deleted && v.TimeMs < o.Versions[i].TimeMs }
	return i >= 0 && !ch.Conditional() && slices.ContainsFunc(o.Versions, isEarlierValue)
}

// inexactOnRetry returns the reason why the first attempt of a write may have been inexact, or "". The
// client has missed that attempt's response, and a receipt does not record the reason.
func inexactOnRetry(ch classify.Change, o causal.Object) string {
	if ch.ClientContext.HistoryMissing {
		return replay.InexactResolved
	}
	if ch.Kind == classify.KindCreate {
		return "" // the first attempt was stored, so the key had no value
	}
	if ch.Exact && ch.IsBlindPut && o.Basis().All().Exceeds(1) {
		return replay.InexactNoContext // the key has had another write, which this one may have overridden
	}
	return ""
}

// ObjectWithOnly returns an object that shows only v, a current or earlier version of o.
func ObjectWithOnly(v causal.Version, o causal.Object) causal.Object {
	v.Live = v.Label
	if v.History != nil {
		// A response depends only on whether there are operations, and all of them can take kilobytes in a reply.
		operations := o.Operations()
		v.Operations = operations[:min(len(operations), 1)]
	}
	dot := v.Dot()
	return causal.Object{Context: o.Context.Join(causal.Context{{Actor: dot.Actor, Counter: dot.Counter}}), Versions: []causal.Version{v}}
}
