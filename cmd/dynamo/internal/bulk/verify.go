package bulk

import (
	"context"

	"dynamo/internal/slicesx"
)

// mergedWarning explains a key that findMerged has found.
const mergedWarning = "another client has changed the key meanwhile; run the command again to replace the result"

// findMerged reads the written keys again, and sets merged for those that have another value.
//
// With exact merges, a replacement keeps the changes that its read has not seen, and can lose to another one.
// Before storage format 7, a put is only a change from the value that was read: under the rule sum, two imports
// that write 100 and 200 over 1000 leave -700. Both read after they write, so at least one of them notices. A
// condition would prevent all this, but needs a vote for each key, which costs many times more than a batch.
//
// The key is not written again, because the other change may be a later one that must stay.
func (w *Writer) findMerged(ctx context.Context, s *sender, all []*assignment) error {
	written := slicesx.Filter(all, func(a *assignment) bool { return a.sent && a.refusal == nil })
	results, err := w.read(ctx, s, written)
	if err != nil {
		return err
	}
	for i, a := range written {
		stored := versions(results[i])
		a.merged = len(stored) > 0 && !a.owns(stored)
	}
	return nil
}
