package resolvers

import (
	"context"
	"crypto/sha256"
	"errors"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/resolver"
)

const hour = time.Hour

// sweep advances the clock, runs a sweep and returns the number of remaining modules.
func (f *fixture) sweep(t *testing.T, after time.Duration) int {
	t.Helper()
	f.clockOffset += after
	assert.OK(t, f.Sweep(t.Context(), func([32]byte) error { return nil }))
	return len(f.blobs.byID)
}

func (f *fixture) has(module []byte) bool {
	_, ok, _ := f.blobs.Module(sha256.Sum256(module))
	return ok
}

func (f *fixture) candidate(t *testing.T, module []byte) string {
	t.Helper()
	up, err := f.Upload(t.Context(), "notes", schema.Upload{Module: module, Check: schema.CheckOff, Inactive: true})
	assert.OK(t, err)
	return up.SHA256
}

// The active version, the history and the shadow are kept. A candidate is kept for a week after its
// last use.
func TestSweepKeepsModulesInUse(t *testing.T) {
	f := newFixture(t)
	for i := range byte(2) {
		assert.OK(t, f.upload(t, selectingModule(i)))
	}
	f.candidate(t, selectingModule(2))
	shadow := f.candidate(t, selectingModule(3))
	assert.OK(t, f.state.Shadow(t.Context(), "notes", sha256.Sum256(selectingModule(3))))
	if n := f.sweep(t, 0); n != 4 {
		t.Fatalf("got %d modules, want 4", n)
	}
	if n := f.sweep(t, UnusedModuleTTL-hour); n != 4 || !f.has(selectingModule(2)) {
		t.Fatalf("before UnusedModuleTTL: got %d modules, want 4", n)
	}
	if n := f.sweep(t, hour); n != 3 || f.has(selectingModule(2)) {
		t.Fatalf("after UnusedModuleTTL: got %d modules, want 3", n)
	}
	if f.settings.Merger.Loaded(sha256.Sum256(selectingModule(2))) {
		t.Error("the removed module is still loaded")
	}
	// A shadow that ends is a candidate again.
	assert.OK(t, f.state.Shadow(t.Context(), "notes", [32]byte{}))
	f.sweep(t, 100*UnusedModuleTTL)
	for name, want := range map[string]func() error{
		"tried": func() error {
			_, err := f.Try(t.Context(), "notes", shadow, schema.TryRequest{Key: "k", Siblings: []schema.TrySibling{{Value: []byte("a")}, {Value: []byte("b")}, {Value: []byte("c")}, {Value: []byte("d")}}})
			return err
		},
		"uploaded again": func() error { f.candidate(t, selectingModule(3)); return nil },
		"fetched by peers": func() error {
			_, err := f.Handlers().Handle(t.Context(), "", &wire.ModuleGet{SHA256: sha256.Sum256(selectingModule(3))})
			return err
		},
	} {
		f.sweep(t, UnusedModuleTTL-hour)
		assert.OK(t, want())
		f.sweep(t, UnusedModuleTTL-hour)
		if !f.has(selectingModule(3)) {
			t.Fatalf("removed though it was %s", name)
		}
		f.candidate(t, selectingModule(3))
	}
	if n := f.sweep(t, UnusedModuleTTL); n != 2 || f.has(selectingModule(3)) || !f.has(selectingModule(0)) || !f.has(selectingModule(1)) {
		t.Fatalf("got %d modules, want only the 2 in the history", n)
	}
	// A removed module can be uploaded again, and a rollback to a kept one works.
	f.candidate(t, selectingModule(2))
	if _, err := f.Rollback(t.Context(), "notes", 1, ""); err != nil {
		t.Fatal(err)
	}
	assert.OK(t, f.state.TrashKeyspace(t.Context(), "notes"))
	f.sweep(t, 0)
	f.sweep(t, UnusedModuleTTL)
	if !f.has(selectingModule(0)) || !f.has(selectingModule(1)) {
		t.Fatal("a module of a keyspace in the trash was removed")
	}
	assert.OK(t, f.state.PurgeKeyspace(t.Context(), "notes", 0))
	f.sweep(t, 0)
	if n := f.sweep(t, UnusedModuleTTL); n != 0 {
		t.Fatalf("after the purge: got %d modules, want 0", n)
	}
}

// A version's manifest, module and configuration are removed together, unless another version
// shares the module.
func TestSweepKeepsPartsTogether(t *testing.T) {
	f := newFixture(t)
	module, config := selectingModule(1), []byte("A1")
	manifest := resolver.Manifest(module, config)
	for _, b := range [][]byte{module, config, manifest} {
		assert.OK(t, f.blobs.PutModule(sha256.Sum256(b), b))
	}
	assert.OK(t, f.state.Shadow(t.Context(), "notes", sha256.Sum256(manifest)))
	for range 3 {
		if n := f.sweep(t, 10*UnusedModuleTTL); n != 3 {
			t.Fatalf("while in use: got %d parts, want 3", n)
		}
	}
	assert.OK(t, f.state.Shadow(t.Context(), "notes", [32]byte{}))
	if n := f.sweep(t, hour); n != 3 {
		t.Fatalf("an hour after the shadow ended: got %d parts, want 3", n)
	}
	if n := f.sweep(t, UnusedModuleTTL-hour); n != 3 {
		t.Fatalf("before UnusedModuleTTL: got %d parts, want 3", n)
	}
	assert.OK(t, f.upload(t, module))
	if n := f.sweep(t, 2*hour); n != 1 || !f.has(module) {
		t.Fatalf("got %d parts, want only the shared module", n)
	}
}

// A rollback works for recent versions, and reports older ones as missing.
func TestHistoryRetention(t *testing.T) {
	f := newFixture(t)
	for i := range byte(KeptVersions + 2) {
		assert.OK(t, f.upload(t, selectingModule(i)))
	}
	f.sweep(t, 0)
	if n := f.sweep(t, UnusedModuleTTL); n != KeptVersions || f.has(selectingModule(1)) || !f.has(selectingModule(2)) {
		t.Fatalf("got %d modules, want the newest %d", n, KeptVersions)
	}
	if _, err := f.Rollback(t.Context(), "notes", 3, ""); err != nil {
		t.Fatal(err)
	}
	f.others.answers["n2"] = func(context.Context, wire.Message) (wire.Message, error) { return &wire.ModuleReply{}, nil }
	f.others.answers["n3"] = f.others.answers["n2"]
	_, err := f.Rollback(t.Context(), "notes", 1, "")
	e, ok := errors.AsType[*problem.Error](err)
	if !ok || e.Code != problem.NotFound || !strings.Contains(e.Detail, "no member has it") {
		t.Fatalf("unexpected error: %v", err)
	}
}

func TestUnusedGolden(t *testing.T) {
	b, err := unusedModules{"ab": 1700000000000}.append(nil)
	if err != nil || string(b) != "\x01"+`{"ab":1700000000000}` {
		t.Fatalf("unexpected result: %q, %v", b, err)
	}
	if got, err := decodeUnused(b); err != nil || got["ab"] != 1700000000000 {
		t.Fatalf("unexpected result: %v, %v", got, err)
	}
	for _, bad := range []string{"\x02{}", "\x01", "\x01[]", "\x01null"} {
		if _, err := decodeUnused([]byte(bad)); !errors.Is(err, errMalformedUnused) {
			t.Errorf("%q: got %v, want errMalformedUnused", bad, err)
		}
	}
}

func FuzzUnused(f *testing.F) {
	f.Add([]byte("\x01{\"ab\":7}"))
	f.Add([]byte("\x01null"))
	f.Fuzz(func(t *testing.T, b []byte) {
		u, err := decodeUnused(b)
		if err != nil {
			return
		}
		again, err := u.append(nil)
		assert.OK(t, err)
		if back, err := decodeUnused(again); err != nil || len(back) != len(u) {
			t.Fatalf("%v became %v, %v", u, back, err)
		}
	})
}
