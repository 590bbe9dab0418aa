package drill

import (
	"context"
	"slices"
	"time"

	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/sim"
)

// withBaskets adds a keyspace of sets with removals.
func withBaskets(o *sim.Options) {
	o.Config.Keyspaces = append(o.Config.Keyspaces, config.Keyspace{
		Name: baskets, N: 3, R: 2, W: 2, Conflict: config.PolicyResolver, Durability: config.DurabilitySync, MaxValueBytes: 1 << 16,
		Resolver: config.BuiltinPrefix + "set-union", Ancestors: true,
	})
}

// withFormat2Baskets is withBaskets in a cluster that has postponed storage format 3. Its writes
// have no ids or bases, so merges depend on the past versions in the object.
func withFormat2Baskets(o *sim.Options) {
	withBaskets(o)
	o.MaxFormat = map[string]int{"n1": 2, "n2": 2, "n3": 2}
}

// basket is one such set on its three primaries. After the first error nothing more is written.
type basket struct {
	*stage
	key string
	at  []string
	err error
}

func (s *stage) basket() (*basket, error) {
	key, at, err := s.cast(baskets, 0)
	return &basket{stage: s, key: key, at: at}, err
}

// put writes through one of the primaries, and returns the token of the answer. w is the quorum of the keyspace if it is 0.
func (b *basket) put(ctx context.Context, via int, token, value string, w coordinator.Quorum) string {
	if b.err != nil {
		return ""
	}
	token, b.err = b.write(ctx, call{via: b.at[via], keyspace: baskets, key: b.key, value: value, token: token, Options: coordinator.Options{W: w}})
	return token
}

// becomes asks for the value once all is well.
func (b *basket) becomes(ctx context.Context, want string) error {
	if b.err != nil {
		return b.err
	}
	return b.expect(ctx, baskets, b.key, want)
}

// shows asks the first primary for the value at once.
func (b *basket) shows(ctx context.Context, want ...string) error {
	if b.err != nil {
		return b.err
	}
	got, _, err := b.read(ctx, call{via: b.at[0], keyspace: baskets, key: b.key})
	if err == nil && !slices.Equal(got, want) {
		b.breaks("%s/%s via %s is %q and should be %q", baskets, b.key, b.at[0], got, want)
	}
	return err
}

// removedBesideACut: on one side of a cut a client takes an element out, on the other one somebody adds another.
func removedBesideACut(s *stage, ctx context.Context) error {
	b, err := s.basket()
	if err != nil {
		return err
	}
	first := b.put(ctx, 0, "", `["a","b"]`, coordinator.QuorumAll)
	s.c.Cut(b.at[:1], b.at[1:])
	b.put(ctx, 0, first, `["b"]`, 1)
	b.put(ctx, 1, first, `["a","b","c"]`, 1)
	return b.becomes(ctx, `["b","c"]`)
}

// removedAmongThree: x and y were written on p, which put a in. x took it out; w knows nothing of either. What all three have in common
// is o, of which nobody removed a:
//
//	o ─> p ─> x
//	│    └──> y
//	└──> w
func removedAmongThree(s *stage, ctx context.Context) error {
	b, err := s.basket()
	if err != nil {
		return err
	}
	o := b.put(ctx, 0, "", `["o"]`, 0)
	p := b.put(ctx, 0, o, `["a","o"]`, 0)
	b.put(ctx, 0, o, `["o","w"]`, 0)
	b.put(ctx, 0, p, `["o"]`, 0)
	b.put(ctx, 0, p, `["a","o","y"]`, 0)
	return b.becomes(ctx, `["o","w","y"]`)
}

// writeIsRepeated: a client sends a write again, as libraries do when they heard nothing. Then it takes out what it had put in.
func writeIsRepeated(s *stage, ctx context.Context) error {
	b, err := s.basket()
	if err != nil {
		return err
	}
	first := b.put(ctx, 0, "", `["o"]`, 0)
	b.put(ctx, 0, first, `["a","o"]`, 0)
	again := b.put(ctx, 0, first, `["a","o"]`, 0)
	b.put(ctx, 0, again, `["o"]`, 0)
	return b.becomes(ctx, `["o"]`)
}

// ancestorIsElsewhere: two replicas have siblings whose common ancestor is still on its way from the third, which can be asked.
func ancestorIsElsewhere(s *stage, ctx context.Context) error {
	b, err := s.basket()
	if err != nil {
		return err
	}
	for _, to := range []string{b.at[0], b.at[2]} {
		s.slow(b.at[1], to, 100*time.Millisecond, 100*time.Millisecond, 0)
	}
	o := b.put(ctx, 1, "", `["a","b"]`, 1)
	b.put(ctx, 0, o, `["b"]`, 1)
	b.put(ctx, 2, o, `["a","b","c"]`, 1)
	return b.shows(ctx, `["b","c"]`)
}

// ancestorIsMissing removes e and adds it again. A node that lacks the version without e must not
// merge with an older ancestor, which would lose e. It shows the siblings until the network heals.
func ancestorIsMissing(s *stage, ctx context.Context) error {
	b, err := s.basket()
	if err != nil {
		return err
	}
	first := b.put(ctx, 0, "", `["a","e"]`, coordinator.QuorumAll)
	s.c.Cut(b.at[1:2], []string{b.at[0], b.at[2]})
	without := b.put(ctx, 1, first, `["a"]`, 1)
	b.put(ctx, 0, without, `["a","e"]`, 1)
	b.put(ctx, 2, without, `["a","y"]`, 1)
	b.err = b.shows(ctx, `["a","e"]`, `["a","y"]`)
	return b.becomes(ctx, `["a","e","y"]`)
}

// writtenOnOneOfTwo: two clients write on w, which somebody wrote blindly beside another value. They have seen w and not that one, so no
// context of counters alone can say what they have in common. One of them takes a out.
func writtenOnOneOfTwo(s *stage, ctx context.Context) error {
	b, err := s.basket()
	if err != nil {
		return err
	}
	b.put(ctx, 0, "", `["s"]`, 0)
	w := b.put(ctx, 0, "", `["a","b"]`, 0)
	b.put(ctx, 0, w, `["b"]`, 0)
	b.put(ctx, 0, w, `["a","b","c"]`, 0)
	return b.becomes(ctx, `["b","c","s"]`)
}

// writtenTwiceOnOneOfTwo: the same, and the one who took a out writes once more.
func writtenTwiceOnOneOfTwo(s *stage, ctx context.Context) error {
	b, err := s.basket()
	if err != nil {
		return err
	}
	b.put(ctx, 0, "", `["s"]`, 0)
	w := b.put(ctx, 0, "", `["a","b"]`, 0)
	v := b.put(ctx, 0, w, `["b"]`, 0)
	b.put(ctx, 0, v, `["b","v"]`, 0)
	b.put(ctx, 0, w, `["a","b","c"]`, 0)
	return b.becomes(ctx, `["b","c","s","v"]`)
}
