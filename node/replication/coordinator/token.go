package coordinator

import (
	"encoding/binary"
	"math"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/problem"
)

// contextBytes limits the context in a token, so that the header stays near 4 KiB. Many servers and
// proxies reject headers above 8 KiB.
const contextBytes = 3000

// decodeToken opens a client's context. An expired one is not an error here.
func (c *Coordinator) decodeToken(p requestPlan, token string) (causal.Token, error) {
	if token == "" {
		return causal.Token{}, nil
	}
	t, err := c.settings.Tokens.OpenToken(token, p.Target.Keyspace, p.Target.Key, c.settings.ClusterNow(), c.contextLifetime())
	if err != nil {
		return causal.Token{}, badContext(err)
	}
	if t.Absent {
		t.Seen.Dots = nil // the context has them, and the write would pass them on to the client's next one
	}
	return t, nil
}

// minContextLifetime lets a client read and write a key however short the horizon is.
const minContextLifetime = time.Minute

// contextLifetime returns the age at which a context expires. It must expire before garbage collection removes what it
// has seen, so a raised limit takes effect only as fast as the horizon grows.
func (c *Coordinator) contextLifetime() time.Duration {
	limits := &c.settings.Limits
	if c.settings.Horizon == nil {
		return limits.ContextLifetime
	}
	return min(limits.ContextLifetime, max(c.settings.Horizon()-limits.MaxTimeout, minContextLifetime))
}

func badContext(err error) *problem.Error {
	return &problem.Error{Code: problem.BadContext, Detail: err.Error(), Err: err}
}

// encodeToken seals the context of a client that has read or written o. Each token for exact merges,
// or that can be a condition, gets its own nonce.
func (c *Coordinator) encodeToken(p requestPlan, t causal.Token, o causal.Object) string {
	if t.Exact() {
		binary.BigEndian.PutUint64(t.Nonce[:], c.settings.RandN(math.MaxUint64))
		binary.BigEndian.PutUint32(t.Nonce[8:], uint32(c.sequence.Add(1)))
		t.Activated = true
		t.TagsWrites = true
	}
	t.Unique = !t.Exact() && checksContexts(&p)
	if t.Unique {
		// Most requests get such a token, so it costs no random number. Its nonce must only differ from those of
		// other tokens for the same versions.
		t.Nonce = [12]byte{}
		binary.BigEndian.PutUint64(t.Nonce[:], c.sequence.Add(1))
	}
	// A context that is too large loses actors, but keeps those of the current siblings. A write
	// with it may then leave a sibling that it could have replaced, but never replaces too much.
	if whole := t.Seen.Context; causal.SizeOf(causal.Object{Context: whole}) > contextBytes {
		t.Seen = t.Seen.Within(contextBytes, o.Live().Union(t.Heads))
		t.Partial = t.Partial || len(t.Seen.Context) < len(whole)
	}
	return c.sealToken(p.Target.Keyspace, p.Target.Key, t)
}

// sealToken encodes a token so that all members can open it.
func (c *Coordinator) sealToken(keyspace string, key []byte, t causal.Token) string {
	return c.settings.Tokens.SealToken(keyspace, key, t, c.settings.ClusterNow())
}

func plainToken(seen causal.Basis) causal.Token {
	return causal.Token{Kind: causal.TokenPlain, Seen: seen}
}
