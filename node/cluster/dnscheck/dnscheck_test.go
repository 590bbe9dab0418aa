package dnscheck

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"dynamo/internal/assert"
	"dynamo/node/config"
)

func TestWait(t *testing.T) {
	unknown := errors.New("no such host")
	hosts := map[string][]string{"n1.db": {"10.0.0.1"}, "debian": {"127.0.1.1"}, "n2.db": {"10.0.0.2"}, "near": {"127.0.0.2", "::1"}}
	for name, c := range map[string]struct {
		own, other string
		listen     config.Addresses
		want       string
	}{
		"an address":             {own: "10.0.0.1", other: "10.0.0.2"},
		"a name":                 {own: "n1.db", other: "n2.db"},
		"Debian's own name":      {own: "debian", other: "n2.db", want: "debian is 127.0.1.1 on this machine, and node n2 is at 10.0.0.2"},
		"peer has an IP address": {own: "debian", other: "10.0.0.2", want: "node n2 is at 10.0.0.2"},
		"listen address set":     {own: "debian", other: "n2.db", listen: config.Addresses{Peer: "0.0.0.0:2"}},
		"all on one machine":     {own: "debian", other: "near"},
		"peer does not resolve":  {own: "debian", other: "not.yet"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				at := func(id, host string) config.Node {
					return config.Node{ID: id, HTTP: host + ":1", Peer: host + ":2", Gossip: host + ":3"}
				}
				self := at("n1", c.own)
				self.Listen = c.listen
				calls := 0
				checker := Checker{Logger: slog.New(slog.DiscardHandler), Self: self, Nodes: []config.Node{self, at("n2", c.other)}}
				checker.Lookup = func(_ context.Context, host string) ([]string, error) {
					calls++
					if ips := hosts[host]; ips != nil && calls > 1 { // the first lookup always fails
						return ips, nil
					}
					return nil, unknown
				}
				reason, err := checker.Wait(t.Context())
				assert.OK(t, err)
				if !strings.Contains(reason, c.want) || (reason == "") != (c.want == "") {
					t.Errorf("%q, want %q", reason, c.want)
				}
			})
		})
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	checker := Checker{Logger: slog.New(slog.DiscardHandler), Self: config.Node{HTTP: "not.yet:1", Peer: "a:2", Gossip: "a:3"}}
	checker.Lookup = func(context.Context, string) ([]string, error) { return nil, unknown }
	if _, err := checker.Wait(ctx); !errors.Is(err, unknown) {
		t.Errorf("Wait with a cancelled context: %v, want the lookup error", err)
	}
}
