package node

import (
	"context"
	"io"
	"os"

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
	return n.grants.SetIssuers(n.opts.Cluster.Issuers)
}
