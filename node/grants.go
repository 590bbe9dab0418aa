package node

import (
	"context"
	"io"
	"os"

	"dynamo/node/config"
	"dynamo/node/internal/requests/grants"
)

// openGrants starts the verifier of signed tokens. A node without issuers has one too, because a reload
// may add some.
func (n *Node) openGrants() error {
	n.grants = grants.New(grants.Options{
		Now:       n.opts.Now,
		Transport: n.opts.IssuerTransport,
		Open:      func(path string) (io.ReadCloser, error) { return os.Open(path) },
		Logger:    n.log,
	})
	n.onClose(func(context.Context) error {
		n.grants.Close()
		return nil
	})
	return n.setIssuers(n.opts.Cluster.Issuers)
}

func (n *Node) setIssuers(issuers []config.Issuer) error {
	// A node on loopback needs no secret, but users may still reach it through a proxy.
	if len(issuers) > 0 && !n.opts.Cluster.HasSecret() {
		n.log.Warn("the cluster has issuers but no secret: users can forge causal contexts, and so drop the writes of others to shared keys")
	}
	return n.grants.SetIssuers(issuers)
}
