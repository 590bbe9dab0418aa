package resolvers

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/model/ring"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/node/storage/store"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// emptyDisk has no values, and discards certificates.
type emptyDisk struct{ scanCountingDisk }

func (*emptyDisk) Scan(ring.Partition, uint64, []byte, []byte, func([]byte, store.Record) bool) error {
	return nil
}
func (*emptyDisk) Meta(string) ([]byte, bool, error) { return nil, false, nil }
func (*emptyDisk) PutMeta(string, []byte) error      { return nil }

// A check that gets no memory must neither accept nor refuse a resolver.
func TestCheckWithoutMemoryHasNoVerdict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const share = 1 << 20
		f, module := newFixture(t), selectingModule(0)
		rt, err := resolver.New(resolver.Options{Limits: resolver.DefaultLimits(), Logger: f.settings.Logger, CheckBytes: share})
		assert.OK(t, err)
		defer func() { assert.OK(t, rt.Close(t.Context())) }()
		m, err := rt.Load(t.Context(), module, nil)
		assert.OK(t, err)
		l := NewLaws(LawSettings{
			Disk: &emptyDisk{}, View: f.state.View, Now: time.Now, Logger: f.settings.Logger,
			Ready: func() bool { return true }, Draw: func(uint64) uint64 { return 0 },
		})
		f.settings.Laws = l.Check
		ks, _ := f.state.View().Keyspace("notes")
		samples := [][]byte{bytes.Repeat([]byte("a"), 1000), bytes.Repeat([]byte("b"), 1000)}
		upload := func() *problem.Error {
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			_, err := f.checkUpload(ctx, ks, m.SHA256(), m, schema.Upload{Module: module, Samples: samples, Check: schema.CheckStrict})
			e, ok := errors.AsType[*problem.Error](err)
			if !ok || ctx.Err() != nil {
				t.Fatalf("got %v and %v, want a refusal before the deadline", err, ctx.Err())
			}
			return e
		}

		release, err := m.ReserveForCheck(t.Context(), "other", share, resolver.FullCheck)
		assert.OK(t, err)
		if e := upload(); e.Code != problem.NotReady || !strings.Contains(e.Detail, StillCompiling) {
			t.Errorf("got %v, want an error after which clients repeat the upload", e)
		}
		stored := storedValues{values: []keyValues{{key: []byte("k"), values: []causal.Value{{Bytes: []byte("c")}}}}}
		_, odd, lackedMemory := l.withoutOddKeys(t.Context(), conflict.Policy{Keyspace: ks.Name}, m, samples, stored, laws.Options{})
		if !lackedMemory {
			t.Errorf("the search for odd keys has found %q without memory", odd)
		}
		release()
		if e := upload(); e.Code != problem.ResolverUnlawful {
			t.Errorf("with memory: got %v", e)
		}
	})
}
