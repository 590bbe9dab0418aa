// Package gossip implements cluster.Gossip with hashicorp/memberlist. It detects failed nodes and
// propagates metadata digests.
//
// Start with [Memberlist]. transport.go adds fault injection and a connection limit to the
// library's transport, and keyring.go rotates the encryption keys.
package gossip

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"dynamo/internal/logrepeat"
	"dynamo/node/cluster"
)

// With these settings, a crash is detected in 2 to 5 seconds and a healed partition in 2 to 6.
const (
	probeInterval    = 500 * time.Millisecond
	probeTimeout     = 200 * time.Millisecond
	suspicionMult    = 3
	suspicionMaxMult = 2
	gossipInterval   = 100 * time.Millisecond
	pushPullInterval = 5 * time.Second
	gossipToTheDead  = 5 * time.Minute
	// reclaimAfter lets a dead member come back at another address.
	reclaimAfter  = 2 * time.Second
	streamTimeout = 3 * time.Second
	// rejoinInterval is the time between attempts to contact unreachable members. memberlist
	// eventually forgets them, so the sides of a healed partition would otherwise stay apart.
	rejoinInterval    = 2 * time.Second
	concurrentRejoins = 8
	// leaveTimeout bounds how long Close waits for its leave message to be sent.
	leaveTimeout = 400 * time.Millisecond
	// retransmitMult scales how often a digest is sent.
	retransmitMult = 3
)

// Memberlist implements cluster.Gossip with github.com/hashicorp/memberlist (SWIM with Lifeguard)
// on one UDP and one TCP port. It carries only the digest of the metadata.
//
// These properties of the library matter here:
//   - It uses the global math/rand source, so deterministic simulations need their own Gossip.
//   - It has no replay protection. A replayed packet can restore an outdated node state for a few
//     seconds, until requests correct it.
//   - Shutdown does not wait for its goroutines, so events pass through a gate.
//   - It calls delegates with its lock held, so they must not call back into it.
type Memberlist struct {
	opts      cluster.GossipOptions
	log       *slog.Logger
	list      *memberlist.Memberlist
	transport *gossipTransport
	queue     memberlist.TransmitLimitedQueue
	keyring   memberlist.Keyring
	digest    atomic.Pointer[[32]byte]
	running   atomic.Bool
	// alive counts the live nodes, including this one.
	alive atomic.Int64
	// Tests change these before Start. A probeInterval of zero disables failure detection.
	probeInterval, leaveTimeout time.Duration

	// gate is read-locked while an event is reported, so closing it waits for running callbacks.
	gate struct {
		sync.RWMutex
		open   bool
		events cluster.Events
	}
	ctx  context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup
}

var _ cluster.Gossip = (*Memberlist)(nil)

// NewMemberlist returns a Memberlist that has not been started.
func NewMemberlist(o cluster.GossipOptions) *Memberlist {
	m := &Memberlist{opts: o, log: o.Logger.With("part", "gossip")}
	m.probeInterval, m.leaveTimeout = probeInterval, leaveTimeout
	m.ctx, m.stop = context.WithCancel(context.Background())
	m.transport = newGossipTransport(m.ctx, o.Self, o.Now, m.log)
	m.queue = memberlist.TransmitLimitedQueue{RetransmitMult: retransmitMult, NumNodes: func() int { return int(m.alive.Load()) }}
	return m
}

// Start implements Gossip.
func (m *Memberlist) Start(e cluster.Events) error {
	if m.opts.Secret != "" {
		if err := m.SetSecrets(m.opts.Secret, m.opts.OtherSecrets...); err != nil {
			return fmt.Errorf("gossip keyring: %w", err)
		}
	}
	host, port, err := resolve(m.ctx, m.opts.Bind)
	if err != nil {
		return fmt.Errorf("gossip address %s: %w", m.opts.Bind, err)
	}
	logger := newLibraryLog(m.log)
	if err := m.transport.listen(host, port, logger); err != nil {
		return err
	}
	port = m.transport.GetAutoBindPort() // the assigned port, if 0 was requested
	m.gate.Lock()
	m.gate.open, m.gate.events = true, e
	m.gate.Unlock()

	c := memberlist.DefaultLANConfig()
	c.Name, c.Transport, c.Logger, c.LogOutput = m.opts.Self, m.transport, logger, nil
	c.BindAddr, c.BindPort = host, port
	if ip := net.ParseIP(host); !ip.IsUnspecified() {
		c.AdvertiseAddr = host
	}
	c.AdvertisePort = port
	if m.opts.Advertise != "" && m.opts.Advertise != m.opts.Bind {
		if c.AdvertiseAddr, c.AdvertisePort, err = resolve(m.ctx, m.opts.Advertise); err != nil {
			m.closeGate()
			return errors.Join(fmt.Errorf("gossip address %s: %w", m.opts.Advertise, err), m.transport.Shutdown())
		}
	}
	c.Label = clusterLabel(m.opts.Cluster)
	if m.opts.Secret != "" {
		c.Keyring = &m.keyring
	}
	c.ProbeInterval, c.ProbeTimeout = m.probeInterval, probeTimeout
	c.SuspicionMult, c.SuspicionMaxTimeoutMult = suspicionMult, suspicionMaxMult
	c.GossipInterval, c.GossipToTheDeadTime = gossipInterval, gossipToTheDead
	c.PushPullInterval, c.TCPTimeout, c.DeadNodeReclaimTime = pushPullInterval, streamTimeout, reclaimAfter
	c.EnableCompression = false
	hooks := delegate{m}
	c.Delegate, c.Events, c.Alive, c.Merge, c.Conflict = hooks, hooks, hooks, hooks, hooks
	c.DelegateProtocolVersion, c.DelegateProtocolMin, c.DelegateProtocolMax = 1, 1, 1
	list, err := memberlist.Create(c)
	if err != nil {
		m.closeGate()
		return errors.Join(fmt.Errorf("gossip on %s: %w", m.opts.Bind, err), m.transport.Shutdown())
	}
	m.list = list
	m.running.Store(true)
	m.wg.Go(m.rejoin)
	return nil
}

// Close implements Gossip. It announces the shutdown so that other nodes need not detect it.
func (m *Memberlist) Close() error {
	m.stop()
	m.wg.Wait()
	if !m.running.CompareAndSwap(true, false) {
		return nil
	}
	if err := m.list.Leave(m.leaveTimeout); err != nil {
		m.log.Debug("failed to announce shutdown by gossip", "err", err)
	}
	m.closeGate()
	return m.list.Shutdown()
}

func (m *Memberlist) closeGate() {
	m.gate.Lock()
	m.gate.open = false
	m.gate.Unlock()
}

// report calls f unless the gate is closed or id is this node.
func (m *Memberlist) report(id string, f func(e cluster.Events)) {
	m.gate.RLock()
	defer m.gate.RUnlock()
	if m.gate.open && id != m.opts.Self {
		f(m.gate.events)
	}
}

// SetDigest implements Gossip.
func (m *Memberlist) SetDigest(digest [32]byte) {
	m.digest.Store(&digest)
	m.queue.QueueBroadcast(broadcast(encodeDigest(m.opts.Self, digest)))
}

// Block injects a fault: it drops all gossip to and from these nodes until the next call.
func (m *Memberlist) Block(ids []string) {
	blocked := blocklist{names: make(map[string]bool), addresses: make(map[string]bool)}
	seeds := m.opts.Seeds()
	for _, id := range ids {
		blocked.names[id] = true
		if a, err := net.ResolveUDPAddr("udp", seeds[id]); err == nil {
			blocked.addresses[a.String()] = true
		}
	}
	m.transport.blocked.Store(&blocked)
}

// rejoin periodically contacts the members that memberlist does not consider alive.
func (m *Memberlist) rejoin() {
	for {
		missing := m.opts.Seeds()
		delete(missing, m.opts.Self)
		alive := m.list.Members()
		m.alive.Store(int64(len(alive)))
		for _, n := range alive {
			delete(missing, n.Name)
		}
		var wg sync.WaitGroup
		slots := make(chan struct{}, concurrentRejoins)
		for id, address := range missing {
			slots <- struct{}{}
			wg.Go(func() { m.join(id, address); <-slots })
		}
		wg.Wait()
		timer := time.NewTimer(rejoinInterval)
		select {
		case <-m.ctx.Done():
			timer.Stop()
			return
		case <-timer.C:
		}
	}
}

func (m *Memberlist) join(id, address string) {
	// Pass an IP address to bypass memberlist's own DNS lookup (TCP, type ANY).
	host, port, err := resolve(m.ctx, address)
	if err == nil {
		_, err = m.list.Join([]string{id + "/" + net.JoinHostPort(host, fmt.Sprint(port))})
	}
	if err != nil && m.ctx.Err() == nil && m.joinAtLastIP(id, address, host) {
		return
	}
	if err == nil || m.ctx.Err() != nil {
		return
	}
	reason := oneLine(err)
	if secretMismatch(reason) {
		logrepeat.By(m.log, id).Error("member with another secret rejected in gossip", "member", id, "address", address, "err", reason)
		return
	}
	logrepeat.By(m.log, id).Info("failed to reach a member by gossip; retrying", "member", id, "address", address, "err", reason)
}

// joinAtLastIP contacts a member at the IP address where it was last seen, unless that is the one that
// has just failed. It reports whether the member answered.
func (m *Memberlist) joinAtLastIP(id, address, failed string) bool {
	if m.opts.LastIP == nil {
		return false
	}
	ip := m.opts.LastIP(id)
	_, port, err := net.SplitHostPort(address)
	if err != nil || ip == "" || ip == failed {
		return false
	}
	_, err = m.list.Join([]string{id + "/" + net.JoinHostPort(ip, port)})
	return err == nil
}

// oneLine flattens the library's lists of errors.
func oneLine(err error) string { return strings.Join(strings.Fields(err.Error()), " ") }

// resolve splits host:port and resolves the host. It prefers IPv4 so that all nodes pick the same
// address.
func resolve(ctx context.Context, address string) (host string, port int, err error) {
	name, service, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0, err
	}
	port, err = net.DefaultResolver.LookupPort(ctx, "tcp", service)
	if err != nil {
		return "", 0, err
	}
	switch {
	case name == "":
		return net.IPv4zero.String(), port, nil
	case net.ParseIP(name) != nil:
		return name, port, nil
	}
	ctx, cancel := context.WithTimeout(ctx, streamTimeout)
	defer cancel()
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", name)
	if err != nil {
		return "", 0, err
	}
	best := ips[0]
	for _, ip := range ips {
		if ip.Unmap().Is4() {
			best = ip
			break
		}
	}
	return best.Unmap().String(), port, nil
}

// labelPrefix precedes the cluster's name in the label of each packet and stream.
const labelPrefix = "dynamo/1/"

// clusterLabel returns the label of all gossip messages. Other clusters use it to drop them and to
// log where they came from.
func clusterLabel(name string) string { return labelPrefix + name }

// Format bytes of the node metadata and of digest messages.
const (
	metaFormat   = 1
	digestFormat = 1
)

// nodeMeta encodes a node's cluster: format byte, 8 bytes of the name's SHA-256, Q in 4 bytes.
func nodeMeta(name string, partitions int) []byte {
	sum := sha256.Sum256([]byte(name))
	b := append([]byte{metaFormat}, sum[:8]...)
	return binary.BigEndian.AppendUint32(b, uint32(partitions))
}

// checkMeta returns an error wrapping ErrForeign unless meta describes this cluster.
func checkMeta(meta []byte, name string, partitions int) error {
	want := nodeMeta(name, partitions)
	switch {
	case len(meta) < len(want) || meta[0] != metaFormat:
		return fmt.Errorf("%w: its cluster name is missing", cluster.ErrForeign)
	case string(meta[1:9]) != string(want[1:9]):
		return fmt.Errorf("%w: the cluster name differs", cluster.ErrForeign)
	case string(meta[9:13]) != string(want[9:13]):
		return fmt.Errorf("%w: it has %d partitions, this one %d", cluster.ErrForeign, binary.BigEndian.Uint32(meta[9:13]), partitions)
	}
	return nil
}

// encodeDigest encodes a digest message: format byte, ID length, ID, digest.
func encodeDigest(id string, digest [32]byte) []byte {
	b := append([]byte{digestFormat, byte(len(id))}, id...)
	return append(b, digest[:]...)
}

// decodeDigest is the inverse of encodeDigest.
func decodeDigest(b []byte) (id string, digest [32]byte, ok bool) {
	if len(b) < 2 || b[0] != digestFormat || len(b) != 2+int(b[1])+len(digest) {
		return "", digest, false
	}
	return string(b[2 : 2+b[1]]), [32]byte(b[2+b[1]:]), true
}

// broadcast is a queued digest message. It replaces all earlier ones.
type broadcast []byte

// Invalidates implements memberlist.Broadcast.
func (broadcast) Invalidates(memberlist.Broadcast) bool { return true }

// Message implements memberlist.Broadcast.
func (b broadcast) Message() []byte { return b }

// Finished implements memberlist.Broadcast.
func (broadcast) Finished() {}

// delegate implements memberlist's callback interfaces.
type delegate struct{ m *Memberlist }

// NodeMeta implements memberlist.Delegate.
func (d delegate) NodeMeta(int) []byte { return nodeMeta(d.m.opts.Cluster, d.m.opts.Partitions) }

// NotifyMsg implements memberlist.Delegate.
func (d delegate) NotifyMsg(b []byte) {
	if id, digest, ok := decodeDigest(b); ok {
		d.m.report(id, func(e cluster.Events) { e.Digest(id, digest) })
	}
}

// GetBroadcasts implements memberlist.Delegate.
func (d delegate) GetBroadcasts(overhead, limit int) [][]byte {
	return d.m.queue.GetBroadcasts(overhead, limit)
}

// LocalState implements memberlist.Delegate.
func (d delegate) LocalState(bool) []byte {
	digest := d.m.digest.Load()
	if digest == nil {
		return nil
	}
	return encodeDigest(d.m.opts.Self, *digest)
}

// MergeRemoteState implements memberlist.Delegate.
func (d delegate) MergeRemoteState(b []byte, _ bool) { d.NotifyMsg(b) }

// NotifyJoin implements memberlist.EventDelegate.
func (d delegate) NotifyJoin(n *memberlist.Node) {
	id := n.Name
	d.m.report(id, func(e cluster.Events) {
		d.m.log.Info("member reachable by gossip", "member", id)
		e.Up(id)
	})
}

// NotifyLeave implements memberlist.EventDelegate.
func (d delegate) NotifyLeave(n *memberlist.Node) {
	id := n.Name
	d.m.report(id, func(e cluster.Events) {
		d.m.log.Info("member unreachable by gossip", "member", id)
		e.Down(id)
	})
}

// NotifyUpdate implements memberlist.EventDelegate.
func (d delegate) NotifyUpdate(*memberlist.Node) {}

// NotifyAlive implements memberlist.AliveDelegate. It rejects nodes from other clusters.
func (d delegate) NotifyAlive(n *memberlist.Node) error {
	err := checkMeta(n.Meta, d.m.opts.Cluster, d.m.opts.Partitions)
	if err != nil {
		d.m.log.Error("node from another cluster rejected", "member", n.Name, "address", n.Address(), "err", err)
	}
	return err
}

// NotifyMerge implements memberlist.MergeDelegate. It rejects state from other clusters.
func (d delegate) NotifyMerge(nodes []*memberlist.Node) error {
	for _, n := range nodes {
		if err := d.NotifyAlive(n); err != nil {
			return fmt.Errorf("node %s: %w", n.Name, err)
		}
	}
	return nil
}

// NotifyConflict implements memberlist.ConflictDelegate.
func (d delegate) NotifyConflict(known, other *memberlist.Node) {
	d.m.log.Warn("two nodes have the same id, or a node has restarted at a new address", "member", known.Name,
		"known_at", known.Address(), "refused_at", other.Address())
}
