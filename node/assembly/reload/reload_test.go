package reload

import (
	"errors"
	"strings"
	"testing"

	"dynamo/node/config"
)

func TestApplyKeepsAuthenticationOnPublicPort(t *testing.T) {
	self := config.Node{ID: "n1", HTTP: "192.0.2.1:1", Peer: "127.0.0.1:2", Gossip: "127.0.0.1:3"}
	file := &config.Cluster{Secret: "s", Tokens: []config.Token{{Name: "ops", Token: "t"}}, Nodes: []config.Node{self}}
	loopbackWithoutTokens := config.Builtin(t.TempDir())
	if err := New(Options{File: file, Self: self}).Apply(loopbackWithoutTokens); !errors.Is(err, config.ErrExposed) {
		t.Errorf("Apply: %v, want ErrExposed", err)
	}
}

// These reloaders have no callbacks, so they would panic if they applied anything.
func TestApplyRejectsWeakSecrets(t *testing.T) {
	file := func(secret string, issuers ...config.Issuer) *config.Cluster {
		c := config.Builtin(t.TempDir())
		c.Secret, c.Issuers = secret, issuers
		return c
	}
	long := strings.Repeat("s", 32)
	for _, tc := range []struct {
		running, next *config.Cluster
		want          error
	}{
		{file(long), file("short"), config.ErrShortSecret},
		{file(""), file(long, config.Issuer{Name: "app"}), errIssuersNeedRestart},
	} {
		if err := New(Options{File: tc.running, Self: tc.running.Nodes[0]}).Apply(tc.next); !errors.Is(err, tc.want) {
			t.Errorf("got %v, want %v", err, tc.want)
		}
	}
}
