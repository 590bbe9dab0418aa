package goclient

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/sim/oracle"
)

// maxDelay is twice the time after which a new client sends a copy.
const maxDelay = 400 * time.Millisecond

// fault is what happens to the first write of a library.
type fault int

const (
	lateRequest fault = iota
	// withCopy holds the request until its copy is sent, so that both arrive together.
	withCopy
	lateResponse
	// lostRequest and lostResponse break the connection after the delay.
	lostRequest
	lostResponse
	noFault
)

// link is the transport of one library. As behind a proxy, a write arrives even if the client has abandoned it.
type link struct {
	transport http.RoundTripper
	fault     fault
	delay     time.Duration

	inTransit sync.WaitGroup
	// copies counts the writes that were sent while the client was waiting for the first. copied is closed by the
	// first of them.
	writes, copies atomic.Int64
	hasFirstEnded  atomic.Bool
	copied         chan struct{}
}

func newLink(transport http.RoundTripper, faults *rand.Rand) *link {
	l := &link{transport: transport, fault: noFault, copied: make(chan struct{})}
	if faults != nil {
		l.fault = fault(faults.IntN(int(noFault)))
		l.delay = time.Duration(faults.Int64N(int64(maxDelay)))
	}
	return l
}

// drain waits for the writes in transit.
func (l *link) drain() oracle.Traffic {
	l.inTransit.Wait()
	hasLoss := l.fault == lostRequest || l.fault == lostResponse
	return oracle.Traffic{Writes: int(l.writes.Load()), Copies: int(l.copies.Load()), HasLoss: hasLoss}
}

// RoundTrip implements http.RoundTripper.
func (l *link) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.Method == http.MethodGet {
		return l.transport.RoundTrip(req)
	}
	f := noFault
	if l.writes.Add(1) == 1 {
		f = l.fault
		defer l.hasFirstEnded.Store(true)
	} else if !l.hasFirstEnded.Load() && l.copies.Add(1) == 1 {
		close(l.copied)
	}

	var resp *http.Response
	done := make(chan error, 1)
	l.inTransit.Go(func() {
		var err error
		resp, err = l.deliver(req, f)
		done <- err
	})
	select {
	case err := <-done:
		return resp, err
	case <-req.Context().Done():
		return nil, req.Context().Err()
	}
}

func (l *link) deliver(req *http.Request, f fault) (*http.Response, error) {
	switch f {
	case withCopy:
		select {
		case <-l.copied:
		case <-time.After(maxDelay):
		}
	case lateRequest, lostRequest, lostResponse:
		<-time.After(l.delay)
	}
	if f == lostRequest {
		return nil, io.ErrUnexpectedEOF
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	resp, err := l.transport.RoundTrip(req.WithContext(ctx))
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(resp.Body)
	if errors.Join(err, resp.Body.Close()) != nil || f == lostResponse {
		return nil, io.ErrUnexpectedEOF
	}
	if f == lateResponse {
		<-time.After(l.delay)
	}
	resp.Body = io.NopCloser(bytes.NewReader(body))
	return resp, nil
}
