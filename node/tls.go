package node

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync/atomic"
	"time"

	"dynamo/node/certs"
	"dynamo/node/config"
	"dynamo/node/jobs"
)

// certificatePollInterval is how often the certificate files are checked for changes.
const certificatePollInterval = time.Second

// certificate is a set of files that the node reloads when they change.
type certificate struct {
	*certs.Source
	// name is "node" or "http", for logs and metrics.
	name string
	// failing reports that the current files are unusable.
	failing atomic.Bool
}

func (n *Node) openTLS() (err error) {
	n.warnAboutPlaintext()
	t := n.o.Cluster.TLS.ForNode(n.o.ID)
	if t == (config.TLS{}) {
		return nil
	}
	source, err := n.loadCertificate("node", certs.Options{CA: t.CA, Cert: t.Cert, Key: t.Key, Node: n.o.ID, Address: n.self.Peer})
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf(`%w; "dynamo certs" creates certificates`, err)
	} else if err != nil {
		return err
	}
	if t.Peers != config.TLSOff {
		n.peerTLS = source
	}
	switch {
	case t.HTTP == config.TLSOff:
	case t.HTTPCert == "":
		n.httpTLS = source
	default:
		n.httpTLS, err = n.loadCertificate("http", certs.Options{Cert: t.HTTPCert, Key: t.HTTPKey})
	}
	return err
}

func (n *Node) loadCertificate(name string, o certs.Options) (*certs.Source, error) {
	o.Now = n.o.Now
	source, err := certs.Load(o)
	if err != nil {
		return nil, fmt.Errorf("tls: %w", err)
	}
	c := &certificate{Source: source, name: name}
	n.certificates = append(n.certificates, c)
	n.log.Info("TLS certificate loaded", "certificate", name, "file", o.Cert, "expires", c.Expiry())
	n.jobs.Start(name+"-certificate", func(*jobs.Job) { n.watchCertificate(c) })
	return source, nil
}

// watchCertificate reloads c until the node stops. It logs each problem once.
func (n *Node) watchCertificate(c *certificate) {
	var lastError string
	var wasExpired bool
	for jobs.Pause(n.ctx, certificatePollInterval) {
		changed, err := c.Reload()
		c.failing.Store(err != nil)
		if changed {
			n.log.Info("TLS certificate reloaded", "certificate", c.name, "expires", c.Expiry())
		}
		if err == nil {
			lastError = ""
		} else if err.Error() != lastError {
			lastError = err.Error()
			n.log.Warn("failed to reload TLS certificate; the previous one stays in use", "certificate", c.name, "err", err)
		}
		expired := n.o.Now().After(c.Expiry())
		if expired && !wasExpired {
			n.log.Error("TLS certificate expired; new connections fail", "certificate", c.name, "expired", c.Expiry())
		}
		wasExpired = expired
	}
}

// warnAboutPlaintext logs which unencrypted traffic can leave this machine.
func (n *Node) warnAboutPlaintext() {
	c, listen := n.o.Cluster, n.self.Listening()
	var traffic []string
	if c.TLS.HTTP != config.TLSRequire && !config.IsLoopback(listen.HTTP) {
		traffic = append(traffic, "tokens and values of clients (tls.http)")
	}
	if c.TLS.Peers != config.TLSRequire && !config.IsLoopback(listen.Peer) {
		traffic = append(traffic, "values between nodes (tls.peers)")
	}
	if !c.HasSecret() && !config.IsLoopback(listen.Gossip) {
		traffic = append(traffic, "gossip (secret)")
	}
	if len(traffic) > 0 {
		n.log.Warn("traffic without TLS travels in the clear", "unencrypted", strings.Join(traffic, ", "))
	}
}
