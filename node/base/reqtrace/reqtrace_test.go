package reqtrace

import (
	"context"
	"fmt"
	"testing"
	"time"
)

func TestSharedWorkCountsOnceForEachRequest(t *testing.T) {
	batch, put := &Context{Context: t.Context()}, &Context{Context: t.Context()}
	line, cancel := context.WithCancel(batch)
	defer cancel()
	var shared Trace
	for _, ctx := range []context.Context{line, batch, put, t.Context()} {
		shared.AddWaiter(From(ctx))
	}
	shared.AddResolverCall(time.Second)
	From(put).AddResolverCall(time.Second)
	From(put).SetForwardedTo("n2", 0x1f)
	From(t.Context()).AddResolverCall(time.Second)

	for ctx, want := range map[context.Context]string{
		batch:       "[resolver_time=1s resolver_calls=1]",
		put:         "[resolver_time=2s resolver_calls=2 forwarded_to=n2 forward_id=1f]",
		t.Context(): "[]",
	} {
		if got := fmt.Sprint(From(ctx).LogAttrs()); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
