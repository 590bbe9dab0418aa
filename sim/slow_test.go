package sim

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"testing"
	"time"

	"dynamo/node/base/reqtrace"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/replication/coordinator"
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
	var forwardIDs []string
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
			attrs := traced.Trace.LogAttrs()
			want := "[resolver_time=0s resolver_calls=1]"
			if via != host {
				id := attrs[len(attrs)-1].Value.String()
				forwardIDs = append(forwardIDs, id)
				want = fmt.Sprintf("[resolver_time=0s resolver_calls=0 forwarded_to=%s forward_id=%s]", host, id)
			}
			if got := fmt.Sprint(attrs); got != want {
				t.Errorf("via %s: got %s, want %s", via, got, want)
			}
		}
	})
	var logged []string
	line := regexp.MustCompile(`"slow forwarded write" .* id=(\w+) keyspace=carts .*resolver_calls=1`)
	for _, match := range line.FindAllStringSubmatch(log.String(), -1) {
		logged = append(logged, match[1])
	}
	if len(logged) != 2 || !slices.Equal(logged, forwardIDs) {
		t.Errorf("got lines about the forwarded writes %q, want two, about %q:\n%s", logged, forwardIDs, log.String())
	}
}
