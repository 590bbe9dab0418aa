package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"

	"dynamo/node/model/wire"
)

// After the handshake, the nodes exchange credentials, the acceptor first:
//
//	credentials := u32 length  bytes
//
// Both sides then decide from the same two documents, so a refusal needs no message.

const maxCredentialsBytes = 4 << 20

// ErrStarting is returned by [Greeting.Admit] while one of the nodes is starting. The connection is
// closed without a log message, and the next call dials again without backoff.
var ErrStarting = errors.New("one of the two nodes is starting")

// Greeting is one node's part in the admission of a connection.
type Greeting struct {
	// Credentials are sent to the peer. If they are nil, nothing is sent or received.
	Credentials []byte
	// Admit checks the peer's credentials, and returns an error to reject the peer. Otherwise the
	// connection is kept until the returned context ends.
	Admit func(credentials []byte) (context.Context, error)
}

// GreetFunc begins the admission of a connection. dialled is true if this node opened it.
type GreetFunc func(self, other Hello, dialled bool) Greeting

// greet exchanges credentials with the peer, and returns an error if Options.Greet does not admit it.
func (t *TCP) greet(h *handshake, dialled bool) (err error) {
	if h.offersEncryption && !h.haveBothOffered() {
		t.opts.Logger.Warn("peer connection is not encrypted: upgrade the peer", "peer", h.other.Node)
	}
	if t.opts.Greet == nil {
		return nil
	}
	var theirs []byte
	g := t.opts.Greet(h.self, h.other, dialled)
	if g.Credentials != nil {
		if theirs, err = h.exchangeCredentials(g.Credentials, dialled); err != nil {
			return fmt.Errorf("exchange credentials: %w", err)
		}
	}
	admission, err := g.Admit(theirs)
	if errors.Is(err, ErrStarting) {
		return err
	} else if err != nil {
		return &Refused{Node: h.other.Node, Reason: err.Error()}
	}
	nc := h.conn.Conn
	if ip, _, err := net.SplitHostPort(nc.RemoteAddr().String()); err == nil && t.opts.OnConnected != nil {
		t.opts.OnConnected(h.other.Node, ip)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.watches[nc] = context.AfterFunc(admission, func() { nc.Close() })
	return nil
}

func (h *handshake) exchangeCredentials(ours []byte, dialled bool) (theirs []byte, err error) {
	if dialled {
		if theirs, err = readCredentials(h.r); err != nil {
			return nil, err
		}
	}
	_, err = h.conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(ours))), ours...))
	if dialled || err != nil {
		return theirs, err
	}
	return readCredentials(h.r)
}

func readCredentials(r io.Reader) ([]byte, error) {
	var length uint32
	if err := binary.Read(r, binary.BigEndian, &length); err != nil {
		return nil, err
	}
	if length > maxCredentialsBytes {
		return nil, fmt.Errorf("%w: credentials of %d bytes", wire.ErrMalformed, length)
	}
	b := make([]byte, length)
	_, err := io.ReadFull(r, b)
	return b, err
}
