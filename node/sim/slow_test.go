package sim

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"testing"
	"time"

	"dynamo/node/causal"
	"dynamo/node/config"
	"dynamo/node/coordinator"
	"dynamo/node/internal/model/reqtrace"
)

// An operation runs on the node that has its key's queue. The trace of the request has its resolver calls, or names
// that node, which logs them.
func TestSlowOperationsAreTraced(t *testing.T) {
	carts := keyspace("carts", config.PolicyResolver)
	carts.Ancestors = true
	o := newOptions(3, 1, carts)
	o.Config.Limits.RequestTimeout = time.Microsecond // every round trip is slow
	var log bytes.Buffer
	o.Logger = slog.New(slog.NewTextHandler(&log, nil))
	simulate(t, o, func(t *testing.T, h *Harness) {
		time.Sleep(5 * time.Second)
		ctx, cancel := context.WithTimeout(h.Ctx, time.Minute)
		defer cancel()
		location, err := h.Node("n1").Requests().Locate("carts", []byte("ann"))
		h.Must(err)
		host := location.PreferenceList[0]
		for _, via := range location.PreferenceList {
			traced := &reqtrace.Context{Context: ctx}
			_, err := h.Node(via).Requests().Write(traced, coordinator.WriteRequest{
				Keyspace: "carts", Key: []byte("ann"), Operation: true, Value: causal.Value{Bytes: []byte(`{"add":{"tea":1}}`)},
			})
			h.Must(err)
			want := "[resolver_time=0s resolver_calls=0 forwarded_to=" + host + "]"
			if via == host {
				want = "[resolver_time=0s resolver_calls=1]"
			}
			if got := fmt.Sprint(traced.Trace.LogAttrs()); got != want {
				t.Errorf("via %s: got %s, want %s", via, got, want)
			}
		}
	})
	lines := regexp.MustCompile(`"slow forwarded write" .*keyspace=carts .*resolver_calls=1`).FindAll(log.Bytes(), -1)
	if len(lines) != 2 {
		t.Errorf("got %d lines about forwarded writes, want 2:\n%s", len(lines), log.String())
	}
}
