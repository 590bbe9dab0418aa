package assembly

import (
	"context"
	"fmt"
	"io"
	"os"

	"dynamo/internal/logrepeat"
	"dynamo/node/api/grants"
	"dynamo/node/config"
)

// openGrants starts the verifier of signed tokens. A node without issuers has one too, because a reload
// may add some.
func (n *Node) openGrants() error {
	n.grants = grants.New(grants.Options{
		Now:        n.opts.Now,
		Transport:  n.opts.IssuerTransport,
		Open:       func(path string) (io.ReadCloser, error) { return os.Open(path) },
		Logger:     n.log,
		CacheBytes: n.memory.TokenCacheBytes,
	})
	n.onClose(func(context.Context) error {
		n.grants.Close()
		return nil
	})
	return n.grants.SetIssuers(n.opts.Cluster.Issuers)
}

// setIssuers applies the issuers of a reloaded cluster file.
func (n *Node) setIssuers(issuers []config.Issuer) error {
	if err := n.grants.SetIssuers(issuers); err != nil {
		return err
	}
	n.logIssuerWarnings()
	return nil
}

// logIssuerWarnings logs the unsafe settings of the issuers. It needs the cluster metadata.
func (n *Node) logIssuerWarnings() {
	for _, warning := range n.issuerWarnings() {
		logrepeat.Always(n.log).Warn("issuer needs attention", "reason", warning)
	}
}

// issuerWarnings describes the issuers whose settings are unsafe, or whose tokens cannot work.
func (n *Node) issuerWarnings() []string {
	view := n.state.View()
	out := config.IssuerWarnings(n.grants.Issuers(), func(name string) bool {
		_, ok := view.Keyspace(name)
		return ok
	})
	for _, name := range n.grants.MissingKeys() {
		out = append(out, fmt.Sprintf("node %s has no keys of issuer %s, and accepts none of its tokens: check jwks; the node's log has the reason", n.opts.ID, name))
	}
	return out
}
