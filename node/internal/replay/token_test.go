package replay

import (
	"errors"
	"fmt"
	"maps"
	"testing"

	"dynamo/node/causal"
)

// The way in which two sides are combined depends on the versions that can be found, and so does the
// result of a resolver that does not commute. A reader's value must be found again all the same.
func TestMergedValueWhenOtherVersionsAreAvailable(t *testing.T) {
	for _, test := range []struct {
		name                     string
		readerLacks, writerLacks bool
		want                     error
	}{
		{name: "the reader lacked the ancestor", readerLacks: true},
		{name: "both lack it", readerLacks: true, writerLacks: true},
		{name: "the writer lacks it", writerLacks: true, want: errMissing},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := newCluster(t)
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
			whole, partial := c.log, testLog{versions: maps.Clone(c.log.versions), incomplete: true}
			maps.DeleteFunc(partial.versions, func(d causal.Dot, _ causal.Version) bool { return common.Contains(d) })

			if test.readerLacks {
				c.log = partial
			}
			read := c.read(0)
			if c.log = whole; test.writerLacks {
				c.log = partial
			}
			value, err := c.replayer(1).valueFromToken(read.token, read.token.Seen.All())
			if !errors.Is(err, test.want) || err == nil && value.Digest() != read.token.Digest {
				t.Errorf("got %v and error %v, want %v and error %v", value, err, read.value, test.want)
			}
		})
	}
}
