// Package tokens seals the contexts that clients get, and opens those that they send.
package tokens

import (
	"encoding/binary"
	"math"
	"sync/atomic"
	"time"

	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/coordinator/internal/problems"
	"dynamo/node/schema"
)

// A Sealer seals and opens the contexts of one node. It is safe for concurrent use.
type Sealer struct {
	Key    causal.TokenKey
	Limits config.Limits
	// ClusterNow is the time by which contexts expire.
	ClusterNow func() time.Time
	// Horizon, if set, returns the age up to which garbage collection has removed nothing.
	Horizon func() time.Duration
	RandN   func(n uint64) uint64

	sequence atomic.Uint64
}

// Start begins the sequence of NextNumber at a random value, so that numbers are not reused after a restart.
func (s *Sealer) Start() { s.sequence.Store(s.RandN(1 << 52)) }

// contextBytes limits the context in a token, so that the header stays near 4 KiB. Many servers and
// proxies reject headers above 8 KiB.
const contextBytes = 3000

// Decode opens a client's context. An expired one is not an error here.
func (s *Sealer) Decode(p plan.Request, token string) (causal.Token, error) {
	if token == "" {
		return causal.Token{}, nil
	}
	t, err := s.Key.OpenToken(token, p.Target.Keyspace, p.Target.Key, s.ClusterNow(), s.Lifetime())
	if err != nil {
		return causal.Token{}, problems.BadContext(err)
	}
	if t.Absent {
		t.Seen.Dots = nil // the context has them, and the write would pass them on to the client's next one
	}
	return t, nil
}

// minContextLifetime lets a client read and write a key however short the horizon is.
const minContextLifetime = time.Minute

// Lifetime returns the age at which a context expires. It must expire before garbage collection removes what it
// has seen, so a raised limit takes effect only as fast as the horizon grows.
func (s *Sealer) Lifetime() time.Duration {
	limits := &s.Limits
	if s.Horizon == nil {
		return limits.ContextLifetime
	}
	return min(limits.ContextLifetime, max(s.Horizon()-limits.MaxTimeout, minContextLifetime))
}

// Encode seals the context of a client that has read or written o. Each token for exact merges,
// or that can be a condition, gets its own nonce.
func (s *Sealer) Encode(p plan.Request, t causal.Token, o causal.Object) string {
	if t.Exact() {
		binary.BigEndian.PutUint64(t.Nonce[:], s.RandN(math.MaxUint64))
		binary.BigEndian.PutUint32(t.Nonce[8:], uint32(s.NextNumber()))
		t.Activated = true
		t.TagsWrites = true
		t.IsFromPut = t.IsFromPut && p.View.Allows(schema.Format9)
	}
	t.Unique = !t.Exact() && plan.ChecksContexts(&p)
	if t.Unique {
		// Most requests get such a token, so it costs no random number. Its nonce must only differ from those of
		// other tokens for the same versions.
		t.Nonce = [12]byte{}
		binary.BigEndian.PutUint64(t.Nonce[:], s.NextNumber())
	}
	// A context that is too large loses actors, but keeps those of the current siblings. A write
	// with it may then leave a sibling that it could have replaced, but never replaces too much.
	if whole := t.Seen.Context; causal.SizeOf(causal.Object{Context: whole}) > contextBytes {
		t.Seen = t.Seen.Within(contextBytes, o.Live().Union(t.Heads))
		t.Partial = t.Partial || len(t.Seen.Context) < len(whole)
	}
	return s.seal(p.Target.Keyspace, p.Target.Key, t)
}

// seal encodes a token so that all members can open it.
func (s *Sealer) seal(keyspace string, key []byte, t causal.Token) string {
	return s.Key.SealToken(keyspace, key, t, s.ClusterNow())
}

// Plain returns the context of a keyspace without exact merges.
func Plain(seen causal.Basis) causal.Token {
	return causal.Token{Kind: causal.TokenPlain, Seen: seen}
}

// NextNumber returns a number that this node has not used in a nonce or in the id of an operation.
func (s *Sealer) NextNumber() uint64 { return s.sequence.Add(1) }

// Share replaces the random nonce in the context of a read by a hash of the versions that it
// has seen. If several clients then read the same versions and write the same value, their writes
// count as one. This suits writes that assign a value, as an import does, and would lose
// increments.
func (s *Sealer) Share(keyspace string, key []byte, token string) (string, error) {
	now := s.ClusterNow()
	t, err := s.Key.OpenToken(token, keyspace, key, now, s.Lifetime())
	if err != nil {
		return "", problems.BadContext(err)
	}
	seen := causal.HashOf(causal.AppendDots(nil, t.Seen.All()))
	copy(t.Nonce[:], seen[:])
	return s.seal(keyspace, key, t), nil
}
