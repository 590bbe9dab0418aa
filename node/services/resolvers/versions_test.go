package resolvers

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/resolver"
	"dynamo/sim/rigged"
)

// blobs is a ModuleStore in memory.
type blobs struct {
	mu   sync.Mutex
	byID map[[32]byte][]byte
	meta map[string][]byte
	// readErr is returned by reads.
	readErr error
}

func (b *blobs) PutModule(sha [32]byte, content []byte) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if sha256.Sum256(content) != sha {
		return errors.New("hash mismatch")
	}
	b.byID[sha] = content
	return nil
}

func (b *blobs) DeleteModule(sha [32]byte) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.byID, sha)
	return nil
}

func (b *blobs) Modules() (all [][32]byte, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for sha := range b.byID {
		all = append(all, sha)
	}
	return all, nil
}

func (b *blobs) Meta(name string) ([]byte, bool, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	v, ok := b.meta[name]
	return v, ok, nil
}

func (b *blobs) PutMeta(name string, value []byte) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.meta[name] = value
	return nil
}

func (b *blobs) Module(sha [32]byte) ([]byte, bool, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.readErr != nil {
		return nil, false, b.readErr
	}
	content, ok := b.byID[sha]
	return content, ok, nil
}

// others fakes the members other than n1 and records their requests.
type others struct {
	mu      sync.Mutex
	answers map[string]func(ctx context.Context, m wire.Message) (wire.Message, error)
	down    []string
	sent    []string
}

func (o *others) Call(ctx context.Context, node string, m wire.Message) (wire.Message, error) {
	o.mu.Lock()
	o.sent = append(o.sent, fmt.Sprintf("%s %s", node, m.Kind()))
	f := o.answers[node]
	o.mu.Unlock()
	if f == nil {
		return &wire.Ack{}, nil
	}
	return f(ctx, m)
}

func (o *others) Reachable(id string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !slices.Contains(o.down, id)
}

type members struct {
	*cluster.State
	*others
}

func (m members) Reachable(id string) bool { return m.others.Reachable(id) }
func (members) Observe(string, error)      {}
func (m members) View() *cluster.View      { return m.State.View() }

type fixture struct {
	*Resolvers
	others *others
	state  *cluster.State
	blobs  *blobs
	// clockOffset is added to the clock of Resolvers.
	clockOffset time.Duration
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	return newFixtureBeside(t, "n2", "n3")
}

// newFixtureBeside is like newFixture, for a cluster with the given other members.
func newFixtureBeside(t *testing.T, otherMembers ...string) *fixture {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	file := config.Builtin(t.TempDir())
	for _, id := range otherMembers {
		n := file.Nodes[0]
		n.ID, n.HTTP, n.Peer, n.Gossip = id, id+":1", id+":2", id+":3"
		file.Nodes = append(file.Nodes, n)
	}
	ks := file.NewKeyspace("notes")
	ks.Conflict = config.PolicySiblings
	file.Keyspaces = append(file.Keyspaces, ks)
	var saved []byte
	state, err := cluster.Open(cluster.Options{
		Self: file.Nodes[0].ID, File: file, Now: time.Now, Rand: testenv.Rand(), Logger: log,
		Load: func() ([]byte, bool, error) { return saved, saved != nil, nil },
		Save: func(b []byte) error { saved = b; return nil },
	})
	assert.OK(t, err)
	f := &fixture{others: &others{answers: map[string]func(context.Context, wire.Message) (wire.Message, error){}}, state: state, blobs: &blobs{byID: map[[32]byte][]byte{}, meta: map[string][]byte{}}}
	limits := resolver.DefaultLimits()
	limits.Timeout = time.Hour // only fuel stops a merge
	rt, err := resolver.New(resolver.Options{Limits: limits, Logger: log})
	assert.OK(t, err)
	merger := conflict.New(conflict.Options{
		Runtime: rt, ViewBytes: 1 << 20, Logger: log, Now: time.Now,
		Fetch: func(ctx context.Context, sha [32]byte) ([]byte, error) { return f.Fetch(ctx, sha) },
	})
	f.Resolvers = New(Settings{
		Self: file.Nodes[0].ID, Catalog: state, Bindings: state, Members: members{state, f.others}, Transport: f.others, Modules: f.blobs,
		Merger: merger, Limits: config.DefaultLimits(), Builtins: func(string) ([]byte, bool) { return nil, false }, Logger: log,
		Now:           func() time.Time { return time.Now().Add(f.clockOffset) },
		CertificateIn: func(cluster.Keyspace, [32]byte) json.RawMessage { return nil },
		Values:        func(cluster.Keyspace) [][]byte { return nil },
		Conflicts:     func(*cluster.View, cluster.Keyspace) []conflict.Conflicted { return nil },
	})
	t.Cleanup(func() {
		if err := errors.Join(merger.Close(context.Background()), rt.Close(context.Background()), state.Close()); err != nil {
			t.Error(err)
		}
	})
	return f
}

// selectingModule returns a module whose every merge takes the sibling of the given index.
func selectingModule(index byte) []byte { return rigged.SelectingSibling(index) }

func (f *fixture) upload(t *testing.T, module []byte) error {
	t.Helper()
	_, err := f.Upload(t.Context(), "notes", schema.Upload{Module: module, Check: schema.CheckOff})
	return err
}

// A check that shutdown interrupts has no result.
func TestCheckOfClosedModuleFails(t *testing.T) {
	f := newFixture(t)
	f.settings.Laws = func(ctx context.Context, _ cluster.Keyspace, m *resolver.Module, _ []byte, _ Samples) schema.ResolverCheck {
		if err := m.Close(ctx); err != nil {
			t.Error(err)
		}
		return schema.ResolverCheck{Outcome: "untested"}
	}
	_, err := f.Upload(t.Context(), "notes", schema.Upload{Module: selectingModule(1), Check: schema.CheckStrict, Inactive: true, Alone: true})
	if e, ok := errors.AsType[*problem.Error](err); !ok || e.Code != problem.NotReady || !e.Retryable {
		t.Errorf("unexpected error: %v", err)
	}
}

// A module is not activated if a member cannot compile it. Members that are down or starting do not
// block activation.
func TestActivationWaitsForEveryMember(t *testing.T) {
	failWith := func(err error) func(context.Context, wire.Message) (wire.Message, error) {
		return func(context.Context, wire.Message) (wire.Message, error) { return nil, err }
	}
	for _, c := range []struct {
		name   string
		answer func(context.Context, wire.Message) (wire.Message, error)
		down   bool
		code   problem.Code
		detail string
	}{
		{"all compiled it", nil, false, "", ""},
		{"cannot compile it", failWith(&problem.Error{Code: "resolver_invalid", Detail: "no such instruction"}), false, problem.ResolverInvalid, "node n3: no such instruction"},
		{"has no process to compile it in", failWith(&problem.Error{Code: "overloaded", Detail: "busy", Retryable: true}), false, problem.NotReady, "node n3"},
		{"times out", failWith(context.DeadlineExceeded), false, problem.NotReady, "node n3: " + StillCompiling},
		{"is compiling", failWith(modulePutError(&problem.Error{Code: problem.NotReady, Detail: StillCompiling})), false, problem.NotReady, StillCompiling},
		{"is starting", failWith(&problem.Error{Code: "not_ready", Retryable: true}), false, "", ""},
		{"cannot be reached", failWith(&peer.UnreachableError{Node: "n3"}), false, "", ""},
		{"is down", failWith(errors.New("must not be asked")), true, "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t)
			f.others.answers["n3"] = c.answer
			if c.down {
				f.others.down = []string{"n3"}
			}
			err := f.upload(t, selectingModule(1))
			e, _ := errors.AsType[*problem.Error](err)
			_, active := f.state.View().Active("notes")
			if c.code == "" {
				if err != nil || !active {
					t.Fatalf("%v, active %v; want nil, true", err, active)
				}
				return
			}
			if e == nil || e.Code != c.code || !strings.Contains(e.Detail, c.detail) || active {
				t.Fatalf("%v, active %v", err, active)
			}
			if ks, _ := f.state.View().Keyspace("notes"); ks.Conflict != config.PolicySiblings {
				t.Fatalf("policy %s, want %s", ks.Conflict, config.PolicySiblings)
			}
		})
	}
}

// A rollback distributes the module as an upload does.
func TestRollbackWaitsForEveryMember(t *testing.T) {
	f := newFixture(t)
	for i := range byte(2) {
		assert.OK(t, f.upload(t, selectingModule(i)))
	}
	f.others.answers["n2"] = func(context.Context, wire.Message) (wire.Message, error) {
		return nil, &problem.Error{Code: "resolver_invalid", Detail: "lost it"}
	}
	if _, err := f.Rollback(t.Context(), "notes", 1, ""); err == nil || !strings.Contains(err.Error(), "lost it") {
		t.Fatalf("unexpected error: %v", err)
	}
	delete(f.others.answers, "n2")
	v, err := f.Rollback(t.Context(), "notes", 1, "")
	if err != nil || v.Version != 3 || !v.Active {
		t.Fatalf("unexpected result: %+v, %v", v, err)
	}
	if _, err := f.Rollback(t.Context(), "notes", 9, ""); err == nil {
		t.Fatal("Rollback to an unknown version succeeded")
	}
}

// TestServeModulePut covers the receiving side of an upload.
func TestServeModulePut(t *testing.T) {
	f := newFixture(t)
	if reply, err := f.Handlers().Handle(t.Context(), "", &wire.ModulePut{Module: selectingModule(0)}); err != nil || reply.Kind() != wire.KindAck {
		t.Fatalf("unexpected result: %v, %v", reply, err)
	}
	if !f.settings.Merger.Loaded(sha256.Sum256(selectingModule(0))) {
		t.Fatal("the module was acknowledged before it was compiled")
	}
	for _, bad := range []*wire.ModulePut{{Module: []byte("junk")}, {Module: selectingModule(0), Config: []byte("no configure export")}} {
		_, err := f.Handlers().Handle(t.Context(), "", bad)
		if e, ok := errors.AsType[*problem.Error](err); !ok || e.Code != problem.ResolverInvalid {
			t.Errorf("unexpected error: %v", err)
		}
	}
}

// A module that cannot be read locally is fetched from another member.
func TestUnreadableModule(t *testing.T) {
	f := newFixture(t)
	module := []byte("a module")
	sha := sha256.Sum256(module)
	f.blobs.readErr = errors.New("corrupt")
	if _, err := f.Fetch(t.Context(), sha); !errors.Is(err, f.blobs.readErr) {
		t.Errorf("with no other copy: %v", err)
	}
	f.others.answers["n3"] = func(context.Context, wire.Message) (wire.Message, error) {
		return &wire.ModuleReply{Found: true, Module: module}, nil
	}
	if got, err := f.Fetch(t.Context(), sha); err != nil || string(got) != "a module" || f.blobs.byID[sha] == nil {
		t.Errorf("unexpected result: %q, %v", got, err)
	}
}

func TestOnlyCheckWarnActivatesARegression(t *testing.T) {
	for check, refused := range map[string]bool{schema.CheckStrict: true, schema.CheckSamples: true, schema.CheckWarn: false} {
		f := newFixture(t)
		f.settings.Laws = func(context.Context, cluster.Keyspace, *resolver.Module, []byte, Samples) schema.ResolverCheck {
			return schema.ResolverCheck{Outcome: schema.OutcomeLawful}
		}
		f.settings.Conflicts = func(*cluster.View, cluster.Keyspace) []conflict.Conflicted {
			return []conflict.Conflicted{{Key: []byte("k"), Versions: []causal.Version{
				{Value: causal.Value{Bytes: []byte("a")}}, {Value: causal.Value{Bytes: []byte("b")}},
			}}}
		}
		assert.OK(t, f.upload(t, selectingModule(0)))
		up, err := f.Upload(t.Context(), "notes", schema.Upload{Module: selectingModule(9), Check: check})
		if (err != nil) != refused || !strings.Contains(fmt.Sprint(err, up.Warnings), "fails on conflicts") {
			t.Errorf("check=%s: error %v, warnings %q", check, err, up.Warnings)
		}
	}
}

func TestUploadStopsWaitingForMemberThatGoesDown(t *testing.T) {
	f := newFixture(t)
	var cause error
	f.others.answers["n3"] = func(ctx context.Context, _ wire.Message) (wire.Message, error) {
		f.others.mu.Lock()
		f.others.down = []string{"n3"}
		f.others.mu.Unlock()
		<-ctx.Done()
		cause = ctx.Err()
		return nil, cause
	}
	assert.OK(t, f.upload(t, selectingModule(1)))
	if !errors.Is(cause, context.Canceled) {
		t.Errorf("the call to n3 ended with %v, want it canceled before its deadline", cause)
	}
}
