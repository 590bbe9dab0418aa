package api

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"time"

	"dynamo/internal/assert"
)

// stalledListener accepts nothing until resume is closed, like a node whose processors are busy.
type stalledListener struct {
	*net.TCPListener
	resume chan struct{}
}

func (l stalledListener) Accept() (net.Conn, error) {
	<-l.resume
	return l.TCPListener.Accept()
}

// A client that has connected may have sent a write. After a reset, it could not tell whether that was stored.
func TestCloseServesListenBacklog(t *testing.T) {
	for name, stall := range map[string]time.Duration{"short stall": 0, "long stall": 150 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			socket, err := net.Listen("tcp", "127.0.0.1:0")
			assert.OK(t, err)
			l := stalledListener{socket.(*net.TCPListener), make(chan struct{})}
			h := startOn(t, l, func(o *Options) { o.Farewell = time.Hour })
			var waiting []*rawConn
			for range 20 {
				waiting = append(waiting, dial(t, h.addr).send("GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n"))
			}

			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			closed := make(chan error, 1)
			go func() { closed <- h.Close(ctx) }()
			<-h.draining.Done()
			if _, err := net.Dial("tcp", h.addr); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Errorf("a new connection was not refused: %v", err)
			}
			<-time.After(stall) // a long one outlasts the first deadline of Accept
			close(l.resume)

			for _, c := range waiting {
				c.read("GET").want(t, 200)
				c.wantClosed()
			}
			assert.OK(t, errors.Join(<-closed, ctx.Err()))
		})
	}
}
