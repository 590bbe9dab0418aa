package coordinator

import (
	"context"
	"errors"

	"dynamo/node/problem"
)

// needsVerdict reports whether a write that has failed with err may succeed after the resolver's first law check. Until
// then no siblings are collapsed, and a burst of writes can fill a key faster than the check runs.
func (w *write) needsVerdict(err error) bool {
	if err == nil || !w.Plan.Policy.IsUntested() || w.c.settings.AwaitVerdict == nil {
		return false
	}
	e, ok := errors.AsType[*problem.Error](err)
	return ok && e.Code == problem.TooManySiblings && !e.MaybeStored
}

// repeatAfterVerdict waits for that check, and runs the request again.
func (w *write) repeatAfterVerdict(generation uint64, req WriteRequest) (Response, error) {
	c := w.c
	waiting, cancel := context.WithDeadline(w.Ctx, c.peers.Deadline(w.Ctx))
	defer cancel()
	if err := c.settings.AwaitVerdict(waiting, w.Plan.Keyspace.Name); err != nil {
		return Response{}, err
	}
	again, err := c.accept(w.Ctx, generation, req)
	if err != nil {
		return Response{}, err
	}
	return again.execute()
}
