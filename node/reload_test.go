package node

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"dynamo/node/config"
)

// publicNode returns an unstarted node whose HTTP address is not loopback.
func publicNode(log *strings.Builder) *Node {
	self := config.Node{ID: "n1", HTTP: "192.0.2.1:1", Peer: "127.0.0.1:2", Gossip: "127.0.0.1:3"}
	c := &config.Cluster{Secret: "s", Tokens: []config.Token{{Name: "ops", Token: "t"}}, Nodes: []config.Node{self}}
	n := &Node{o: Options{ID: "n1", Cluster: c}, self: self, log: slog.New(slog.NewTextHandler(log, nil))}
	n.reload.applied = c
	return n
}

func TestReloadKeepsAuthenticationOnPublicPort(t *testing.T) {
	loopbackWithoutTokens := config.Builtin(t.TempDir())
	if err := publicNode(new(strings.Builder)).Reload(loopbackWithoutTokens); !errors.Is(err, config.ErrExposed) {
		t.Errorf("Reload: %v, want ErrExposed", err)
	}
}

func TestPlaintextWarning(t *testing.T) {
	var log strings.Builder
	publicNode(&log).warnAboutPlaintext()
	if want := `unencrypted="tokens and values of clients (tls.http)"`; !strings.Contains(log.String(), want) {
		t.Errorf("%s is missing in:\n%s", want, &log)
	}
}
