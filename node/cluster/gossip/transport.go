package gossip

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
)

// Every stream starts with a header: streamFormat, ID length, sender ID. The header is not
// authenticated. Only fault injection uses it, because an ephemeral port does not identify a node.
const (
	streamFormat = 0xD1
	// headerTimeout bounds the wait for the header.
	headerTimeout = time.Second
	// maxInboundStreams bounds the open streams from other hosts. The library closes each within
	// streamTimeout.
	maxInboundStreams = 64
)

var errBlocked = errors.New("cut off by fault injection")

// blocklist is the set of nodes blocked by fault injection.
type blocklist struct{ names, addresses map[string]bool }

func (b *blocklist) has(name, address string) bool {
	return b != nil && (b.names[name] || b.addresses[address])
}

// gossipTransport wraps memberlist's transport to add a blocklist and to close streams at shutdown.
type gossipTransport struct {
	*memberlist.NetTransport
	self    string
	now     func() time.Time
	log     *slog.Logger
	blocked atomic.Pointer[blocklist]
	packets chan *memberlist.Packet
	streams chan net.Conn
	// ctx is cancelled by Memberlist.Close, which closes the outgoing streams.
	ctx context.Context
	// Input is discarded once closing is closed. closed is closed when the listeners have stopped.
	closing, closed chan struct{}
	once            sync.Once
	wg              sync.WaitGroup
}

var _ memberlist.NodeAwareTransport = (*gossipTransport)(nil)

func newGossipTransport(ctx context.Context, self string, now func() time.Time, l *slog.Logger) *gossipTransport {
	return &gossipTransport{
		self: self, now: now, log: l, ctx: ctx,
		packets: make(chan *memberlist.Packet), streams: make(chan net.Conn),
		closing: make(chan struct{}), closed: make(chan struct{}),
	}
}

// listen opens the ports.
func (t *gossipTransport) listen(host string, port int, l *log.Logger) error {
	nt, err := memberlist.NewNetTransport(&memberlist.NetTransportConfig{BindAddrs: []string{host}, BindPort: port, Logger: l})
	if err != nil {
		return err
	}
	t.NetTransport = nt
	t.wg.Go(t.receivePackets)
	t.wg.Go(t.receiveStreams)
	return nil
}

// PacketCh implements memberlist.Transport.
func (t *gossipTransport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// StreamCh implements memberlist.Transport.
func (t *gossipTransport) StreamCh() <-chan net.Conn { return t.streams }

func (t *gossipTransport) receivePackets() {
	for {
		select {
		case <-t.closed:
			return
		case p := <-t.NetTransport.PacketCh():
			if t.blocked.Load().has("", p.From.String()) {
				continue
			}
			select {
			case <-t.closing:
			case t.packets <- p:
			}
		}
	}
}

func (t *gossipTransport) receiveStreams() {
	slots := make(chan struct{}, maxInboundStreams)
	for {
		select {
		case <-t.closed:
			return
		case c := <-t.NetTransport.StreamCh():
			select {
			case slots <- struct{}{}:
				stream := &gossipStream{Conn: c, release: sync.OnceFunc(func() { <-slots })}
				t.wg.Go(func() { t.receiveStream(stream) })
			default:
				_ = c.Close() // over the limit; the sender will retry
			}
		}
	}
}

// receiveStream reads a stream's header and passes the stream to memberlist.
func (t *gossipTransport) receiveStream(c net.Conn) {
	// Use a timer because a deadline needs the wall clock, which this package does not read.
	expire := time.AfterFunc(headerTimeout, func() { _ = c.Close() })
	name, err := readStreamHeader(c)
	if !expire.Stop() || err != nil {
		_ = c.Close()
		if err != nil {
			t.log.Warn("refused a connection to the gossip port: it is not from a node", "remote", c.RemoteAddr().String(), "err", err)
		}
		return
	}
	if t.blocked.Load().has(name, "") {
		_ = c.Close()
		return
	}
	select {
	case t.streams <- c:
	case <-t.closing:
		_ = c.Close()
	}
}

func streamHeader(self string) []byte { return append([]byte{streamFormat, byte(len(self))}, self...) }

func readStreamHeader(r io.Reader) (string, error) {
	var head [2]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return "", err
	}
	if head[0] != streamFormat {
		return "", fmt.Errorf("it begins with %#x", head[0])
	}
	name := make([]byte, head[1])
	_, err := io.ReadFull(r, name)
	return string(name), err
}

// WriteToAddress implements memberlist.NodeAwareTransport. It silently drops packets to blocked nodes.
func (t *gossipTransport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	if t.blocked.Load().has(a.Name, a.Addr) {
		return t.now(), nil
	}
	return t.NetTransport.WriteToAddress(b, a)
}

// WriteTo implements memberlist.Transport.
func (t *gossipTransport) WriteTo(b []byte, addr string) (time.Time, error) {
	return t.WriteToAddress(b, memberlist.Address{Addr: addr})
}

// DialTimeout implements memberlist.Transport.
func (t *gossipTransport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return t.DialAddressTimeout(memberlist.Address{Addr: addr}, timeout)
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *gossipTransport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	if t.blocked.Load().has(a.Name, a.Addr) {
		return nil, errBlocked
	}
	ctx, cancel := context.WithTimeout(t.ctx, timeout)
	defer cancel()
	var d net.Dialer
	c, err := d.DialContext(ctx, "tcp", a.Addr)
	if err != nil {
		return nil, err
	}
	if _, err := c.Write(streamHeader(t.self)); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	stop := context.AfterFunc(t.ctx, func() { _ = c.Close() })
	return &gossipStream{Conn: c, release: func() { stop() }}, nil
}

// Shutdown implements memberlist.Transport. It keeps draining the listeners' channels until they
// have stopped, because they would block otherwise.
func (t *gossipTransport) Shutdown() error {
	var err error
	t.once.Do(func() {
		close(t.closing)
		err = t.NetTransport.Shutdown()
		close(t.closed)
		t.wg.Wait()
	})
	return err
}

// gossipStream is a stream that calls release when it is closed.
type gossipStream struct {
	net.Conn
	release func()
}

// Close implements net.Conn.
func (s *gossipStream) Close() error {
	s.release()
	return s.Conn.Close()
}
