package api

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// keepAliveClient reuses a connection until it gets "Connection: close", like a load balancer. It
// returns the number of responses, and an error if the connection closed unannounced. It calls
// first after the first response.
func keepAliveClient(addr string, pause time.Duration, first func()) (responses int, err error) {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		return 0, err
	}
	defer func() { _ = c.Close() }()
	r := bufio.NewReader(c)
	tick := time.NewTicker(pause)
	defer tick.Stop()
	for ; ; <-tick.C {
		if _, err := fmt.Fprint(c, "GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
			return responses, err
		}
		resp, err := http.ReadResponse(r, nil)
		if err != nil {
			return responses, err
		}
		if _, err := io.Copy(io.Discard, resp.Body); err != nil {
			return responses, err
		}
		responses++
		if responses == 1 {
			first()
		}
		if resp.Close {
			return responses, nil
		}
	}
}

// At shutdown, a busy connection ends with "Connection: close", never with an unanswered request.
func TestCloseSendsConnectionClose(t *testing.T) {
	h := start(t, func(o *Options) { o.Farewell = time.Hour })
	var wg sync.WaitGroup
	errs := make(chan error, 20)
	var serving sync.WaitGroup
	for i := range cap(errs) {
		serving.Add(1)
		wg.Go(func() {
			responses, err := keepAliveClient(h.addr, time.Duration(1+i)*time.Millisecond, serving.Done)
			if err != nil {
				err = fmt.Errorf("connection %d, after %d responses: %w", i, responses, err)
			}
			errs <- err
		})
	}
	serving.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := h.Close(ctx); err != nil {
		t.Error(err)
	}
	if ctx.Err() != nil {
		t.Error("Close kept waiting after all clients had disconnected")
	}
	wg.Wait()
	close(errs)
	for err := range errs {
		if err != nil {
			t.Error(err)
		}
	}
}

// An idle connection does not block shutdown, and a busy one is told to close.
func TestCloseWithIdleConnection(t *testing.T) {
	const drainTime, ready = 300 * time.Millisecond, "GET /readyz HTTP/1.1\r\nHost: x\r\n\r\n"
	configure := func(o *Options) { o.Farewell = drainTime }
	onVirtualTime(t, configure, func(t *testing.T, h *testServer, connect func() *rawConn) {
		idle, used := connect(), connect()
		idle.send(ready).read("GET").want(t, 200)
		used.send(ready).read("GET").want(t, 200)
		began, closed := time.Now(), make(chan error, 1)
		go func() { closed <- h.Close(t.Context()) }()
		synctest.Wait()
		if a := used.send(ready).read("GET"); !a.Close {
			t.Error("the last response lacks Connection: close")
		} else {
			a.problem(t, 503, "not_ready")
		}
		if err := <-closed; err != nil {
			t.Error(err)
		}
		if took := time.Since(began); took < drainTime || took > 2*drainTime {
			t.Errorf("closed after %v", took)
		}
		idle.wantClosed()
		used.wantClosed()
	})
}
