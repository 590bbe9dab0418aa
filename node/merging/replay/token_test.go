package replay

import (
	"errors"
	"fmt"
	"maps"
	"testing"

	"dynamo/node/merging/replay/internal/fork"
	"dynamo/node/model/causal"
)

// forkWithOrderedResult returns a cluster with two long sides and a resolver whose result depends on how
// they are combined. It also returns a log that lacks their ancestor.
func forkWithOrderedResult(t *testing.T) (c *testCluster, partial testLog) {
	c = newCluster(t)
	c.format = 0 // as for a redo, so that the merge starts from an ancestor and not from a prefix
	c.resolver.Merge = func(base causal.Ancestor, a, b causal.Version) (causal.Value, error) {
		v, err := sumCounters(base, a, b)
		v.ContentType = fmt.Sprint(a.Bytes, b.Bytes)
		return v, err
	}
	c.sell(0, 1)
	c.sell(1, 1)
	c.heal()
	common := c.objects[0].Live()
	c.sell(0, 100)
	c.sell(1, 100)
	c.heal()
	partial = testLog{versions: maps.Clone(c.log.versions)}
	maps.DeleteFunc(partial.versions, func(d causal.Dot, _ causal.Version) bool { return common.Contains(d) })
	return c, partial
}

// A node that cannot reach the ancestor must not show another value than the nodes that can.
func TestUnreachableVersionsDoNotChangeResult(t *testing.T) {
	c, partial := forkWithOrderedResult(t)
	partial.incomplete = true
	r := New(c.objects[0], &partial, c.resolver)
	if s, err := r.Merge(); !r.Unreachable(err) {
		t.Errorf("got %v and error %v, want an error for unreachable versions", s.Value, err)
	}
}

// The way in which two sides are combined depends on the versions that exist, and so does the result of
// a resolver that does not commute. A reader's value must be found again all the same.
func TestMergedValueWhenOtherVersionsAreAvailable(t *testing.T) {
	for _, test := range []struct {
		name                     string
		readerLacks, writerLacks bool
		unreachable              bool
		want                     error
	}{
		{name: "the reader lacked the ancestor", readerLacks: true},
		{name: "both lack it", readerLacks: true, writerLacks: true},
		{name: "the writer cannot reach it", writerLacks: true, unreachable: true, want: fork.ErrMissing},
	} {
		t.Run(test.name, func(t *testing.T) {
			c, partial := forkWithOrderedResult(t)
			whole := c.log
			if test.readerLacks {
				c.log = partial
			}
			read := c.read(0)
			c.log = whole
			if test.writerLacks {
				c.log = partial
				c.log.incomplete = test.unreachable
			}
			value, err := c.replayer(1).valueFromToken(read.token, read.token.Seen.All())
			if !errors.Is(err, test.want) || (err == nil && value.Digest() != read.token.Digest) {
				t.Errorf("got %v and error %v, want %v and error %v", value, err, read.value, test.want)
			}
		})
	}
}
