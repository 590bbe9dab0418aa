package peer

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/model/wire"
	"dynamo/tests/testcerts"
)

// recording has the bytes that a node has sent and received on the connections that it dialled.
type recording struct {
	mu             sync.Mutex
	sent, received []byte
}

type recordedConn struct {
	net.Conn
	to *recording
}

func (c recordedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.to.mu.Lock()
	defer c.to.mu.Unlock()
	c.to.received = append(c.to.received, p[:n]...)
	return n, err
}

func (c recordedConn) Write(p []byte) (int, error) {
	c.to.mu.Lock()
	c.to.sent = append(c.to.sent, p...)
	c.to.mu.Unlock()
	return c.Conn.Write(p)
}

// countReadable sends a key to n2, which echoes it, and counts its copies in the traffic. The
// credentials of both nodes have it too.
func countReadable(t *testing.T, f *tcpFabric, caller, called Options) int {
	t.Helper()
	const private = "card 4111 1111 1111 1111"
	var traffic recording
	caller.Dial = func(_ context.Context, _, address string) (net.Conn, error) {
		nc, err := f.dial(address)
		return recordedConn{nc, &traffic}, err
	}
	caller.Greet = func(Hello, Hello, bool) Greeting {
		return Greeting{Credentials: []byte(private), Admit: func([]byte) (context.Context, error) { return t.Context(), nil }}
	}
	called.Greet = caller.Greet
	f.listen(t, called)
	reply, err := Call[*wire.ReadReply](t.Context(), f.listen(t, caller), "n2", read(private))
	assert.OK(t, err)
	if got := string(reply.Object); got != "n1 "+private {
		t.Errorf("got the reply %q", got)
	}
	traffic.mu.Lock()
	defer traffic.mu.Unlock()
	return bytes.Count(traffic.sent, []byte(private)) + bytes.Count(traffic.received, []byte(private))
}

func TestSecretEncryptsTraffic(t *testing.T) {
	steps := [][]string{{"old"}, {"old", "new"}, {"new", "old"}, {"new"}}
	for i, ours := range steps {
		for _, theirs := range steps[max(i-1, 0):min(i+2, len(steps))] {
			t.Run(fmt.Sprint(ours, " to ", theirs), func(t *testing.T) {
				f := &tcpFabric{}
				caller, called := f.options(nodeSpec{id: "n1", handler: echo}), f.options(nodeSpec{id: "n2", handler: echo})
				caller.Secret, caller.OtherSecrets = ours[0], ours[1:]
				called.Secret, called.OtherSecrets = theirs[0], theirs[1:]
				if n := countReadable(t, f, caller, called); n != 0 {
					t.Errorf("%d readable copies", n)
				}
			})
		}
	}
}

func TestSecretEncryptsWhileMovingToTLS(t *testing.T) {
	ca := testcerts.New(t, time.Now)
	for _, moved := range []string{"n1", "n2"} {
		for secret, want := range map[string]int{"open sesame": 0, "": 4} {
			f := &tcpFabric{}
			options := func(id string) Options {
				o := f.options(nodeSpec{id: id, handler: echo})
				o.Secret = secret
				if id == moved {
					o.TLS, o.AllowPlaintext = ca.Source(id), true
				}
				return o
			}
			if got := countReadable(t, f, options("n1"), options("n2")); got != want {
				t.Errorf("certificates on %s, secret %q: %d readable copies, want %d", moved, secret, got, want)
			}
		}
	}
}

// acceptRaw returns the handshake of n2 for a connection that n1 dials, and the result of n1's call.
func acceptRaw(t *testing.T, f *tcpFabric, n1, n2 *TCP) (*handshake, <-chan error) {
	t.Helper()
	l := f.newListener(t)
	defer l.Close()
	f.route("n2", l.Addr().String())
	result := make(chan error, 1)
	go func() {
		_, err := n1.Call(t.Context(), "n2", &wire.Ping{})
		result <- err
	}()
	nc, err := l.Accept()
	assert.OK(t, err)
	t.Cleanup(func() { nc.Close() })
	return n2.newHandshake(nc), result
}

func startPair(t *testing.T) (f *tcpFabric, n1, n2 *TCP) {
	t.Helper()
	f = &tcpFabric{}
	return f, f.listen(t, f.options(nodeSpec{id: "n1", handler: echo})), f.listen(t, f.options(nodeSpec{id: "n2", handler: echo}))
}

// A node of the previous release makes no offer, and expects frames right after the handshake.
func TestPeerWithoutOfferIsServed(t *testing.T) {
	f, n1, n2 := startPair(t)
	h := n2.newHandshake(dialRaw(t, n1))
	h.offersEncryption = false
	assert.OK(t, h.dial("n1", &n2.rand))
	_, err := h.conn.Conn.Write(appendRequest(nil, 7, time.Minute, &wire.Ping{}))
	assert.OK(t, err)
	if reply, err := readFrame(h.r, false, maxRecordBytes); err != nil || reply.id != 7 {
		t.Errorf("as the dialler: got %+v, %v", reply, err)
	}

	h, _ = acceptRaw(t, f, n1, n2)
	h.offersEncryption = false
	assert.OK(t, h.accept(&n2.rand))
	if request, err := readFrame(h.r, true, maxRecordBytes); err != nil || request.kind != wire.KindPing {
		t.Errorf("as the acceptor: got %+v, %v", request, err)
	}
}

// editedConn changes what is written to it.
type editedConn struct {
	net.Conn
	edit func([]byte) []byte
}

func (c editedConn) Write(p []byte) (int, error) {
	_, err := c.Conn.Write(c.edit(slices.Clone(p)))
	return len(p), err
}

func TestRemovedOfferFailsTheHandshake(t *testing.T) {
	removeOffer := func(p []byte) []byte {
		return bytes.Replace(p, []byte(encryptionOffer), make([]byte, len(encryptionOffer)), 1)
	}
	f, n1, n2 := startPair(t)
	h := n2.newHandshake(editedConn{dialRaw(t, n1), removeOffer})
	if err := h.dial("n1", &n2.rand); !IsRefusal(err) {
		t.Errorf("without the dialler's offer: got %v, want a refusal", err)
	}

	h, result := acceptRaw(t, f, n1, n2)
	h.conn.stream = editedConn{h.conn.Conn, removeOffer}
	if err := errors.Join(h.accept(&n2.rand), <-result); !IsRefusal(err) {
		t.Errorf("without the acceptor's offer: got %v, want a refusal", err)
	}
}

// Bytes that follow the last record in the clear must not count as frames.
func TestFrameBeforeEncryptionIsRejected(t *testing.T) {
	appendFrame := func(p []byte) []byte {
		if len(p) > 5 && p[4] == protocolVersion && p[5] == recordProof {
			return appendRequest(p, 7, time.Minute, &wire.Ping{})
		}
		return p
	}
	_, n1, n2 := startPair(t)
	h := n2.newHandshake(editedConn{dialRaw(t, n1), appendFrame})
	if err := h.dial("n1", &n2.rand); err == nil || n1.Stats().Requests != 0 {
		t.Errorf("got %v and %d requests, want an error and none", err, n1.Stats().Requests)
	}
}

// Valid proofs can be relayed, so each side must check that the other's key pair is that of this
// secret, this connection and the other role.
func TestEncryptionRequiresTheDerivedKey(t *testing.T) {
	key := handshakeKey("open sesame")
	for name, change := range map[string]func(h *handshake, role *string){
		"right":            func(*handshake, *string) {},
		"other secret":     func(h *handshake, _ *string) { h.keys = [][]byte{handshakeKey("guess")} },
		"other connection": func(h *handshake, _ *string) { h.welcome = []byte("earlier") },
		"same role":        func(_ *handshake, role *string) { *role = otherRole(*role) },
	} {
		for _, role := range []string{"dialler", "acceptor"} {
			t.Run(name+"/"+role, func(t *testing.T) {
				f, n1, n2 := startPair(t)
				l := f.newListener(t)
				defer l.Close()
				far, err := f.dial(l.Addr().String())
				assert.OK(t, err)
				defer far.Close()
				near, err := l.Accept()
				assert.OK(t, err)
				defer near.Close()

				h, other, claimed := n1.newHandshake(near), n2.newHandshake(far), otherRole(role)
				copy(h.diallerNonce[:], encryptionOffer)
				copy(h.acceptorNonce[:], encryptionOffer)
				h.peerKey, other.peerKey = key, key
				change(other, &claimed)
				config, err := other.encryptionConfig(claimed, &n2.rand)
				assert.OK(t, err)
				config.VerifyConnection = nil
				start := tls.Client
				if role == "acceptor" {
					start = tls.Server
				}
				go func() { _, _ = io.Copy(io.Discard, start(far, config)) }()
				err = h.encrypt(role, &n1.rand)
				if want := map[bool]error{false: errForeignKey}[name == "right"]; !errors.Is(err, want) {
					t.Errorf("got %v, want %v", err, want)
				}
			})
		}
	}
}

func TestEncryptionRefusesWeakerTLS(t *testing.T) {
	key := handshakeKey("open sesame")
	for name, weaken := range map[string]func(*tls.Config){
		"no certificate": func(c *tls.Config) { c.Certificates = nil },
		"TLS 1.2":        func(c *tls.Config) { c.MinVersion, c.MaxVersion = tls.VersionTLS12, tls.VersionTLS12 },
	} {
		f, n1, n2 := startPair(t)
		l := f.newListener(t)
		defer l.Close()
		far, err := f.dial(l.Addr().String())
		assert.OK(t, err)
		defer far.Close()
		near, err := l.Accept()
		assert.OK(t, err)
		defer near.Close()

		h, other := n1.newHandshake(near), n2.newHandshake(far)
		copy(h.diallerNonce[:], encryptionOffer)
		copy(h.acceptorNonce[:], encryptionOffer)
		h.peerKey, other.peerKey = key, key
		config, err := other.encryptionConfig("acceptor", &n2.rand)
		assert.OK(t, err)
		weaken(config)
		go func() { _, _ = io.Copy(io.Discard, tls.Client(far, config)) }()
		if err := h.encrypt("dialler", &n1.rand); err == nil {
			t.Errorf("a peer with %s was accepted", name)
		}
	}
}

// A node with another offer would talk to the previous release in the clear, and one with other keys not at all.
func TestGoldenEncryption(t *testing.T) {
	key := handshakeKey("open sesame")
	h := &handshake{keys: [][]byte{key}, peerKey: key, opening: []byte("hello"), welcome: []byte("welcome"), offersEncryption: true}
	assert.OK(t, h.drawNonce(&h.diallerNonce, strings.NewReader(strings.Repeat("r", nonceBytes))))
	if got, want := string(h.diallerNonce[:]), "dynamo\x00E"+strings.Repeat("r", 24); got != want {
		t.Errorf("got the nonce %q, want %q", got, want)
	}
	for role, want := range map[string]string{
		"dialler":  "0ec6fdf207348abe64c7b25caa497aee43d0f4aed3ac2390317fab3a67cbf16b",
		"acceptor": "9d4c362c3b9a6c1c476dc5c5a8e8b116bbb7d452522b5e107535a68631f0850a",
	} {
		config, err := h.encryptionConfig(role, rand.Reader)
		assert.OK(t, err)
		if got := hex.EncodeToString(config.Certificates[0].PrivateKey.(ed25519.PrivateKey).Seed()); got != want {
			t.Errorf("got the %s's seed %s, want %s", role, got, want)
		}
	}
}

// The key pairs must not follow from anything that the handshake has sent.
func TestKeySeedsAreNotSent(t *testing.T) {
	_, n1, n2 := startPair(t)
	var traffic recording
	h := n2.newHandshake(recordedConn{dialRaw(t, n1), &traffic})
	assert.OK(t, h.dial("n1", &n2.rand))
	for _, role := range []string{"dialler", "acceptor"} {
		config, err := h.encryptionConfig(role, &n2.rand)
		assert.OK(t, err)
		seed := config.Certificates[0].PrivateKey.(interface{ Seed() []byte }).Seed()
		if strings.Contains(string(traffic.sent)+string(traffic.received), string(seed)) {
			t.Errorf("the %s's seed is in the traffic", role)
		}
	}
}
