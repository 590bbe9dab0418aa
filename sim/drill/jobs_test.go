package drill

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/seeded"
	"dynamo/plugins"
	"dynamo/sim/goclient"
	"dynamo/sim/oracle"
)

// withoutAdvice hides from a client that its update needs a condition. It then writes as in release 0.10.
type withoutAdvice struct{ http.RoundTripper }

func (t withoutAdvice) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.RoundTripper.RoundTrip(req)
	if err == nil {
		resp.Header.Del("X-Dynamo-Needs-Condition")
	}
	return resp, err
}

// withoutContext also drops the context of each write, which under lww is a condition by itself.
type withoutContext struct{ withoutAdvice }

func (t withoutContext) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.Clone(req.Context())
	req.Header.Del("X-Dynamo-Context")
	return t.withoutAdvice.RoundTrip(req)
}

// withoutKeys is a client that ignores the idempotency keys of its jobs.
type withoutKeys struct{ oracle.Library }

func (l withoutKeys) RunJob(ctx context.Context, j oracle.Job, change func(oracle.Response) ([]byte, error)) oracle.Response {
	j.IdempotencyKey = ""
	return l.Library.(oracle.JobLibrary).RunJob(ctx, j, change)
}

// The checks of jobs must fail with a client that lacks one of its rules. The scenarios jobs* run the shipped one.
func TestJobsFindWrongClients(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: runs several scenarios")
	}
	for _, tc := range []struct {
		name    string
		connect oracle.ConnectFunc
		// want is a part of a violation.
		want string
	}{
		{"no-context", func(transport http.RoundTripper, hosts []string, faults *rand.Rand) (oracle.Library, error) {
			return goclient.Connect(withoutContext{withoutAdvice{transport}}, hosts, faults)
		}, "is lost"},
		{"no-key", func(transport http.RoundTripper, hosts []string, faults *rand.Rand) (oracle.Library, error) {
			l, err := goclient.Connect(transport, hosts, faults)
			return withoutKeys{l}, err
		}, "counts 2 times"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			seeded.Parallel(t)
			seeded.Test(t, 1, func(t *testing.T) {
				broken := runJobs(t, tc.connect)
				if !slices.ContainsFunc(broken, func(v string) bool { return strings.Contains(v, tc.want) }) {
					t.Errorf("got violations %q, want %q", broken, tc.want)
				}
			})
		})
	}
}

// savingLibrary records whether a client has acknowledged more jobs than it has sent writes.
type savingLibrary struct {
	oracle.Library
	stored    *atomic.Int64
	hasShared *atomic.Bool
}

func (l savingLibrary) RunJob(ctx context.Context, j oracle.Job, change func(oracle.Response) ([]byte, error)) oracle.Response {
	r := l.Library.(oracle.JobLibrary).RunJob(ctx, j, change)
	if r.Status == http.StatusNoContent && !r.Replayed {
		l.stored.Add(1)
	}
	return r
}

func (l savingLibrary) Close() oracle.Traffic {
	traffic := l.Library.Close()
	if int(l.stored.Load()) > traffic.Writes {
		l.hasShared.Store(true)
	}
	return traffic
}

func TestJobsShareWrites(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: runs a scenario")
	}
	seeded.Test(t, 1, func(t *testing.T) {
		var hasShared atomic.Bool
		connect := func(transport http.RoundTripper, hosts []string, faults *rand.Rand) (oracle.Library, error) {
			l, err := goclient.Connect(transport, hosts, faults)
			return savingLibrary{l, new(atomic.Int64), &hasShared}, err
		}
		if broken := runJobs(t, connect); len(broken) > 0 || !hasShared.Load() {
			t.Errorf("got violations %q; calls have shared a write: %t", broken, hasShared.Load())
		}
	})
}

// runJobs runs a scenario of jobs with clients that reach all nodes, and returns its violations.
func runJobs(t *testing.T, connect oracle.ConnectFunc) []string {
	d := scenario{clients: 1, mix: oracle.Mix{Jobs: true}, think: 100 * time.Millisecond, roaming: true}.drill()
	broken, err := d.Run(t.Context(), Options{
		Seed: 1, Logger: slog.New(slog.DiscardHandler), Now: time.Now, Builtins: plugins.Module, ModuleCache: moduleCache(),
		Connect: connect, Changes: 400,
	})
	assert.OK(t, err)
	return broken
}
