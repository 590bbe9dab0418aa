package resolvers

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/base/jobs"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
)

// Requests wait for the fetch of an active resolver, so it must soon ask another member if one does not respond.
func TestFetchSkipsUnresponsiveMember(t *testing.T) {
	f := newFixture(t)
	module := selectingModule(0)
	f.others.answers["n2"] = func(ctx context.Context, _ wire.Message) (wire.Message, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	f.others.answers["n3"] = func(context.Context, wire.Message) (wire.Message, error) {
		return &wire.ModuleReply{Found: true, Module: module}, nil
	}
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		got, err := f.Fetch(context.WithoutCancel(t.Context()), sha256.Sum256(module))
		if err != nil || !slices.Equal(got, module) || time.Since(began) > fetchHedgeDelay {
			t.Errorf("%d bytes, %v after %v", len(got), err, time.Since(began))
		}
	})
}

// A slow download goes on while other members are asked, because they may not have the module.
func TestFetchWaitsForSlowMember(t *testing.T) {
	f := newFixture(t)
	module := selectingModule(0)
	f.others.answers["n2"] = func(ctx context.Context, _ wire.Message) (wire.Message, error) {
		if !jobs.Pause(ctx, fetchTimeout/2) {
			return nil, ctx.Err()
		}
		return &wire.ModuleReply{Found: true, Module: module}, nil
	}
	f.others.answers["n3"] = func(context.Context, wire.Message) (wire.Message, error) {
		return &wire.ModuleReply{}, nil
	}
	synctest.Test(t, func(t *testing.T) {
		if got, err := f.Fetch(t.Context(), sha256.Sum256(module)); err != nil || !slices.Equal(got, module) {
			t.Errorf("got %d bytes, %v; want the module", len(got), err)
		}
	})
}

// Requests wait for all three parts of a version, so a round trip for each member and part would exceed their timeout.
func TestFetchFindsOnlyCopyInFewRoundTrips(t *testing.T) {
	const roundTrip = 100 * time.Millisecond
	var members []string
	for i := range 15 {
		members = append(members, fmt.Sprintf("m%02d", i))
	}
	// The search for the first part asks 1, 2, 4 and 8 members.
	parts := []struct {
		content    string
		roundTrips time.Duration
	}{{"manifest", 4}, {"module", 1}, {"configuration", 1}}
	f := newFixtureBeside(t, members...)
	synctest.Test(t, func(t *testing.T) {
		for _, part := range parts {
			for _, id := range members {
				reply := &wire.ModuleReply{}
				if id == members[len(members)-1] {
					reply = &wire.ModuleReply{Found: true, Module: []byte(part.content)}
				}
				f.others.answers[id] = func(ctx context.Context, _ wire.Message) (wire.Message, error) {
					jobs.Pause(ctx, roundTrip)
					return reply, nil
				}
			}
			began := time.Now()
			got, err := f.Fetch(t.Context(), sha256.Sum256([]byte(part.content)))
			if took := time.Since(began); err != nil || string(got) != part.content || took > part.roundTrips*roundTrip {
				t.Errorf("got %q, %v after %v; want %q within %v", got, err, took, part.content, part.roundTrips*roundTrip)
			}
		}
	})
}

// A fetch does not wait for a member that has become suspect.
func TestFetchLeavesSuspectMember(t *testing.T) {
	f := newFixture(t)
	module := selectingModule(0)
	f.others.answers["n2"] = func(ctx context.Context, _ wire.Message) (wire.Message, error) {
		f.others.mu.Lock()
		f.others.down = []string{"n2"}
		f.others.mu.Unlock()
		<-ctx.Done()
		return nil, ctx.Err()
	}
	f.others.answers["n3"] = func(context.Context, wire.Message) (wire.Message, error) {
		return &wire.ModuleReply{Found: true, Module: module}, nil
	}
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		got, err := f.Fetch(t.Context(), sha256.Sum256(module))
		if err != nil || !slices.Equal(got, module) || time.Since(began) > reachabilityInterval {
			t.Errorf("%d bytes, %v after %v", len(got), err, time.Since(began))
		}
	})
}

// During bootstrap, a node may learn of a binding before it can reach the node that has the module.
// It must retry before it becomes ready, or its readers would see siblings.
func TestStartupRetriesFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		module := selectingModule(0)
		sha := sha256.Sum256(module)
		assert.OK(t, f.upload(t, module))
		assert.OK(t, errors.Join(f.settings.Merger.Forget(t.Context(), sha), f.blobs.DeleteModule(sha)))
		asked := 0
		f.others.answers["n2"] = func(context.Context, wire.Message) (wire.Message, error) {
			asked++
			if asked == 1 {
				return nil, &peer.UnreachableError{Node: "n2"}
			}
			return &wire.ModuleReply{Found: true, Module: module}, nil
		}
		f.LoadActive(t.Context(), false)
		if f.settings.Merger.Loaded(sha) {
			t.Fatal("test setup: the first fetch succeeded")
		}
		f.LoadActive(t.Context(), true)
		if !f.settings.Merger.Loaded(sha) {
			t.Errorf("the node boots without the module; n2 was asked %d times", asked)
		}
	})
}

func TestOnlyFailedLoadWarns(t *testing.T) {
	for delay, want := range map[time.Duration]string{0: "level=WARN", 2 * loadTimeout: "level=INFO"} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			module := selectingModule(0)
			sha := sha256.Sum256(module)
			assert.OK(t, f.upload(t, module))
			assert.OK(t, errors.Join(f.settings.Merger.Forget(t.Context(), sha), f.blobs.DeleteModule(sha)))
			f.others.answers["n2"] = func(ctx context.Context, _ wire.Message) (wire.Message, error) {
				jobs.Pause(ctx, delay)
				return &wire.ModuleReply{}, nil
			}
			var log strings.Builder
			f.settings.Logger = slog.New(slog.NewTextHandler(&log, nil))
			f.LoadActive(t.Context(), false)
			if !strings.Contains(log.String(), want) {
				t.Errorf("fetch of %v: got the log %q, want %s", delay, log.String(), want)
			}
		})
	}
}
