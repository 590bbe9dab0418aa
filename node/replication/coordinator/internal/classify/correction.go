package classify

import (
	"fmt"
	"slices"

	"dynamo/node/cluster"
	"dynamo/node/merging/replay"
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
)

// MaxRedos bounds the redos of one key, whose ids are recognized by enumeration.
const MaxRedos = 64

// Correction names a revert or a redo. Corrections with the same name count once.
type Correction struct {
	// name is the idempotency key.
	Name string
	Kind kv.Correction
}

// Revert names the revert to a time.
func Revert(toMs uint64) Correction {
	return Correction{fmt.Sprint("revert/", toMs), kv.Correction{Revert: true, ToMs: toMs}}
}

// Redo names a redo since a resolver version. The redos of a key are numbered from 1 to MaxRedos.
func Redo(since cluster.Binding, number int) Correction {
	return Correction{Name: fmt.Sprintf("redo/%d/%d", since.Epoch, number)}
}

// ID returns the id of the correction's write. That of a revert has its time, which a later redo needs.
func (c Correction) ID() causal.WriteID {
	if c.Kind.Revert {
		return replay.RevertID(c.Kind.ToMs)
	}
	return CorrectionID(c.Name)
}

// IDs returns ID, and the ids that release 0.4 may have given the correction.
func (c Correction) IDs() []causal.WriteID {
	afterMissingHistory := causal.Token{Kind: causal.TokenSiblings, HistoryMissing: true}.WithMarkInNonce()
	return slices.Compact([]causal.WriteID{c.ID(), CorrectionID(c.Name), afterMissingHistory.WriteID(c.Name, causal.Value{})})
}

// CorrectionID returns the id that release 0.4 gives the correction with an idempotency key. The contexts
// of clients have a random nonce, so their writes have other ids.
func CorrectionID(name string) causal.WriteID {
	return causal.Token{Kind: causal.TokenVersion}.WriteID(name, causal.Value{})
}

// WriteID returns the id of a put or delete with the context t.
func (r *Change) WriteID(t causal.Token) causal.WriteID {
	if r.Correction != nil {
		return Correction{r.IdempotencyKey, *r.Correction}.ID()
	}
	return t.WriteID(r.IdempotencyKey, r.Value)
}
