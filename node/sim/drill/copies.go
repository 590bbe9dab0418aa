package drill

import (
	"context"
	"fmt"
	"slices"
	"time"

	"dynamo/node/schema"
)

// resize has a node change N of the keyspace notes, and does not wait until that is done.
func (s *stage) resize(ctx context.Context, via string, n int) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
	defer cancel()
	_, _, err := s.c.Node(via).Keyspaces().PutKeyspace(ctx, notes, schema.KeyspaceChange{N: &n})
	return err
}

// resized reports whether a node knows that N of the keyspace notes is that, and nothing moves any more.
func (s *stage) resized(via string, n int) bool {
	k, err := s.c.Node(via).Keyspaces().Keyspace(notes)
	return err == nil && k.N == n && !k.Moving
}

// copiesChange: N goes up and down while a key is written and read. Each read must see the write before it, whichever node it asks. Keys
// beside it that nobody touches, so that no read repairs them, must be there at all times.
func copiesChange(s *stage, ctx context.Context) error {
	key, at, err := s.cast(notes, 0)
	if err != nil {
		return err
	}
	beside, err := s.neighbours(at, 8)
	if err != nil {
		return err
	}
	for _, key := range beside {
		if _, err := s.write(ctx, call{via: at[3], keyspace: notes, key: key, value: "still", Options: strict()}); err != nil {
			return err
		}
	}
	for i, a := range at { // copying what is there takes a while
		for _, b := range at[i+1:] {
			s.slow(a, b, distance, distance, 0)
		}
	}
	last, token := "", ""
	for step, n := range []int{1, 5, 2} {
		if err := s.resize(ctx, at[step], n); err != nil {
			return err
		}
		for i := 0; !s.resized(at[0], n) || !s.resized(at[4], n); i++ {
			if i > 2000 {
				return fmt.Errorf("drill: N does not come to be %d while somebody writes", n)
			}
			via := s.ids[i%len(s.ids)]
			if last != "" && !s.shows(ctx, via, key, last) || i == 0 && !s.shows(ctx, via, beside[step], "still") {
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
			for i, a := range at { // the only one that has copies is far from the others, who have a quorum without it
				for _, b := range at[i+1:] {
					if i == 0 {
						s.slow(a, b, 4*distance, 4*distance, 0)
					} else {
						s.slow(a, b, 0, distance/20, 0)
					}
				}
			}
		}
		for i, via := range at[1:] {
			if err := s.until(ctx, convergeTimeout, fmt.Sprint("N is ", n), func() bool { return s.resized(via, n) }); err != nil {
				return err
			}
			if n == 5 && !s.shows(ctx, via, beside[3+i], "still") {
				return nil
			}
		}
	}
	if err := s.expect(ctx, notes, beside[7], "still"); err != nil {
		return err
	}
	return s.expect(ctx, notes, key, last)
}

// shows reads a key of notes strictly, and takes it as a broken promise if that is not its value.
func (s *stage) shows(ctx context.Context, via, key, want string) bool {
	got, _, err := s.read(ctx, call{via: via, keyspace: notes, key: key, Options: strict()})
	if err != nil || !slices.Equal(got, []string{want}) {
		s.breaks("%s via %s is %q and should be %q: %v", key, via, got, want, err)
		return false
	}
	return true
}
