package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// besideSteadyUpdates runs call while the client increments the counter every 100 ms. It returns the number of those
// increments, and the longest time that one has taken.
func besideSteadyUpdates(t *testing.T, c *Client, deadline time.Duration, call func()) (count int, longest time.Duration) {
	var mu sync.Mutex
	var calls sync.WaitGroup
	running, stop := context.WithCancel(t.Context())
	calls.Go(func() {
		defer stop()
		call()
	})
	for ; sleep(running, 100*time.Millisecond); count++ {
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), deadline)
			defer cancel()
			started := time.Now()
			if _, err := c.Update(ctx, "ks", "k", addOne); err != nil {
				t.Error(err)
			}
			mu.Lock()
			defer mu.Unlock()
			longest = max(longest, time.Since(started))
		})
	}
	calls.Wait()
	return count, longest
}

func TestOneFunctionHoldsUpOthersBriefly(t *testing.T) {
	const ms, s = time.Millisecond, time.Second
	for _, tc := range []struct {
		name string
		// The last duration repeats.
		runs              []time.Duration
		deadline, longest time.Duration
	}{
		{"slow", []time.Duration{3 * s}, time.Hour, 3100 * ms},
		{"slow, but within the deadlines of the others", []time.Duration{600 * ms}, s, 700 * ms},
		{"stuck once", []time.Duration{150 * ms, time.Minute, 0}, time.Hour, s},
		{"slower from its second run on", []time.Duration{150 * ms, 2 * s}, time.Hour, 2100 * ms},
		{"slower than the deadlines of the others, but not for long", []time.Duration{3 * s, 3 * s, 0}, s, s},
	} {
		t.Run(tc.name, func(t *testing.T) {
			withCounter(t, time.Millisecond, func(t *testing.T, n *counterNode, c *Client) {
				runs := 0
				others, longest := besideSteadyUpdates(t, c, tc.deadline, func() {
					r, err := c.Update(t.Context(), "ks", "k", func(v Value) ([]byte, error) {
						runs++
						return addOneAfter(tc.runs[min(runs, len(tc.runs))-1])(v)
					})
					if err != nil || r.Inexact != "" {
						t.Errorf("got %+v, %v", r, err)
					}
				})
				if n.count != others+1 || longest > tc.longest {
					t.Errorf("counted %d of %d, and the longest took %v", n.count, others+1, longest)
				}
			})
		})
	}
}

func TestFunctionThatAlwaysUpdatesItsKeyOverwrites(t *testing.T) {
	for _, deadline := range []time.Duration{300 * time.Millisecond, time.Second, 25 * time.Second, time.Hour} {
		withCounter(t, time.Millisecond, func(t *testing.T, _ *counterNode, c *Client) {
			started := time.Now()
			_, longest := besideSteadyUpdates(t, c, time.Hour, func() {
				ctx, cancel := context.WithTimeout(t.Context(), deadline)
				defer cancel()
				r, err := c.Update(ctx, "ks", "k", func(v Value) ([]byte, error) {
					if _, err := c.Update(ctx, "ks", "k", addOne); err != nil {
						return nil, err
					}
					return addOne(v)
				})
				if err != nil || r.Inexact != "partial" {
					t.Errorf("within %v: got %+v, %v", deadline, r, err)
				}
			})
			if took := time.Since(started); longest > time.Second || took > 22*time.Second {
				t.Errorf("within %v: took %v, and another call %v", deadline, took, longest)
			}
		})
	}
}

// The first call has no deadline, and its condition takes long. The others cannot wait for it.
func TestUrgentCallsCarryTheChangesOfASlowPut(t *testing.T) {
	for _, status := range []int{0, 412, 504} {
		withCounter(t, time.Millisecond, func(t *testing.T, n *counterNode, c *Client) {
			n.delay = func(r *http.Request) time.Duration {
				if r.Header.Get("If-Match") != "" {
					return 700 * time.Millisecond
				}
				return 100 * time.Millisecond
			}
			n.refuse = func(r *http.Request, _ string) (int, string) {
				if r.Header.Get("If-Match") == "" {
					return 0, ""
				}
				return status, map[int]string{412: "precondition_failed", 504: "timeout"}[status]
			}
			inParallel(10, func(i int) {
				ctx, cancel := context.WithTimeout(t.Context(), []time.Duration{time.Hour, 1150 * time.Millisecond}[min(i, 1)])
				defer cancel()
				r, err := c.Update(ctx, "ks", "k", addOne)
				if isMarked := i > 0 || status != 0; err != nil || (r.Inexact == "partial") != isMarked {
					t.Errorf("status %d: call %d got %+v, %v", status, i, r, err)
				}
			})
			time.Sleep(time.Minute)
			if n.count != 10 {
				t.Errorf("status %d: counted %d", status, n.count)
			}
		})
	}
}

func TestPutWithoutAReadBuildsOnTheClientsLastWrite(t *testing.T) {
	withCounter(t, time.Millisecond, func(t *testing.T, n *counterNode, c *Client) {
		n.refuse = func(r *http.Request, _ string) (int, string) {
			if r.Method == http.MethodGet && n.count > 0 {
				return 503, "quorum_unmet"
			}
			return 0, ""
		}
		took := inParallel(10, func(i int) {
			if r, err := c.Update(t.Context(), "ks", "k", addOne); err != nil || (r.Inexact == "partial") != (i > 0) {
				t.Errorf("call %d: got %+v, %v", i, r, err)
			}
		})
		if n.count != 10 || took > 25*time.Second {
			t.Errorf("counted %d in %v", n.count, took)
		}
	})
}

// wrapped returns a client whose requests to n go through send.
func wrapped(t *testing.T, o Options, send func(*http.Request) (*http.Response, error)) *Client {
	o.Endpoints, o.HTTP = []string{"http://n1"}, &http.Client{Transport: sendFunc(send)}
	c, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

type sendFunc func(*http.Request) (*http.Response, error)

func (f sendFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestPartialReadDoesNotUndoTheClientsLastWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, behind := &counterNode{latency: time.Millisecond}, &counterNode{}
		c := wrapped(t, Options{}, func(r *http.Request) (*http.Response, error) {
			if r.URL.Query().Get("r") != "quorum" {
				return n.RoundTrip(r)
			}
			resp, err := behind.RoundTrip(r)
			resp.Header.Set(HeaderInexact, "partial")
			return resp, err
		})
		inParallel(10, func(i int) {
			if r, err := c.Update(t.Context(), "ks", "k", addOne); err != nil || (r.Inexact == "partial") != (i > 0) {
				t.Errorf("call %d: got %+v, %v", i, r, err)
			}
		})
		if n.count != 10 {
			t.Errorf("counted %d", n.count)
		}
	})
}

func TestWaitingCallsDoNotFailOneAfterTheOther(t *testing.T) {
	for _, failing := range []string{"GET PUT", "PUT"} {
		synctest.Test(t, func(t *testing.T) {
			n, started := &counterNode{latency: time.Millisecond}, time.Now()
			c := wrapped(t, Options{}, func(r *http.Request) (*http.Response, error) {
				if time.Since(started) >= time.Millisecond && strings.Contains(failing, r.Method) {
					return nil, &net.OpError{Op: "dial", Err: io.EOF}
				}
				return n.RoundTrip(r)
			})
			took := inParallel(30, func(int) {
				if _, err := c.Update(t.Context(), "ks", "k", addOne); err == nil || MaybeStored(err) {
					t.Errorf("%s: got %v", failing, err)
				}
			})
			if took > time.Minute {
				t.Errorf("%s: took %v", failing, took)
			}
		})
	}
}

type userKey struct{}

func TestUsersNeverShareAPut(t *testing.T) {
	for _, tc := range []struct{ users, calls int }{{2, 100}, {100, 100}} {
		synctest.Test(t, func(t *testing.T) {
			n := &counterNode{latency: distantLatency}
			var mu sync.Mutex
			// authors has the user whose function has last turned a count into the next.
			authors := map[int]string{}
			c := wrapped(t, Options{}, func(r *http.Request) (*http.Response, error) {
				user := r.Context().Value(userKey{}).(string)
				if from, err := strconv.Atoi(strings.TrimPrefix(r.Header.Get(HeaderContext), "AQ")); err == nil && tc.users == 2 {
					body, _ := r.GetBody()
					var to int
					_, _ = fmt.Fscan(body, &to)
					mu.Lock()
					for count := max(from, 1); count < to; count++ {
						if authors[count] != user {
							t.Errorf("%s has written a change of %s", user, authors[count])
						}
					}
					mu.Unlock()
				}
				r = r.Clone(r.Context())
				r.Header.Set("Authorization", user)
				resp, err := n.RoundTrip(r)
				if err == nil {
					resp.Request = r
				}
				return resp, err
			})
			took := inParallel(tc.calls, func(i int) {
				user := fmt.Sprint("user-", i%tc.users)
				_, err := c.Update(context.WithValue(t.Context(), userKey{}, user), "ks", "k", func(v Value) ([]byte, error) {
					count, _ := strconv.Atoi(string(v.Bytes))
					mu.Lock()
					defer mu.Unlock()
					authors[count] = user
					return addOne(v)
				})
				if err != nil {
					t.Error(err)
				}
			})
			if took > 22*time.Second || (tc.users == 2 && n.count != tc.calls) {
				t.Errorf("%+v: counted %d in %v", tc, n.count, took)
			}
		})
	}
}

func TestLateCallsShareAPutWithTheLastAttributes(t *testing.T) {
	withCounter(t, distantLatency, func(t *testing.T, n *counterNode, c *Client) {
		var stored http.Header
		n.refuse = func(r *http.Request, _ string) (int, string) {
			stored = r.Header
			return 0, ""
		}
		took := inParallel(100, func(i int) {
			o := UpdateOptions{Meta: &Metadata{"by": strconv.Itoa(i)}}
			if i == 98 {
				o.ContentType = "text/count"
			}
			r, err := c.UpdateWithOptions(t.Context(), "ks", "k", func(v Value) ([]byte, error) {
				if string(v.Bytes) == "99" && v.Meta["by"] != "98" {
					t.Errorf("the last function got %+v", v)
				}
				return addOne(v)
			}, o)
			if err != nil || r.Inexact != "" {
				t.Errorf("call %d: got %+v, %v", i, r, err)
			}
		})
		if n.count != 100 || took > 12*time.Second || stored.Get("X-Dynamo-Meta-By") != "99" || stored.Get("Content-Type") != "text/count" {
			t.Errorf("counted %d in %v, with %v", n.count, took, stored)
		}
	})
}

func TestUpdateReportsRetriesAndDroppedConditions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &counterNode{latency: time.Millisecond, refuse: refuseConditions}
		var kinds []NoticeKind
		c := wrapped(t, Options{OnNotice: func(notice Notice) {
			kinds = append(kinds, notice.Kind)
			if notice.Keyspace != "ks" || notice.Key != "k" || !IsPreconditionFailed(notice.Cause) {
				t.Errorf("got %+v", notice)
			}
		}}, n.RoundTrip)
		_, err := c.Update(t.Context(), "ks", "k", addOne)
		want := append(slices.Repeat([]NoticeKind{NoticeRetry}, maxLostTurns), NoticeConditionDropped)
		if err != nil || !slices.Equal(kinds, want) {
			t.Errorf("got %v, %v", kinds, err)
		}
	})
}

func TestQueueEndsWithItsLastCall(t *testing.T) {
	withCounter(t, time.Millisecond, func(t *testing.T, n *counterNode, c *Client) {
		inParallel(10, func(i int) {
			defer func() { _ = recover() }()
			_, err := c.Update(t.Context(), "ks", "k", func(v Value) ([]byte, error) {
				if i == 5 && string(v.Bytes) != "0" {
					panic(errors.ErrUnsupported)
				}
				return addOne(v)
			})
			if err != nil {
				t.Error(err)
			}
		})
		if n.count != 9 || len(c.turns.queues) != 0 {
			t.Errorf("counted %d, and kept %d queues", n.count, len(c.turns.queues))
		}
	})
}
