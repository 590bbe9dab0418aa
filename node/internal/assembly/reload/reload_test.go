package reload

import (
	"errors"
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
