package peer

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"syscall"

	"dynamo/node/cluster/certs"
)

const (
	// bindingLabel derives the value that ties the handshake's proofs to one TLS session, so that
	// they cannot be relayed into another (RFC 8446, section 7.5).
	bindingLabel = "EXPORTER-dynamo-peer-handshake"
	bindingBytes = 32
	// maxDrainBytes bounds what is read from a peer after its TLS handshake was rejected.
	maxDrainBytes = 64 << 10
)

// errNoTLS reports that the dialled node does not appear to use TLS.
var errNoTLS = errors.New("the peer did not answer with TLS")

// dialTLS starts TLS on an outgoing connection.
func (t *TCP) dialTLS(h *handshake) error {
	err := h.startTLS(tls.Client(h.conn.Conn, t.opts.TLS.PeerConfig()))
	_, plaintext := errors.AsType[tls.RecordHeaderError](err)
	if plaintext {
		return fmt.Errorf("%w; set tls on all nodes, or tls.peers: accept while moving to TLS (%w)", errNoTLS, err)
	}
	// A node that is killed closes the connection without a response.
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		return fmt.Errorf("%w but closed the connection, as it does when it stops (%v)", errNoTLS, err)
	}
	return err
}

// acceptTLS starts TLS on an incoming connection if the peer asks for it. It refuses a peer whose
// choice the options do not allow.
func (t *TCP) acceptTLS(h *handshake) error {
	stream, isTLS, err := certs.Sniff(h.conn.Conn)
	if err != nil {
		return err
	}
	h.conn.stream = stream
	switch {
	case isTLS && t.opts.TLS == nil:
		err = h.refuse("acceptor", &refusal{
			local:  "it uses TLS, and this node has no tls section (expected while a cluster moves to TLS)",
			remote: "it does not use TLS",
		})
	case isTLS:
		err = h.startTLS(tls.Server(stream, t.opts.TLS.PeerConfig()))
	case t.opts.TLS != nil && !t.opts.AllowPlaintext:
		err = h.refuse("acceptor", &refusal{
			local:  "it connected without TLS, which this node requires (tls.peers)",
			remote: "it requires TLS, and this node connected without it",
		})
	}
	if err != nil {
		// Closing with unread input resets the connection, and the peer might miss the reason. The
		// handshake timeout bounds this wait.
		if half, ok := h.conn.Conn.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
			_, _ = io.CopyN(io.Discard, stream, maxDrainBytes)
		}
	}
	return err
}

func (h *handshake) startTLS(c *tls.Conn) (err error) {
	if err := c.Handshake(); err != nil {
		return err
	}
	state := c.ConnectionState()
	h.conn.stream, h.chain, h.offersEncryption = c, state.PeerCertificates, false
	h.binding, err = state.ExportKeyingMaterial(bindingLabel, nil, bindingBytes)
	return err
}

// checkCertificate refuses a peer whose certificate does not name the node that it claims to be.
func (h *handshake) checkCertificate() *refusal {
	if h.chain == nil {
		return nil
	}
	address, known := h.address(h.other.Node)
	if err := certs.CheckName(h.chain[0], h.other.Node, address); err != nil {
		// If the node is unknown, reject it as a non-member. Its certificate may name only a host,
		// which cannot be checked until the node and its address have been added to the cluster.
		return &refusal{local: "its " + err.Error(), remote: "this node's " + err.Error(), notMember: !known}
	}
	return nil
}

// certificateRefusal converts the rejection of either side's certificate to a *Refused. It returns
// other errors unchanged.
func (t *TCP) certificateRefusal(h *handshake, err error) error {
	if t.opts.TLS == nil {
		return err
	}
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		reason := fmt.Sprintf("invalid certificate %q: %v", e.UnverifiedCertificates[0].Subject, e.Err)
		return &Refused{Node: h.other.Node, Reason: reason}
	}
	if reason := t.opts.TLS.ExplainAlert(err); reason != "" {
		return &Refused{Node: h.other.Node, Reason: reason, ByPeer: true}
	}
	return err
}

// IsRefusal reports whether a call has reached a running peer, but one of the two nodes has rejected the handshake.
func IsRefusal(err error) bool {
	_, isRefused := errors.AsType[*Refused](err)
	_, lacksTLS := errors.AsType[tls.RecordHeaderError](err)
	return isRefused || lacksTLS
}
