package assembly

import (
	"fmt"

	"dynamo/node/assembly/reload"
	"dynamo/node/config"
)

func (n *Node) openReloader() error {
	n.reloader = reload.New(reload.Options{
		File:       n.opts.Cluster,
		Self:       n.self,
		SetSecrets: n.setSecrets,
		SetTokens:  n.setTokens,
		SetIssuers: n.setIssuers,
		Metadata:   n.state,
		Resolvers:  n.resolvers,
		Logger:     n.log,
	})
	return nil
}

// Reload applies the secrets, tokens and issuers of c, and reads their files again. Other settings need a
// restart. If c is rejected, nothing changes.
func (n *Node) Reload(c *config.Cluster) error { return n.reloader.Apply(c) }

// setSecrets passes new cluster secrets to gossip, the peer transport and the key of context
// tokens. It skips an injected gossip or transport that does not use secrets.
func (n *Node) setSecrets(secret string, others []string) error {
	if g, ok := n.gossip.(interface{ SetSecrets(string, ...string) error }); ok {
		if err := g.SetSecrets(secret, others...); err != nil {
			return fmt.Errorf("gossip keyring: %w", err)
		}
	}
	if t, ok := n.network.(interface{ SetSecrets(string, ...string) }); ok {
		t.SetSecrets(secret, others...)
	}
	n.contextKey.SetSecrets(secret, others...)
	return nil
}

func (n *Node) setTokens(tokens []config.Token) {
	if n.api != nil {
		n.api.SetTokens(tokens)
	}
}
