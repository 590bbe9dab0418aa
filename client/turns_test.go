package client

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// counterNode has one counter under lww, which is also its ETag and its context.
type counterNode struct {
	latency time.Duration
	// refuse returns the status and the code with which a request fails, or 0. It runs with mu held.
	refuse func(r *http.Request, body string) (int, string)

	mu    sync.Mutex
	count int
}

func (n *counterNode) RoundTrip(r *http.Request) (*http.Response, error) {
	sleep(r.Context(), n.latency)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	var body []byte
	if r.Body != nil {
		body, _ = io.ReadAll(r.Body)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	status, code := 0, ""
	if n.refuse != nil {
		status, code = n.refuse(r, string(body))
	}
	if etag := r.Header.Get("If-Match"); status == 0 && etag != "" && etag != fmt.Sprintf(`"%d"`, n.count) {
		status, code = 412, "precondition_failed"
	}
	w := newNodeRecorder()
	if status != 0 {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"code":%q,"maybe_stored":%t}`, code, code == "timeout")
		return w.Result(), nil
	}
	if r.Method == http.MethodPut {
		n.count, _ = strconv.Atoi(string(body))
	}
	w.Header().Set(headerNeedsCondition, "true")
	w.Header().Set(headerETag, fmt.Sprintf(`"%d"`, n.count))
	w.Header().Set(HeaderContext, fmt.Sprint("AQ", n.count))
	fmt.Fprint(w, n.count)
	return w.Result(), nil
}

func (n *counterNode) add(amount int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.count += amount
}

func withCounter(t *testing.T, latency time.Duration, test func(*testing.T, *counterNode, *Client)) {
	synctest.Test(t, func(t *testing.T) {
		n := &counterNode{latency: latency}
		c, err := New(Options{Endpoints: []string{"http://n1"}, HTTP: &http.Client{Transport: n}})
		if err != nil {
			t.Fatal(err)
		}
		test(t, n, c)
	})
}

func refuseConditions(r *http.Request, _ string) (int, string) {
	if r.Header.Get("If-Match") != "" {
		return 412, "precondition_failed"
	}
	return 0, ""
}

func addOne(v Value) ([]byte, error) {
	count, err := strconv.Atoi(string(v.Bytes))
	return []byte(strconv.Itoa(count + 1)), err
}

// inParallel starts calls in the order of their numbers, and returns the time that they took.
func inParallel(calls int, call func(i int)) time.Duration {
	started := time.Now()
	var group sync.WaitGroup
	for i := range calls {
		group.Go(func() { call(i) })
		time.Sleep(time.Microsecond)
	}
	group.Wait()
	return time.Since(started)
}

func TestLargeBurstSendsFewWrites(t *testing.T) {
	withCounter(t, 300*time.Millisecond, func(t *testing.T, n *counterNode, c *Client) {
		writes := 0
		n.refuse = func(r *http.Request, _ string) (int, string) {
			if r.Method == http.MethodPut {
				writes++
			}
			return 0, ""
		}
		inParallel(600, func(int) {
			if r, err := c.Update(t.Context(), "ks", "k", addOne); err != nil || r.Inexact != "" {
				t.Errorf("got %+v, %v", r, err)
			}
		})
		if n.count != 600 || writes > 300 {
			t.Errorf("counted %d with %d writes", n.count, writes)
		}
	})
}

func TestQueueGivesUpTogether(t *testing.T) {
	withCounter(t, 5*time.Millisecond, func(t *testing.T, n *counterNode, c *Client) {
		n.refuse = refuseConditions
		took := inParallel(60, func(int) {
			if r, err := c.Update(t.Context(), "ks", "k", addOne); err != nil || r.Inexact != "partial" {
				t.Errorf("got %+v, %v", r, err)
			}
		})
		if took > 8*time.Second || n.count != 60 {
			t.Errorf("counted %d in %v", n.count, took)
		}
	})
}

func TestLoserReadsOnePrimaryBeforeItOverwrites(t *testing.T) {
	withCounter(t, time.Millisecond, func(t *testing.T, n *counterNode, c *Client) {
		n.refuse = func(r *http.Request, _ string) (int, string) {
			if r.URL.Query().Get("r") == "quorum" {
				return 503, "quorum_unmet"
			}
			return 0, ""
		}
		rival := sync.OnceFunc(func() { n.add(100) })
		_, err := c.Update(t.Context(), "ks", "k", func(v Value) ([]byte, error) {
			rival()
			return addOne(v)
		})
		if err != nil || n.count != 101 {
			t.Errorf("counted %d: %v", n.count, err)
		}
	})
}

func TestUpdateReadsAgainAfterItsWait(t *testing.T) {
	withCounter(t, time.Millisecond, func(t *testing.T, n *counterNode, c *Client) {
		front := contest{turns: c.turns, key: turnKey{"ks", "k"}}
		front.lost(t.Context(), 0)
		defer front.leave()
		time.AfterFunc(time.Second, func() { n.add(100) })
		time.AfterFunc(3500*time.Millisecond, func() { n.add(100) })
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := c.Update(ctx, "ks", "k", func(v Value) ([]byte, error) {
			time.Sleep(3 * time.Second)
			return addOne(v)
		})
		if err != nil || n.count != 201 {
			t.Errorf("counted %d: %v", n.count, err)
		}
	})
}

func TestNewUpdatesDoNotStarveTheQueue(t *testing.T) {
	withCounter(t, 5*time.Millisecond, func(t *testing.T, n *counterNode, c *Client) {
		inParallel(2, func(i int) {
			for range []int{700, 1}[i] {
				r, err := c.Update(t.Context(), "ks", "k", func(v Value) ([]byte, error) {
					time.Sleep(time.Duration(i) * 6 * time.Millisecond)
					return addOne(v)
				})
				if err != nil || r.Inexact != "" {
					t.Errorf("got %+v, %v", r, err)
				}
			}
		})
		if n.count != 701 {
			t.Errorf("counted %d", n.count)
		}
	})
}

func TestNestedUpdateDoesNotWaitForItsCaller(t *testing.T) {
	withCounter(t, time.Millisecond, func(t *testing.T, n *counterNode, c *Client) {
		started := time.Now()
		_, err := c.Update(t.Context(), "ks", "k", func(v Value) ([]byte, error) {
			if string(v.Bytes) != "4" {
				if _, err := c.Update(t.Context(), "ks", "k", addOne); err != nil {
					return nil, err
				}
			}
			return addOne(v)
		})
		if took := time.Since(started); err != nil || n.count != 5 || took > time.Second {
			t.Errorf("counted %d in %v: %v", n.count, took, err)
		}
	})
}
