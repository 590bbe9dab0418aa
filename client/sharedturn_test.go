package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"sync"
	"testing"
	"time"
)

// With this latency, calls 0 to 2 of a burst write alone. Call 3 opens a shared turn at 2.1 s, which ends at 2.4 s.
const distantLatency = 300 * time.Millisecond

func TestSharedTurnGivesEachCallItsOwnResult(t *testing.T) {
	withCounter(t, distantLatency, func(t *testing.T, n *counterNode, c *Client) {
		took := inParallel(60, func(i int) {
			r, err := c.UpdateWithOptions(t.Context(), "ks", "k", addOne, UpdateOptions{ReturnValue: true})
			if err != nil || r.Inexact != "" || string(r.Value.Bytes) != strconv.Itoa(i+1) {
				t.Fatalf("call %d: got %+v, %v", i, r, err)
			}
			for _, isCurrent := range []bool{r.ETag == `"60"`, r.Value.ETag == `"60"`, r.Context == "AQ60", r.Value.Context == "AQ60"} {
				if isCurrent != (i == 59) {
					t.Errorf("call %d: got %+v", i, r)
				}
			}
		})
		if took > 3*time.Second || n.count != 60 {
			t.Errorf("counted %d in %v", n.count, took)
		}
	})
}

func TestSharedTurnWithOneOddCall(t *testing.T) {
	for _, tc := range []struct {
		name      string
		count     int
		isFailure bool
	}{
		{"fails", 9, true},
		{"fails on a value that is never stored", 110, false},
		{"is slow", 10, false},
		{"updates the key", 11, false},
		{"is refused", 9, true},
		{"has other options", 10, false},
	} {
		withCounter(t, distantLatency, func(t *testing.T, n *counterNode, c *Client) {
			n.refuse = func(r *http.Request, body string) (int, string) {
				if len(body) > 3 {
					return 413, "too_large"
				}
				return 0, ""
			}
			runs := 0
			odd := func(v Value) ([]byte, error) {
				runs++
				switch {
				case runs > 1 && tc.name == "is refused":
					return []byte("1000"), nil
				case runs != 2:
				case tc.name == "fails":
					clear(v.Bytes)
					return nil, io.EOF
				case tc.name == "fails on a value that is never stored":
					n.add(100)
					return nil, io.EOF
				case tc.name == "is slow":
					time.Sleep(5 * time.Second)
				case tc.name == "updates the key":
					if _, err := c.Update(t.Context(), "ks", "k", addOne); err != nil {
						return nil, err
					}
				}
				return addOne(v)
			}
			inParallel(10, func(i int) {
				change := addOne
				if i == 5 {
					change = odd
				}
				o := UpdateOptions{ReturnValue: i == 5 && tc.name == "has other options"}
				r, err := c.UpdateWithOptions(t.Context(), "ks", "k", change, o)
				if (err != nil) != (i == 5 && tc.isFailure) || r.Inexact != "" || (r.Value != nil) != o.ReturnValue {
					t.Errorf("%s: call %d got %+v, %v", tc.name, i, r, err)
				}
			})
			if n.count != tc.count {
				t.Errorf("%s: counted %d", tc.name, n.count)
			}
		})
	}
}

func TestSharedTurnOutlivesItsFirstCall(t *testing.T) {
	for _, isSent := range []bool{false, true} {
		withCounter(t, distantLatency, func(t *testing.T, n *counterNode, c *Client) {
			abortAfter, want := 2150*time.Millisecond, 9
			if isSent {
				abortAfter, want = 2300*time.Millisecond, 10
			}
			pause := sync.OnceFunc(func() { time.Sleep(100 * time.Millisecond) })
			inParallel(10, func(i int) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				if i == 3 {
					time.AfterFunc(abortAfter, cancel)
				}
				_, err := c.Update(ctx, "ks", "k", func(v Value) ([]byte, error) {
					if string(v.Bytes) == "5" {
						pause()
					}
					return addOne(v)
				})
				if (err != nil) != (i == 3) || MaybeStored(err) != (i == 3 && isSent) {
					t.Errorf("sent %t: call %d got %v", isSent, i, err)
				}
				if undecided, ok := errors.AsType[*UndecidedError](err); ok {
					if _, err := undecided.Retry(t.Context()); err != nil {
						t.Error(err)
					}
				}
			})
			if n.count != want {
				t.Errorf("sent %t: counted %d", isSent, n.count)
			}
		})
	}
}

func TestSharedTurnStaysUndecided(t *testing.T) {
	withCounter(t, distantLatency, func(t *testing.T, n *counterNode, c *Client) {
		n.refuse = func(_ *http.Request, body string) (int, string) {
			if body == "10" {
				return 504, "timeout"
			}
			return 0, ""
		}
		errs := make([]error, 10)
		inParallel(10, func(i int) { _, errs[i] = c.Update(t.Context(), "ks", "k", addOne) })
		n.refuse = nil
		for i := 3; i < 10; i++ {
			undecided, ok := errors.AsType[*UndecidedError](errs[i])
			if !ok {
				t.Fatalf("call %d: got %v", i, errs[i])
			}
			if r, err := undecided.Retry(t.Context()); err != nil || (r.ETag == `"10"`) != (i == 9) || n.count != 10 {
				t.Errorf("call %d: counted %d, and got %+v, %v", i, n.count, r, err)
			}
		}
	})
}

func TestSharedTurnMeetsTheEarliestDeadline(t *testing.T) {
	withCounter(t, distantLatency, func(t *testing.T, n *counterNode, c *Client) {
		n.refuse = func(r *http.Request, body string) (int, string) {
			if body == "10" && r.Header.Get("If-Match") != "" {
				return 504, "timeout"
			}
			return 0, ""
		}
		inParallel(10, func(i int) {
			limit := time.Hour
			if i == 5 {
				limit = 6 * time.Second
			}
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			if r, err := c.Update(ctx, "ks", "k", addOne); err != nil || (r.Inexact == "partial") != (i >= 3) {
				t.Errorf("call %d: got %+v, %v", i, r, err)
			}
		})
		if n.count != 10 {
			t.Errorf("counted %d", n.count)
		}
	})
}

func TestSharedTurnThatNeverWinsKeepsAllItsChanges(t *testing.T) {
	withCounter(t, distantLatency, func(t *testing.T, n *counterNode, c *Client) {
		n.refuse = refuseConditions
		inParallel(10, func(i int) {
			if r, err := c.Update(t.Context(), "ks", "k", addOne); err != nil || r.Inexact != "partial" {
				t.Errorf("call %d: got %+v, %v", i, r, err)
			}
		})
		if n.count != 10 {
			t.Errorf("counted %d", n.count)
		}
	})
}
