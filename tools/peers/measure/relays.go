package measure

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// relays carry the traffic between the nodes of a cluster, so that one node can be slowed or cut off while
// clients reach it as before. Unlike a packet filter, they need no privileges.
type relays struct {
	// ctx ends with close.
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	// pids has the current process of each node.
	pids [maxNodes]atomic.Int64
	// nodeByAddress maps the addresses on which the nodes listen to their numbers.
	nodeByAddress sync.Map
	// partition is nil while all nodes are connected.
	partition atomic.Pointer[networkPartition]
	// delays has the time.Duration by which the messages from and to each node are delayed.
	delays [maxNodes]atomic.Int64
}

type networkPartition struct {
	isolated int
	healed   chan struct{}
}

func (p *networkPartition) separates(a, b int) bool {
	return p != nil && (a == p.isolated) != (b == p.isolated)
}

func newRelays() *relays {
	r := &relays{}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// close must not be called while a node is isolated.
func (r *relays) close() {
	r.cancel()
	r.running.Wait()
}

// isolate cuts a node off from the others until heal is called.
func (r *relays) isolate(node int) (heal func()) {
	p := &networkPartition{isolated: node, healed: make(chan struct{})}
	r.partition.Store(p)
	return func() {
		r.partition.Store(nil)
		close(p.healed)
	}
}

// slowDown delays the messages between a node and the others until heal is called.
func (r *relays) slowDown(node int, delay time.Duration) (heal func()) {
	r.delays[node].Store(int64(delay))
	return func() { r.delays[node].Store(0) }
}

// maxInTransit is the number of reads that a link holds before its sender must wait.
const maxInTransit = 4096

// link carries bytes between two nodes in one direction, and keeps their order. Its delays overlap, so they do not
// lower the throughput.
type link struct {
	relays    *relays
	from, to  int
	inTransit chan parcel
	// drained is closed when all parcels have been delivered.
	drained chan struct{}
}

type parcel struct {
	data []byte
	due  time.Time
}

func (r *relays) openLink(from, to int, deliver func([]byte)) *link {
	l := &link{relays: r, from: from, to: to, inTransit: make(chan parcel, maxInTransit), drained: make(chan struct{})}
	r.running.Go(func() {
		defer close(l.drained)
		for p := range l.inTransit {
			time.Sleep(time.Until(p.due))
			deliver(p.data)
		}
	})
	return l
}

func (l *link) send(data []byte) {
	var delay time.Duration
	if l.from != l.to {
		delay = time.Duration(l.relays.delays[l.from].Load() + l.relays.delays[l.to].Load())
	}
	l.inTransit <- parcel{bytes.Clone(data), time.Now().Add(delay)}
}

func (l *link) close() {
	close(l.inTransit)
	<-l.drained
}

// add forwards TCP and UDP from address to target, on which a node listens.
func (r *relays) add(node int, address, target string) error {
	packetTarget, err := net.ResolveUDPAddr("udp", target)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	packets, err := net.ListenPacket("udp", address)
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	r.nodeByAddress.Store(target, node)
	r.serve(packets, func() { r.forwardPackets(packets, node, packetTarget) })
	r.serve(listener, func() {
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			r.serve(in, func() { r.forwardStream(in, node, target) })
		}
	})
	return nil
}

// serve runs f on a new goroutine. It closes the socket when f returns, or when the relays are closed.
func (r *relays) serve(socket io.Closer, f func()) {
	r.running.Go(func() {
		defer socket.Close()
		stop := context.AfterFunc(r.ctx, func() { _ = socket.Close() })
		defer stop()
		f()
	})
}

func (r *relays) forwardPackets(packets net.PacketConn, to int, target net.Addr) {
	var links [maxNodes]*link
	for from := range links {
		links[from] = r.openLink(from, to, func(data []byte) { _, _ = packets.WriteTo(data, target) }) // UDP may lose packets
		defer links[from].close()
	}
	buffer := make([]byte, 64<<10)
	for {
		n, source, err := packets.ReadFrom(buffer)
		if err != nil {
			return
		}
		from, isNode := r.nodeByAddress.Load(source.String())
		if isNode && from != to && !r.partition.Load().separates(from.(int), to) {
			links[from.(int)].send(buffer[:n])
		}
	}
}

// forwardStream holds back bytes and closes during a partition, as TCP does when its packets are lost.
func (r *relays) forwardStream(in net.Conn, to int, target string) {
	from, isNode := r.dialer(in)
	if !isNode {
		return
	}
	awaitLink := func() {
		if p := r.partition.Load(); p.separates(from, to) {
			<-p.healed
		}
	}
	forward := func(dst, src net.Conn) {
		l := r.openLink(from, to, func(data []byte) {
			if _, err := dst.Write(data); err != nil {
				_ = src.Close() // ends the loop below
			}
		})
		defer l.close()
		buffer := make([]byte, 32<<10)
		for {
			n, readErr := src.Read(buffer)
			awaitLink()
			l.send(buffer[:n])
			if readErr != nil {
				return
			}
		}
	}
	awaitLink()
	out, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	r.serve(out, func() { forward(out, in) })
	forward(in, out)
}

// dialer returns the node that has opened a connection. All nodes have the same IP address, so it looks for the
// process that owns the other socket. It ignores errors, because sockets and processes can end at any moment.
func (r *relays) dialer(in net.Conn) (node int, ok bool) {
	table, _ := os.ReadFile("/proc/net/tcp")
	socket := socketName(string(table), in.RemoteAddr().(*net.TCPAddr).Port, in.LocalAddr().(*net.TCPAddr).Port)
	for node := range r.pids {
		files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", r.pids[node].Load()))
		for _, file := range files {
			if name, err := os.Readlink(file); err == nil && name == socket {
				return node, true
			}
		}
	}
	return 0, false
}

// socketName finds a connection in the text of /proc/net/tcp, and returns its name in /proc/PID/fd, or "".
func socketName(table string, localPort, remotePort int) string {
	const localColumn, remoteColumn, inodeColumn = 1, 2, 9
	local, remote := fmt.Sprintf(":%04X", localPort), fmt.Sprintf(":%04X", remotePort)
	for line := range strings.Lines(table) {
		f := strings.Fields(line)
		if len(f) > inodeColumn && strings.HasSuffix(f[localColumn], local) && strings.HasSuffix(f[remoteColumn], remote) {
			return "socket:[" + f[inodeColumn] + "]"
		}
	}
	return ""
}
