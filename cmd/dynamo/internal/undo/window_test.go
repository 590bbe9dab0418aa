package undo

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/clustertest"
	"dynamo/internal/assert"
	"dynamo/node/cluster/peer"
	"dynamo/node/schema"
	"dynamo/sim"
)

func TestPaceFollowsTheNode(t *testing.T) {
	const keys, refused = 1000, -1
	for name, c := range map[string]struct {
		// latency returns the time for a request, or refused.
		latency    func(running int64, elapsed time.Duration) time.Duration
		within     time.Duration
		maxRunning int64
		fails      bool
	}{
		"distant": {within: 20 * time.Second, maxRunning: maxWorkers, latency: func(int64, time.Duration) time.Duration {
			return time.Second
		}},
		"busy": {within: 11 * time.Second, maxRunning: 2 * workers, latency: func(running int64, _ time.Duration) time.Duration {
			return time.Duration(running) * 10 * time.Millisecond
		}},
		"takes 16 at once": {within: keys / workers * time.Second, maxRunning: 16, latency: func(running int64, _ time.Duration) time.Duration {
			if running > 16 {
				return refused
			}
			return time.Second
		}},
		"overloaded for two minutes": {within: 3 * time.Minute, maxRunning: maxWorkers, latency: func(_ int64, elapsed time.Duration) time.Duration {
			if elapsed > 5*time.Second && elapsed < 125*time.Second {
				return refused
			}
			return time.Second
		}},
		"always overloaded": {within: overloadTimeout + time.Minute, fails: true, latency: func(int64, time.Duration) time.Duration {
			return refused
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			var running atomic.Int64
			node := clustertest.Interceptor(func(*http.Request) (*http.Response, error) {
				count := running.Add(1)
				defer running.Add(-1)
				w := httptest.NewRecorder()
				w.Header().Set("X-Dynamo-Node", "n1")
				latency := c.latency(count, time.Since(began))
				if latency == refused {
					w.Header().Set("Content-Type", "application/problem+json")
					w.Header().Set("Retry-After", "1")
					w.WriteHeader(http.StatusServiceUnavailable)
					fmt.Fprint(w, `{"status":503,"code":"overloaded","retryable":true}`)
					return w.Result(), nil
				}
				if count > c.maxRunning {
					t.Errorf("%s: %d requests run at once", name, count)
				}
				time.Sleep(latency)
				fmt.Fprint(w, `{"outcome":"changed"}`)
				return w.Result(), nil
			})
			cl, err := client.New(client.Options{Endpoints: []string{"http://n1"}, HTTP: &http.Client{Transport: node}})
			assert.OK(t, err)
			defer cl.Close()

			done := 0
			task := Task{Client: cl, Keyspace: "ks", Report: func(Result) { done++ }}
			err = task.Run(t.Context(), func(yield func(string, error) bool) {
				for i := range keys {
					if !yield(fmt.Sprint(i), nil) {
						return
					}
				}
			})
			isRight := err == nil && done == keys
			if c.fails {
				isRight = err != nil && strings.Contains(err.Error(), "overloaded")
			}
			if took := time.Since(began); !isRight || took > c.within {
				t.Errorf("%s: got %d keys and %v after %v; the limit is %v", name, done, err, took, c.within)
			}
		})
	}
}

// One node must take a whole window of redos, which spend their time on the network.
func TestCorrectionsBetweenDistantNodes(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: corrects 200 keys twice")
	}
	const keys = 200
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.Start(t, 1, sim.Config(3, 16))
		c.Do("PUT", "/v1/keyspaces/ks", `{"conflict":"siblings","ancestors":true}`)
		c.Do("PUT", "/v1/keyspaces/ks/resolver", `{"n":"max"}`)
		setAll := func(values ...string) {
			for i := range keys {
				c.Set("ks", fmt.Sprint(i), values...)
			}
			time.Sleep(time.Second)
		}
		setAll(`{"n":5}`)
		before := time.Now().Add(-time.Millisecond)
		setAll(`{"n":6}`, `{"n":7}`)
		setAll(`{"n":8}`)
		c.Do("PUT", "/v1/keyspaces/ks/resolver", `{"n":"sum"}`)

		for _, step := range []struct{ parameter, value, want string }{
			{"redo_since", "1", `{"n":9}`},
			{"revert_to", FormatTime(before), `{"n":5}`},
		} {
			c.Slow(peer.Faults{MinDelay: 40 * time.Millisecond, MaxDelay: 41 * time.Millisecond}, "n1", "n2")
			began := time.Now()
			want := map[string]string{}
			task := Task{Client: c.Client("n1"), Keyspace: "ks", Query: url.Values{step.parameter: {step.value}}, Report: func(r Result) {
				if r.Outcome == schema.CorrectionChanged {
					want[r.Key] = step.want
				}
			}}
			c.Must(task.Run(t.Context(), ChangedKeys(t.Context(), task.Client, "ks", "", time.Time{}, new(string))))
			if took := time.Since(began); len(want) != keys || took > 9*time.Second {
				t.Errorf("%s has changed %d keys in %v", step.parameter, len(want), took)
			}
			c.ClearSlow()
			c.Expect("ks", want)
		}
	})
}
