package reload

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/node/cluster/certs"
	"dynamo/node/config"
)

// certificatePollInterval is how often the certificate files are checked for changes.
const certificatePollInterval = time.Second

// expiryNotice is how long before the expiry of a certificate the node warns of it.
const expiryNotice = 30 * 24 * time.Hour

// CertificateOptions configure WatchCertificates. All fields are required.
type CertificateOptions struct {
	File *config.Cluster
	Self config.Node
	// Jobs runs one job for each certificate.
	Jobs   *jobs.Group
	Now    func() time.Time
	Logger *slog.Logger
}

// CertificateWatcher holds the certificates of a node. Its fields do not change after WatchCertificates.
type CertificateWatcher struct {
	// Peer and HTTP are nil for a port without TLS.
	Peer, HTTP   *certs.Source
	Certificates []*Certificate

	opts CertificateOptions
}

// Certificate is a TLS certificate that is reloaded when its files change.
type Certificate struct {
	*certs.Source
	// Name is "node" or "http", for logs and metrics.
	Name    string
	failing atomic.Bool
}

// Failing reports whether the current files are unusable.
func (c *Certificate) Failing() bool { return c.failing.Load() }

// WatchCertificates loads the configured certificates and reloads them until ctx is done. The caller must
// cancel ctx and wait for o.Jobs, even after an error.
func WatchCertificates(ctx context.Context, o CertificateOptions) (*CertificateWatcher, error) {
	w := &CertificateWatcher{opts: o}
	w.warnAboutPlaintext()
	if err := w.loadAll(ctx); err != nil {
		return nil, err
	}
	return w, nil
}

func (w *CertificateWatcher) loadAll(ctx context.Context) error {
	t := w.opts.File.TLS.ForNode(w.opts.Self.ID)
	if t.Cert == "" {
		return nil
	}
	source, err := w.load(ctx, "node", certs.Options{CA: t.CA, Cert: t.Cert, Key: t.Key, Node: w.opts.Self.ID, Address: w.opts.Self.Peer})
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf(`%w; "dynamo certs" creates certificates`, err)
	} else if err != nil {
		return err
	}
	if t.Peers != config.TLSOff {
		w.Peer = source
	}
	switch {
	case t.HTTP == config.TLSOff:
	case t.HTTPCert == "":
		w.HTTP = source
	default:
		w.HTTP, err = w.load(ctx, "http", certs.Options{Cert: t.HTTPCert, Key: t.HTTPKey})
	}
	return err
}

func (w *CertificateWatcher) load(ctx context.Context, name string, o certs.Options) (*certs.Source, error) {
	o.Now = w.opts.Now
	source, err := certs.Load(o)
	if err != nil {
		return nil, fmt.Errorf("tls: %w", err)
	}
	c := &Certificate{Source: source, Name: name}
	w.Certificates = append(w.Certificates, c)
	w.opts.Logger.Info("TLS certificate loaded", "certificate", name, "file", o.Cert, "expires", c.Expiry())
	w.opts.Jobs.Start(name+"-certificate", func(*jobs.Job) { w.watch(ctx, c) })
	return source, nil
}

// watch reloads c until ctx is done. It logs each problem once.
func (w *CertificateWatcher) watch(ctx context.Context, c *Certificate) {
	var lastError string
	var wasExpired bool
	for jobs.Pause(ctx, certificatePollInterval) {
		changed, err := c.Reload()
		c.failing.Store(err != nil)
		if changed {
			w.opts.Logger.Info("TLS certificate reloaded", "certificate", c.Name, "expires", c.Expiry())
		}
		if err == nil {
			lastError = ""
		} else if err.Error() != lastError {
			lastError = err.Error()
			w.opts.Logger.Warn("failed to reload TLS certificate; the previous one stays in use", "certificate", c.Name, "err", err)
		}
		expired := w.opts.Now().After(c.Expiry())
		if expired && !wasExpired {
			w.opts.Logger.Error("TLS certificate expired; new connections fail", "certificate", c.Name, "expired", c.Expiry())
		}
		wasExpired = expired
	}
}

// Warnings names the certificates that have expired, or will within expiryNotice.
func (w *CertificateWatcher) Warnings() []string {
	var out []string
	for _, c := range w.Certificates {
		if expiry := c.Expiry(); expiry.Sub(w.opts.Now()) < expiryNotice {
			out = append(out, fmt.Sprintf("the %s certificate of %s or its CA is valid only until %s: after that, new connections fail; renew it",
				c.Name, w.opts.Self.ID, expiry.UTC().Format(time.RFC3339)))
		}
	}
	return out
}

// warnAboutPlaintext logs which unencrypted traffic can leave this machine.
func (w *CertificateWatcher) warnAboutPlaintext() {
	c, listen := w.opts.File, w.opts.Self.Listening()
	var traffic []string
	if c.TLS.HTTP != config.TLSRequire && !config.IsLoopback(listen.HTTP) {
		traffic = append(traffic, "tokens and values of clients (tls.http)")
	}
	if c.TLS.Peers != config.TLSRequire && !c.HasSecret() && !config.IsLoopback(listen.Peer) {
		traffic = append(traffic, "values between nodes (secret)")
	}
	if !c.HasSecret() && !config.IsLoopback(listen.Gossip) {
		traffic = append(traffic, "gossip (secret)")
	}
	if len(traffic) > 0 {
		w.opts.Logger.Warn("traffic without TLS travels in the clear", "unencrypted", strings.Join(traffic, ", "))
	}
}
