package undo

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/cmd/dynamo/internal/clustertest"
	"dynamo/node/schema"
	"dynamo/sim"
)

// TestInterruptedRevertIsRepeated reverts a prefix over several pages. A write between the two runs must
// survive.
func TestInterruptedRevertIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.Start(t, 1, sim.Config(3, 64))
		c.Do("PUT", "/v1/keyspaces/ks", `{"conflict":"lww","ancestors":true}`)
		time.Sleep(time.Second)
		write := func(key, value string) {
			c.Do("PUT", "/v1/kv/ks/"+url.PathEscape(key)+"?w=all", value)
		}
		for i := range 30 {
			write(fmt.Sprint("u/", i), "good")
		}
		write("u/\xff", "good")
		time.Sleep(time.Second)
		want := c.Dump("ks")
		at := time.Now()
		time.Sleep(time.Second)
		for key := range want {
			write(key, "bad")
		}
		c.Do("DELETE", "/v1/kv/ks/u%2F0", "")
		for _, key := range []string{"u/new", "u", "u.\xff\xff", "u0"} {
			write(key, "bad")
		}

		outcomes := map[string]string{}
		revert := func(ctx context.Context, afterKey func()) error {
			task := Task{Client: c.Client("n1"), Keyspace: "ks", Query: url.Values{"revert_to": {FormatTime(at)}}, Report: func(r Result) {
				outcomes[r.Key] = r.Outcome
				afterKey()
			}}
			return task.Run(ctx, ChangedKeys(ctx, task.Client, "ks", "u/", at, new(string)))
		}
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		if err := revert(ctx, interrupt); !errors.Is(err, context.Canceled) || len(outcomes) > workers {
			t.Fatalf("the interrupted run has reverted %d keys, and returns %v", len(outcomes), err)
		}
		time.Sleep(time.Second)
		rewritten := slices.Max(slices.Collect(maps.Keys(outcomes)))
		write(rewritten, "newer")
		c.Must(revert(t.Context(), func() {}))
		if len(outcomes) != 32 || outcomes[rewritten] != schema.CorrectionAlreadyReverted {
			t.Errorf("the outcomes are %q", outcomes)
		}
		want[rewritten], want["u"], want["u.\xff\xff"], want["u0"] = "newer", "bad", "bad", "bad"
		c.Expect("ks", want)
	})
}
