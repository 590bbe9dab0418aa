package storm

import (
	"context"
	"errors"
	"fmt"

	"dynamo/node/model/causal"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
)

// checkPreconditions checks If-Match and If-None-Match on a healthy cluster without concurrent
// writes.
func (r *run) checkPreconditions(ctx context.Context) {
	k, ids := keyName{plain, "guarded"}, r.memberIDs()
	write := func(i int, value, token, match string) error {
		_, err := r.c.Node(ids[i%len(ids)]).Requests().Write(ctx, coordinator.WriteRequest{
			Keyspace: k.keyspace, Key: []byte(k.key), Token: token, IfMatch: match, IfNoneMatch: match == "",
			Value: causal.Value{Bytes: []byte(value), ContentType: "text/plain"},
		})
		return err
	}
	fails := func(what string, err error) {
		if e, ok := errors.AsType[*problem.Error](err); !ok || e.Code != problem.PreconditionFailed {
			r.violation("preconditions are enforced", k.String(), "%s returned %v, want precondition_failed", what, err)
		}
	}
	read := func(i int) (a coordinator.Response) {
		a, err := r.readVia(ctx, k, ids[i%len(ids)], 0)
		if err == nil && a.Value == nil {
			err = fmt.Errorf("%d siblings", len(a.Siblings))
		}
		if err != nil {
			r.violation("preconditions are enforced", k.String(), "the read failed: %v", err)
		}
		return a
	}
	if err := write(0, "first", "", ""); err != nil {
		r.violation("preconditions are enforced", k.String(), "the first write failed: %v", err)
	}
	fails("If-None-Match on an existing key", write(1, "second", "", ""))
	first := read(2)
	if err := write(3, "third", first.Token, first.ETag); err != nil {
		r.violation("preconditions are enforced", k.String(), "a write with the right ETag failed: %v", err)
	}
	fails("a write with an outdated ETag", write(4, "fourth", first.Token, first.ETag))
	if last := read(5); last.Value != nil && string(last.Value.Bytes) != "third" {
		r.violation("preconditions are enforced", k.String(), "the final value is %q", last.Value.Bytes)
	}
}
