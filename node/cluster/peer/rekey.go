package peer

import (
	"bytes"
	"crypto/x509"
	"errors"
	"net"
	"slices"
	"time"
)

// A connection must not outlive the secret or the CA that authenticated it. When a node's secrets
// or certificates change, it dials new connections, and closes the old ones once their requests are
// answered. It closes an incoming connection if the peer's proof is no longer valid. A rotation
// that adds the new credential before it removes the old one therefore fails no request: by the
// last step, every node has redialled.

const (
	// rekeyInterval is the pause between checks of the open connections.
	rekeyInterval = 500 * time.Millisecond
	// maxRetiredChecks is the number of checks for which a replaced connection may finish its requests.
	maxRetiredChecks = 20
	// graceChecks is the number of checks for which an incoming connection outlives its credentials. The
	// peer may have taken the previous step of a rotation just now, and not have redialled yet.
	graceChecks = 6
)

var errRekeyed = errors.New("the secret or the certificates have changed")

// credentialsVersion identifies the secrets and certificates that a node has at some time.
type credentialsVersion struct {
	keys *[][]byte
	tls  uint64
}

func (t *TCP) credentialsVersion() credentialsVersion {
	v := credentialsVersion{keys: t.keys.Load()}
	if t.opts.TLS != nil {
		v.tls = t.opts.TLS.Version()
	}
	return v
}

// authentication records how an open connection was authenticated. Once it is registered, only
// rekeyLoop uses it.
type authentication struct {
	node    string
	version credentialsVersion
	// peerKey and chain are the peer's credentials on an incoming connection.
	peerKey []byte
	chain   []*x509.Certificate
	// link and conn are set for an outgoing connection.
	link *link
	conn *clientConn
	// checks counts the checks that have found the connection outdated.
	checks int
}

func (t *TCP) watchCredentials(nc net.Conn, a *authentication) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, open := t.mu.conns[nc]; open {
		t.mu.authenticated[nc] = a
	}
}

func (t *TCP) rekeyLoop() {
	ticker := time.NewTicker(rekeyInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			t.rekey()
		case <-t.dispatcher.ctx.Done():
			return
		}
	}
}

// rekey checks the connections that were authenticated with earlier credentials.
func (t *TCP) rekey() {
	now, outdated := t.credentialsVersion(), map[net.Conn]*authentication{}
	t.mu.Lock()
	for nc, a := range t.mu.authenticated {
		if a.version != now {
			outdated[nc] = a
		}
	}
	t.mu.Unlock()
	for nc, a := range outdated {
		a.checks++
		if a.link != nil {
			a.retire()
		} else if err := t.reverify(a, *now.keys); err == nil {
			a.version, a.checks = now, 0
		} else if a.checks > graceChecks {
			t.opts.Logger.Warn("closed the connection of a peer whose credentials are no longer accepted", "peer", a.node, "reason", err)
			nc.Close()
		}
	}
}

// reverify checks the credentials of an incoming connection against the current keys and CAs.
func (t *TCP) reverify(a *authentication, keys [][]byte) error {
	if !slices.ContainsFunc(keys, func(key []byte) bool { return bytes.Equal(key, a.peerKey) }) {
		return errors.New("its secret was removed")
	}
	if a.chain == nil {
		return nil
	}
	return t.opts.TLS.VerifyPeer(a.chain)
}

// retire takes an outgoing connection out of use, and closes it at a later check when it is idle.
// Callers that have just got it from the link can still send until then.
func (a *authentication) retire() {
	a.link.mu.Lock()
	if a.link.mu.conn == a.conn {
		a.link.mu.conn = nil
	}
	a.link.mu.Unlock()
	if a.checks > maxRetiredChecks || (a.checks > 1 && a.conn.pendingBytes.Load() == 0) {
		a.conn.close(errRekeyed)
	}
}
