package drill

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dynamo/node/schema"
)

// resize starts changing N of the keyspace notes, without waiting for the transfers.
func (s *stage) resize(ctx context.Context, via string, n int) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
	defer cancel()
	_, _, err := s.c.Node(via).Keyspaces().PutKeyspace(ctx, notes, schema.KeyspaceChange{N: &n})
	return err
}

// resized reports whether, according to via, the keyspace notes has finished changing to N = n.
func (s *stage) resized(via string, n int) bool {
	k, err := s.c.Node(via).Keyspaces().Keyspace(notes)
	return err == nil && k.N == n && !k.Moving
}

// replicationFactorChanges raises and lowers N while a key is written and read. Each read must see
// the preceding write, through any node. Idle keys with the same owners, which get no read repair,
// must stay readable throughout.
func replicationFactorChanges(s *stage, ctx context.Context) error {
	key, at, err := s.pickKey(notes, 0)
	if err != nil {
		return err
	}
	idleKeys, err := s.keysWithOwners(at, 8)
	if err != nil {
		return err
	}
	for _, key := range idleKeys {
		if _, err := s.write(ctx, call{via: at[3], keyspace: notes, key: key, value: "still", Options: strict()}); err != nil {
			return err
		}
	}
	for i, a := range at { // slow down the transfers
		for _, b := range at[i+1:] {
			s.slow(a, b, farLatency, farLatency, 0)
		}
	}
	last, token := "", ""
	for step, n := range []int{1, 5, 2} {
		if err := s.resize(ctx, at[step], n); err != nil {
			return err
		}
		for i := 0; !s.resized(at[0], n) || !s.resized(at[4], n); i++ {
			if i > 2000 {
				return fmt.Errorf("drill: the change to N=%d did not finish under load", n)
			}
			via := s.ids[i%len(s.ids)]
			if last != "" && !s.checkStrictRead(ctx, via, key, last) || i == 0 && !s.checkStrictRead(ctx, via, idleKeys[step], "still") {
				return nil
			}
			last = fmt.Sprint("v", step, ".", i)
			if token, err = s.write(ctx, call{via: via, keyspace: notes, key: key, value: last, token: token, Options: strict()}); err != nil {
				return err
			}
		}
	}
	if err := s.resize(ctx, at[0], 1); err != nil {
		return err
	}
	for _, n := range []int{1, 5} {
		if n == 5 {
			if err := s.resize(ctx, at[0], n); err != nil {
				return err
			}
			for i, a := range at { // the only replica is distant, so the others reach a quorum without it
				for _, b := range at[i+1:] {
					if i == 0 {
						s.slow(a, b, 4*farLatency, 4*farLatency, 0)
					} else {
						s.slow(a, b, 0, farLatency/20, 0)
					}
				}
			}
		}
		for i, via := range at[1:] {
			if err := s.until(ctx, convergeTimeout, fmt.Sprint("N is ", n), func() bool { return s.resized(via, n) }); err != nil {
				return err
			}
			if n == 5 && !s.checkStrictRead(ctx, via, idleKeys[3+i], "still") {
				return nil
			}
		}
	}
	if err := s.expect(ctx, notes, idleKeys[7], "still"); err != nil {
		return err
	}
	return s.expect(ctx, notes, key, last)
}

// checkStrictRead reports whether a strict read of a key in notes returns want, and records a
// violation if not.
func (s *stage) checkStrictRead(ctx context.Context, via, key, want string) bool {
	got, _, err := s.read(ctx, call{via: via, keyspace: notes, key: key, Options: strict()})
	if err != nil || !slices.Equal(got, []string{want}) {
		s.violatef("%s via %s is %q, want %q: %v", key, via, got, want, err)
		return false
	}
	return true
}
