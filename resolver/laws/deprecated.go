package laws

import (
	"context"

	"dynamo/resolver"
)

// CanOccur is the advice that earlier releases showed with a [Report.Question].
//
// Deprecated: Use [QuestionAdvice], which also names the command's flag.
const CanOccur = "Can siblings like these occur? If so, mend the module; if not, repeat with check=samples"

// Probe is like [Refusal], but first looks for data of v that an invented conflict would lose.
//
// Deprecated: Use [Refusal]. A resolver may remove that data on purpose, so it is no reason to refuse v.
func Probe(ctx context.Context, m *resolver.Module, keyspace string, key []byte, maxValueBytes int, v resolver.Sibling) (loss string, refusal error) {
	c := newCallChecker(ctx, m, resolver.Request{Keyspace: keyspace, Key: key}, maxValueBytes)
	if broken := c.findHiddenLoss(valueOf(v), c.findSuspects(valueOf(v))); broken != nil {
		return broken.change.String() + broken.probe.String(), nil
	}
	return "", c.findRefusal(valueOf(v))
}
