package gossip

import (
	"io"
	"log"
	"log/slog"
	"net"
	"strconv"
	"testing"
	"time"

	"dynamo/internal/assert"
)

// The header is not authenticated, so a stream counts against the limit until it is closed.
func TestInboundStreamLimit(t *testing.T) {
	address := newNetwork(t, 1)["n1"]
	host, service, _ := net.SplitHostPort(address)
	port, _ := strconv.Atoi(service)
	tr := newGossipTransport(t.Context(), "n1", time.Now, slog.New(slog.DiscardHandler))
	assert.OK(t, tr.listen(host, port, log.New(io.Discard, "", 0)))
	defer tr.Shutdown()
	// connect returns the accepted end of a new stream, or nil if the transport closed it.
	connect := func() net.Conn {
		c, err := tr.DialTimeout(address, time.Minute)
		if err != nil {
			return nil
		}
		closed := make(chan struct{})
		go func() {
			_, _ = c.Read(make([]byte, 1))
			close(closed)
		}()
		select {
		case stream := <-tr.StreamCh():
			t.Cleanup(func() { stream.Close() })
			return stream
		case <-closed:
			return nil
		}
	}
	var last net.Conn
	for range maxInboundStreams {
		eventually(t, "a stream within the limit is accepted", func() bool { last = connect(); return last != nil })
	}
	if connect() != nil {
		t.Fatal("a stream beyond the limit was accepted")
	}
	last.Close()
	eventually(t, "the slot is reused", func() bool { return connect() != nil })
}
