package laws

import (
	"context"
	"slices"

	"dynamo/resolver"
)

// The check of a PUT only gives an early notice: the PUT loses nothing, and its merges get the whole check. It must
// not become stricter, because a PUT that one release accepts must succeed with the next. So it examines only this many
// changes, and this many for each path.
const (
	maxPutChanges        = 8
	maxPutChangesPerPath = 3
)

// LossOfPut is like Loss for a value that a client writes. It may overlook a loss beside a conversion.
func LossOfPut(ctx context.Context, m *resolver.Module, keyspace string, key []byte, maxValueBytes int, v, result resolver.Sibling) string {
	c := newCallChecker(ctx, m, resolver.Request{Keyspace: keyspace, Key: key}, maxValueBytes)
	c.opts.isPut, c.opts.excusesTexts = true, true
	return c.reservedLossOf(m, keyspace, v, result)
}

// suspectsOfPut returns those changes from v to out that can make a PUT fail. A value that reappears counts as renamed.
func (c *checker) suspectsOfPut(v, out value, all []change) (suspects []change) {
	byPath := make(map[pathID]int)
	for _, d := range all {
		if len(suspects) < maxPutChanges && byPath[d.at.id()] < maxPutChangesPerPath {
			byPath[d.at.id()]++
			suspects = append(suspects, d)
		}
	}
	added := c.addedFields(v, out)
	return slices.DeleteFunc(suspects, func(d change) bool {
		return d.after == nil && slices.ContainsFunc(added, func(f field) bool { return f.normalKey() == d.before.key })
	})
}
