package overload

import (
	"bufio"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"syscall"
	"time"
)

// deadline is how long a response is of use, from the time at which its request was due. It is the default
// of request_timeout.
const deadline = 2 * time.Second

// outcome classifies the result of a request.
type outcome int

const (
	succeeded outcome = iota
	// rejected: the status was 503.
	rejected
	// timedOut: there was no response within the deadline.
	timedOut
	// failed: any other status, or a connection error.
	failed
	// notSent: the generator had no file descriptor or port for the request.
	notSent
)

// sample is the result of one request.
type sample struct {
	// due is the time in the schedule, and started is when the generator acted on it.
	due, started, ended time.Time
	outcome             outcome
}

// latency includes the generator's delay, so a slow generator cannot make the node look better.
func (s sample) latency() time.Duration { return s.ended.Sub(s.due) }

// user sends requests over plain connections, without the two goroutines that http.Client needs for each. A request
// never waits for another: if no connection is idle, it opens one.
type user struct {
	address string
	// request returns the bytes of the nth request.
	request func(n int) []byte

	mu struct {
		sync.Mutex
		idle    []*connection
		next    int
		samples []sample
	}
}

type connection struct {
	net.Conn
	reader *bufio.Reader
}

// phase is a period with a constant mean rate of requests.
type phase struct {
	name string
	// rate is in requests per second, and may be 0.
	rate       float64
	start, end time.Time
}

func (p phase) contains(t time.Time) bool { return !t.Before(p.start) && t.Before(p.end) }

// openLoop sends requests at the times of a Poisson process, whether or not earlier ones have been answered.
// It returns when all of them have ended.
func (u *user) openLoop(phases []phase, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	var requests sync.WaitGroup
	defer requests.Wait()
	for _, p := range phases {
		if p.rate == 0 {
			continue
		}
		gap := func() time.Duration { return time.Duration(random.ExpFloat64() / p.rate * float64(time.Second)) }
		for next := p.start.Add(gap()); next.Before(p.end); next = next.Add(gap()) {
			due := next
			if wait := time.Until(due); wait > 0 {
				<-time.After(wait)
			}
			requests.Go(func() { u.send(due) })
		}
	}
}

// closedLoop keeps a number of requests in progress until end.
func (u *user) closedLoop(concurrency int, end time.Time) {
	var clients sync.WaitGroup
	defer clients.Wait()
	for range concurrency {
		clients.Go(func() {
			for now := time.Now(); now.Before(end); now = time.Now() {
				u.send(now)
			}
		})
	}
}

// send sends one request and records its result. It does not retry.
func (u *user) send(due time.Time) {
	s := sample{due: due, started: time.Now()}
	status, err := u.roundTrip(due.Add(deadline))
	s.ended = time.Now()
	netErr, isNetErr := errors.AsType[net.Error](err)
	switch {
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.EADDRNOTAVAIL), s.started.Sub(due) >= deadline:
		s.outcome = notSent
	case isNetErr && netErr.Timeout():
		s.outcome = timedOut
	case status == http.StatusServiceUnavailable:
		s.outcome = rejected
	case err != nil || status >= http.StatusMultipleChoices:
		s.outcome = failed
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.mu.samples = append(u.mu.samples, s)
}

func (u *user) roundTrip(until time.Time) (status int, err error) {
	c, n := u.take()
	if c == nil {
		dialer := net.Dialer{Deadline: until, KeepAlive: -1}
		conn, err := dialer.Dial("tcp", u.address)
		if err != nil {
			return 0, err
		}
		c = &connection{conn, bufio.NewReaderSize(conn, 1024)}
	}
	status, reusable, err := c.exchange(u.request(n), until)
	if !reusable {
		_ = c.Close() // the result of the request is known
		return status, err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.mu.idle = append(u.mu.idle, c)
	return status, nil
}

// take returns the number of the next request, and the most recently used idle connection or nil.
func (u *user) take() (*connection, int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.mu.next++
	last := len(u.mu.idle) - 1
	if last < 0 {
		return nil, u.mu.next
	}
	c := u.mu.idle[last]
	u.mu.idle = u.mu.idle[:last]
	return c, u.mu.next
}

func (c *connection) exchange(request []byte, until time.Time) (status int, reusable bool, err error) {
	if err := c.SetDeadline(until); err != nil {
		return 0, false, err
	}
	if _, err := c.Write(request); err != nil {
		return 0, false, err
	}
	response, err := http.ReadResponse(c.reader, nil)
	if err != nil {
		return 0, false, err
	}
	_, err = io.Copy(io.Discard, response.Body)
	err = errors.Join(err, response.Body.Close())
	return response.StatusCode, err == nil && !response.Close, err
}

// finish closes the idle connections and returns the samples so far. No request may be in progress.
func (u *user) finish() []sample {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, c := range u.mu.idle {
		_ = c.Close() // nothing is in transit
	}
	samples := u.mu.samples
	u.mu.idle, u.mu.samples = nil, nil
	return samples
}
