package node

import (
	"fmt"
	"slices"

	"dynamo/node/config"
)

// Reload applies the secrets and tokens of c, and reads their files again. Other settings need a
// restart. If c is rejected, nothing changes.
func (n *Node) Reload(c *config.Cluster) error {
	n.reload.Lock()
	defer n.reload.Unlock()
	if _, ok := c.Node(n.o.ID); !ok {
		return fmt.Errorf("the cluster file has no node %q", n.o.ID)
	}
	// The listeners keep the addresses from startup, whatever c says.
	if err := c.CheckExposure(n.self); err != nil {
		return err
	}
	c, err := c.ReadSecrets()
	if err != nil {
		return err
	}
	previous := n.reload.applied
	secretChanged := c.HasSecret() && n.o.Cluster.HasSecret() &&
		(c.Secret != previous.Secret || !slices.Equal(c.OtherSecrets, previous.OtherSecrets))
	if secretChanged {
		if err := n.setSecrets(c.Secret, c.OtherSecrets); err != nil {
			return err
		}
	}
	if n.api != nil {
		n.api.SetTokens(c.Tokens)
	}
	n.reload.applied = c
	added, changed, removed := diffTokens(previous.Tokens, c.Tokens)
	n.log.Info("cluster file reloaded: settings other than secrets and tokens need a restart", "tokens", len(c.Tokens),
		"tokens_added", added, "tokens_changed", changed, "tokens_removed", removed, "secret_changed", secretChanged)
	n.warnIgnoredSettings(c)
	return nil
}

// setSecrets skips an injected gossip or transport that does not use secrets.
func (n *Node) setSecrets(secret string, others []string) error {
	if g, ok := n.gossip.(interface{ SetSecrets(string, ...string) error }); ok {
		if err := g.SetSecrets(secret, others...); err != nil {
			return fmt.Errorf("gossip keyring: %w", err)
		}
	}
	if n.peerSecrets != nil {
		n.peerSecrets.SetSecrets(secret, others...)
	}
	n.contextKey.SetSecrets(secret, others...)
	return nil
}

// secretSetter is a transport whose secrets can be replaced.
type secretSetter interface {
	SetSecrets(secret string, others ...string)
}

// diffTokens returns the names of the tokens that differ.
func diffTokens(before, after []config.Token) (added, changed, removed []string) {
	find := func(tokens []config.Token, name string) int {
		return slices.IndexFunc(tokens, func(t config.Token) bool { return t.Name == name })
	}
	for _, t := range after {
		if i := find(before, t.Name); i < 0 {
			added = append(added, t.Name)
		} else if old := before[i]; old.Role != t.Role || !slices.Equal(old.Values(), t.Values()) || !slices.Equal(old.Keyspaces, t.Keyspaces) {
			changed = append(changed, t.Name)
		}
	}
	for _, t := range before {
		if find(after, t.Name) < 0 {
			removed = append(removed, t.Name)
		}
	}
	return added, changed, removed
}
