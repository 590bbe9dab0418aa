package peer

import (
	"bufio"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
)

// The handshake precedes all frames. Each side proves that it knows the secret with a MAC over its
// role, both nonces and both hellos, which prevents replay and reflection:
//
//	record   := u32 length  u8 version  u8 kind  body           at most 4 KiB
//	hello    := 32 bytes nonce  bytes wanted node  bytes hello   dialler to acceptor
//	welcome  := 32 bytes nonce  bytes hello  32 bytes mac        acceptor to dialler
//	proof    := 32 bytes mac                                     dialler to acceptor
//	accepted := nothing                                          acceptor to dialler
//	refusal  := 32 bytes nonce  u8 flags (1 unused, 2 outsider)  bytes reason  32 bytes mac   either way, then the end
//	mac      := HMAC-SHA256(key, role  0  body of hello  nonce and hello of welcome  binding)
//	            of a refusal: HMAC-SHA256(key, role "refusal"  0  both nonces  flags  reason)
//	key      := HMAC-SHA256(secret, "dynamo peer handshake 1")
//	binding  := 32 bytes exported from the TLS session; empty without TLS
//
// A node signs with its first secret and accepts a MAC under any of its secrets.
//
// Hellos are sent before the proofs and are not encrypted with the secret, so that a node with the
// wrong secret can be told why it is rejected. Admit runs only after the proof. Everything after
// the last record is encrypted; see encrypt.go.
const (
	recordHello    = 0xf0
	recordWelcome  = 0xf1
	recordProof    = 0xf2
	recordAccepted = 0xf3
	recordRefusal  = 0xf4

	maxRecordBytes = 4 << 10
	nonceBytes     = 32
	macBytes       = sha256.Size
	maxReasonBytes = 1 << 10
)

// Hello identifies a node in the handshake.
type Hello struct {
	Cluster    string
	Partitions int
	Node       string
	// Disk, Incarnation and Boot identify the data directory: Boot grows at every start.
	Disk        causal.NodeID
	Incarnation uint32
	Boot        uint64
	// Nonce distinguishes processes that run on copies of the same directory.
	Nonce [16]byte
}

// appendHello appends h.
//
//	hello := bytes cluster  varint partitions  bytes node  16 bytes disk  uvarint incarnation
//	         uvarint boot  16 bytes nonce
func appendHello(dst []byte, h Hello) []byte {
	dst = wire.AppendBytes(dst, h.Cluster)
	dst = wire.AppendInt(dst, h.Partitions)
	dst = wire.AppendBytes(dst, h.Node)
	dst = append(dst, h.Disk[:]...)
	dst = binary.AppendUvarint(dst, uint64(h.Incarnation))
	dst = binary.AppendUvarint(dst, h.Boot)
	return append(dst, h.Nonce[:]...)
}

func decodeHello(b []byte) (Hello, error) {
	d := wire.NewDecoder(b)
	h := Hello{Cluster: decodeName(d), Partitions: d.Int(), Node: decodeName(d)}
	copy(h.Disk[:], d.Take(16))
	h.Incarnation = d.Uint32()
	h.Boot = d.Uvarint()
	copy(h.Nonce[:], d.Take(16))
	return h, d.End()
}

func decodeName(d *wire.Decoder) string { return string(d.Bytes(255)) }

// refusal is the reason for a rejected handshake, phrased once for each side.
type refusal struct {
	local, remote string
	notMember     bool
}

// mismatch returns a refusal if the hellos are incompatible, and nil otherwise.
func mismatch(self, other Hello) *refusal {
	switch {
	case self.Cluster != other.Cluster:
		reason := func(it, this string) string {
			return fmt.Sprintf("it belongs to cluster %q, this node to %q", it, this)
		}
		return &refusal{local: reason(other.Cluster, self.Cluster), remote: reason(self.Cluster, other.Cluster)}
	case self.Partitions != other.Partitions:
		reason := func(it, this int) string {
			return fmt.Sprintf("its ring has %d partitions, this node's has %d", it, this)
		}
		return &refusal{local: reason(other.Partitions, self.Partitions), remote: reason(self.Partitions, other.Partitions)}
	case self.Node == other.Node:
		reason := fmt.Sprintf("both nodes call themselves %q", self.Node)
		return &refusal{local: reason, remote: reason}
	}
	return nil
}

func unexpectedNode(wanted, got string) *refusal {
	return &refusal{
		local:  fmt.Sprintf("node %q was looked for at this address, and it is node %q", wanted, got),
		remote: fmt.Sprintf("node %q was looked for at the address of node %q", wanted, got),
	}
}

func wrongSecret() *refusal {
	const reason = "the secrets of the two nodes differ"
	return &refusal{local: reason, remote: reason}
}

// notAdmitted is the refusal for an error of Options.Admit.
func notAdmitted(err error) *refusal {
	r := &refusal{local: err.Error(), remote: err.Error()}
	if o, ok := errors.AsType[interface {
		error
		Outsider() bool
	}](err); ok {
		r.notMember = o.Outsider()
	}
	return r
}

// handshake is one run of the protocol above.
type handshake struct {
	conn    *meteredConn
	r       *bufio.Reader
	keys    [][]byte
	self    Hello
	admit   func(Hello) error
	blocked func(node string) bool
	address func(node string) (string, bool)
	version credentialsVersion
	// chain has the peer's certificates, leaf first. Both it and binding are nil without TLS.
	chain   []*x509.Certificate
	binding []byte
	// offersEncryption is set if this node has a secret, and the connection has no TLS yet.
	offersEncryption bool
	// peerKey is the key with which the peer has proved itself, or nil.
	peerKey []byte
	// other is the peer's hello, once received.
	other Hello
	// opening is the body of the hello record. welcome is the welcome record's body without its MAC.
	opening, welcome            []byte
	diallerNonce, acceptorNonce [nonceBytes]byte
}

func handshakeKey(secret string) []byte {
	m := hmac.New(sha256.New, []byte(secret))
	m.Write([]byte("dynamo peer handshake 1"))
	return m.Sum(nil)
}

// dial runs the dialler's side. A refusal is a *Refused.
func (h *handshake) dial(wanted string, rand io.Reader) error {
	if err := h.drawNonce(&h.diallerNonce, rand); err != nil {
		return err
	}
	h.opening = slices.Concat(h.diallerNonce[:], wire.AppendBytes(nil, wanted), wire.AppendBytes(nil, appendHello(nil, h.self)))
	if err := h.write(recordHello, h.opening); err != nil {
		return err
	}
	body, err := h.read(recordWelcome, "acceptor")
	if err != nil {
		return err
	}
	d := wire.NewDecoder(body)
	copy(h.acceptorNonce[:], d.Take(nonceBytes))
	hello := d.Bytes(maxRecordBytes)
	h.welcome = body[:len(body)-d.Len()]
	proof := d.Take(macBytes)
	if err := d.End(); err != nil {
		return err
	}
	if h.other, err = decodeHello(hello); err != nil {
		return err
	}
	if r := mismatch(h.self, h.other); r != nil {
		return h.refuse("dialler", r)
	}
	if h.other.Node != wanted {
		return h.refuse("dialler", unexpectedNode(wanted, h.other.Node))
	}
	if !h.validProof("acceptor", proof) {
		return h.refuse("dialler", wrongSecret())
	}
	if r := h.checkCertificate(); r != nil {
		return h.refuse("dialler", r)
	}
	if err := h.admit(h.other); err != nil {
		return h.refuse("dialler", notAdmitted(err))
	}
	if err := h.write(recordProof, h.proof(h.keys[0], "dialler")); err != nil {
		return err
	}
	if body, err = h.read(recordAccepted, "acceptor"); err != nil {
		return err
	}
	if len(body) > 0 {
		return fmt.Errorf("%w: accepted", wire.ErrMalformed)
	}
	return h.encrypt("dialler", rand)
}

// errBlocked aborts a handshake without a reply, to simulate a network partition.
var errBlocked = errors.New("blocked by fault injection")

// accept runs the acceptor's side. A refusal is a *Refused.
func (h *handshake) accept(rand io.Reader) error {
	body, err := h.read(recordHello, "dialler")
	if err != nil {
		return err
	}
	h.opening = body
	d := wire.NewDecoder(body)
	copy(h.diallerNonce[:], d.Take(nonceBytes))
	wanted, hello := decodeName(d), d.Bytes(maxRecordBytes)
	if err := d.End(); err != nil {
		return err
	}
	if h.other, err = decodeHello(hello); err != nil {
		return err
	}
	if h.blocked(h.other.Node) {
		return errBlocked
	}
	if err := h.drawNonce(&h.acceptorNonce, rand); err != nil {
		return err
	}
	r := mismatch(h.self, h.other)
	if r == nil && wanted != h.self.Node {
		r = unexpectedNode(wanted, h.self.Node)
		r.local, r.remote = r.remote, r.local
	}
	if r != nil {
		return h.refuse("acceptor", r)
	}
	h.welcome = append(h.acceptorNonce[:len(h.acceptorNonce):len(h.acceptorNonce)], wire.AppendBytes(nil, appendHello(nil, h.self))...)
	if err := h.write(recordWelcome, slices.Concat(h.welcome, h.proof(h.keys[0], "acceptor"))); err != nil {
		return err
	}
	proof, err := h.read(recordProof, "dialler")
	if err != nil {
		return err
	}
	if !h.validProof("dialler", proof) {
		return h.refuse("acceptor", wrongSecret())
	}
	if r := h.checkCertificate(); r != nil {
		return h.refuse("acceptor", r)
	}
	if err := h.admit(h.other); err != nil {
		return h.refuse("acceptor", notAdmitted(err))
	}
	if err := h.write(recordAccepted, nil); err != nil {
		return err
	}
	return h.encrypt("acceptor", rand)
}

func (h *handshake) validProof(role string, proof []byte) bool {
	for _, key := range h.keys {
		if hmac.Equal(proof, h.proof(key, role)) {
			h.peerKey = key
			return true
		}
	}
	return false
}

func (h *handshake) proof(key []byte, role string) []byte {
	m := hmac.New(sha256.New, key)
	m.Write(append([]byte(role), 0))
	m.Write(h.opening)
	m.Write(h.welcome)
	m.Write(h.binding)
	return m.Sum(nil)
}

func (h *handshake) refusalMAC(key []byte, role string, flags byte, reason string) []byte {
	m := hmac.New(sha256.New, key)
	m.Write(append([]byte(role+" refusal"), 0))
	m.Write(h.diallerNonce[:])
	m.Write(h.acceptorNonce[:])
	m.Write(append([]byte{flags}, reason...))
	return m.Sum(nil)
}

// refuse sends r to the peer and returns it as a *Refused.
func (h *handshake) refuse(role string, r *refusal) error {
	nonce := &h.acceptorNonce
	if role == "dialler" {
		nonce = &h.diallerNonce
	}
	reason := r.remote[:min(len(r.remote), maxReasonBytes)]
	body := wire.AppendFlags(nonce[:nonceBytes:nonceBytes], false, r.notMember)
	body = append(wire.AppendBytes(body, reason), h.refusalMAC(h.keys[0], role, body[nonceBytes], reason)...)
	refused := &Refused{Node: h.other.Node, Reason: r.local}
	if err := h.write(recordRefusal, body); err != nil {
		refused.Reason += fmt.Sprintf(" (failed to notify the peer: %v)", err)
	}
	return refused
}

// refusedBy decodes a refusal from the given role. It trusts the flags only if the MAC is valid.
func (h *handshake) refusedBy(role string, body []byte) error {
	d := wire.NewDecoder(body)
	nonce := d.Take(nonceBytes)
	flags := d.Flags(2)
	reason := string(d.Bytes(maxReasonBytes))
	mac := d.Take(macBytes)
	if err := d.End(); err != nil {
		return err
	}
	if role == "acceptor" {
		copy(h.acceptorNonce[:], nonce)
	}
	proved := slices.ContainsFunc(h.keys, func(key []byte) bool {
		return hmac.Equal(mac, h.refusalMAC(key, role, flags, reason))
	})
	return &Refused{Node: h.other.Node, Reason: reason, Outsider: proved && flags&2 != 0, ByPeer: true}
}

func (h *handshake) write(kind byte, body []byte) error {
	b := binary.BigEndian.AppendUint32(make([]byte, 0, 6+len(body)), uint32(2+len(body)))
	b = append(b, protocolVersion, kind)
	_, err := h.conn.Write(append(b, body...))
	return err
}

// read returns the body of the next record, which must have the given kind. role is the peer's
// role. A refusal is returned as an error.
func (h *handshake) read(kind byte, role string) ([]byte, error) {
	var head [6]byte
	if _, err := io.ReadFull(h.r, head[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(head[:])
	validLength := 2 <= n && n <= maxRecordBytes
	knownKind := recordHello <= head[5] && head[5] <= recordRefusal
	if !validLength || !knownKind {
		return nil, fmt.Errorf("%w: not the peer protocol of a dynamo node", wire.ErrMalformed)
	}
	if v := head[4]; v != protocolVersion {
		reason := func(it, this byte) string {
			return fmt.Sprintf("it speaks version %d of the peer protocol, this node version %d", it, this)
		}
		return nil, h.refuse(otherRole(role), &refusal{local: reason(v, protocolVersion), remote: reason(protocolVersion, v)})
	}
	body := make([]byte, n-2)
	if _, err := io.ReadFull(h.r, body); err != nil {
		return nil, err
	}
	switch head[5] {
	case kind:
		return body, nil
	case recordRefusal:
		return nil, h.refusedBy(role, body)
	}
	return nil, fmt.Errorf("%w: unexpected record %#x", wire.ErrMalformed, head[5])
}

func otherRole(role string) string {
	if role == "dialler" {
		return "acceptor"
	}
	return "dialler"
}
