package cluster

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
)

// golden is the bootstrap digest of file(3). Different releases that start a cluster together must
// agree.
const golden = "7407ba13c280b3e230054e2aeb80dea04c9dc614bbb7b4c1ea159ad00c3b8d1e"

func TestBootstrapIsDeterministic(t *testing.T) {
	t.Parallel()
	h, f := newHub(), clusterFile(3)
	var disks [3]disk
	for i, id := range []string{"n1", "n2", "n3"} {
		s := h.open(t, id, f, &disks[i], &logs{})
		// Older releases do not create this record, and store it without decoding it.
		d := s.View().doc
		d.records = maps.Clone(d.records)
		delete(d.records, autoAncestorsKey(config.DefaultKeyspace))
		_, digest, err := d.encode()
		if got := hex.EncodeToString(digest[:]); err != nil || got != golden {
			t.Errorf("%s: digest %s, want %s", id, got, golden)
		}
	}
	if !bytes.Equal(disks[0].mu.b, disks[1].mu.b) || !bytes.Equal(disks[0].mu.b, disks[2].mu.b) || len(disks[0].mu.b) == 0 {
		t.Error("disks differ")
	}
	v := openIsolated(t, f, &disks[0]).View()
	if len(v.Members) != 3 || v.Ring.Q() != 16 || v.Version != 3 {
		t.Errorf("%d members, Q %d, version %d; want 3, 16, 3", len(v.Members), v.Ring.Q(), v.Version)
	}
	if k, ok := v.Keyspace(config.DefaultKeyspace); !ok || k.Generation != 1 || k.N != 3 || k.Conflict != config.PolicyLWW {
		t.Errorf("unexpected result: %+v", k)
	}
	if m, ok := v.Member("n2"); !ok || m.Status != Up || m.Peer != "127.0.0.1:7202" || m.Joined != 1 {
		t.Errorf("unexpected result: %+v", m)
	}
}

func TestKeyspaceID(t *testing.T) {
	t.Parallel()
	if got := KeyspaceID("carts", 1); got != 0xe209e63de9b84096 {
		t.Errorf("got %#x, want 0xe209e63de9b84096", got)
	}
	if KeyspaceID("carts", 1) == KeyspaceID("carts", 2) || (Keyspace{Name: "carts", Generation: 2}).ID() != KeyspaceID("carts", 2) {
		t.Error("generations share an id")
	}
}

func TestMetadataSurvivesRestart(t *testing.T) {
	t.Parallel()
	var d disk
	s := openIsolated(t, clusterFile(3), &d)
	if _, err := s.PutKeyspace(t.Context(), keyspace("carts")); err != nil {
		t.Fatal(err)
	}
	bound, err := s.Bind(t.Context(), Binding{Keyspace: "carts", SHA256: [32]byte{7}, Builtin: "union", Size: 9, ABI: "wasi", Lawful: true})
	assert.OK(t, err)
	assert.OK(t, s.RecordBoot(Identity{Node: "n2", Disk: [16]byte{2}, Boot: 3}, 0))
	want := s.View()
	assert.OK(t, s.Close())
	if _, err := s.PutKeyspace(t.Context(), keyspace("late")); !errors.Is(err, ErrClosed) {
		t.Errorf("after Close: got %v, want ErrClosed", err)
	}
	v := openIsolated(t, clusterFile(3), &d).View()
	if v.Digest != want.Digest {
		t.Error("the digest changed after a restart")
	}
	if b, ok := v.Active("carts"); !ok || b != bound || b.Version != 1 || b.Epoch != 1 || b.Time == 0 {
		t.Errorf("%+v, want %+v", b, bound)
	}
	if err := openIsolated(t, clusterFile(3), &d).RecordBoot(Identity{Node: "n2", Disk: [16]byte{2}, Boot: 2}, 0); !errors.Is(err, ErrStaleIdentity) {
		t.Errorf("RecordBoot with an older boot after a restart: got %v, want ErrStaleIdentity", err)
	}
}

func TestForeignDiskIsRefused(t *testing.T) {
	t.Parallel()
	var d disk
	openIsolated(t, clusterFile(3), &d)
	other, wide := clusterFile(3), clusterFile(3)
	other.Name, wide.Partitions = "shop", 32
	open := func(f *config.Cluster, load func() ([]byte, bool, error)) error {
		_, err := Open(Options{Self: "n1", File: f, Load: load, Save: d.save, Now: time.Now, Logger: (&logs{}).logger()})
		return err
	}
	for _, f := range []*config.Cluster{other, wide} {
		if err := open(f, d.load); !errors.Is(err, ErrForeign) || !strings.Contains(err.Error(), `cluster "demo" with 16 partitions`) || !strings.Contains(err.Error(), "empty directory") {
			t.Errorf("%s: %v", f.Name, err)
		}
	}
	damaged := bytes.Clone(d.mu.b)
	damaged[20] ^= 1
	if err := open(clusterFile(3), func() ([]byte, bool, error) { return damaged, true, nil }); !errors.Is(err, ErrFormat) {
		t.Error(err)
	}
	if err := open(clusterFile(3), func() ([]byte, bool, error) { return nil, false, errPartitioned }); !errors.Is(err, errPartitioned) {
		t.Error(err)
	}
	_, err := Open(Options{Self: "n9", File: clusterFile(3), Load: d.load, Save: d.save, Now: time.Now, Logger: (&logs{}).logger()})
	if !errors.Is(err, ErrNotMember) {
		t.Error(err)
	}
}

func TestFileChangedAfterBootstrap(t *testing.T) {
	t.Parallel()
	h, d, l := newHub(), &disk{}, &logs{}
	s := h.open(t, "n1", clusterFile(3), d, l)
	ring := s.View().Ring
	assert.OK(t, s.Close())
	f := clusterFile(4)
	f.Nodes[0].HTTP, f.Nodes[0].Weight, f.Nodes[1].Zone = "127.0.0.1:9999", 5, "z"
	f.Keyspaces = []config.Keyspace{f.NewKeyspace("new")}
	f.Nodes = slices.Delete(f.Nodes, 2, 3)
	s = h.open(t, "n1", f, d, l)
	claim(t, s, 1)
	v := s.View()
	if m, _ := v.Member("n1"); m.HTTP != "127.0.0.1:9999" || m.Weight != 1 {
		t.Errorf("got %+v, want the new address and the old weight", m)
	}
	if r := v.doc.records["member/n1"]; r.version != 2 || r.writer != "n1" {
		t.Errorf("version %d by %q; want 2, %q", r.version, r.writer, "n1")
	}
	if len(v.Members) != 3 || v.Ring.Tokens("n1") != ring.Tokens("n1") {
		t.Error("the file changed the members")
	}
	for _, want := range []string{"n4 is not a member", "member n3 is not in the file", "n1: weight is 1, not 5", "n2: zone is b, not z", "keyspace new was never created"} {
		if l.count(want, "through the API") != 1 {
			t.Errorf("want exactly one log line with %q:\n%s", want, l)
		}
	}
	// The record changed while the node was down. The node restores only its own addresses.
	m, _ := v.Member("n1")
	m.HTTP, m.Zone = "127.0.0.1:1", "q"
	body, _ := json.Marshal(m)
	state, digest, err := document{"demo", 16, records{"member/n1": {version: 9, writer: "n3", body: body}}}.encode()
	assert.OK(t, err)
	if _, _, err := s.Sync(digest, state); err != nil {
		t.Fatal(err)
	}
	if m, _ := s.View().Member("n1"); m.HTTP != "127.0.0.1:9999" || m.Zone != "q" {
		t.Errorf("unexpected result: %+v", m)
	}
}

func TestKeyspaceLifecycle(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), openIsolated(t, clusterFile(3), &disk{})
	v, err := s.PutKeyspace(ctx, keyspace("carts"))
	assert.OK(t, err)
	ring := v.Ring
	k, ok := v.Keyspace("carts")
	if !ok || k.Generation != 1 || len(v.Keyspaces()) != 2 || v.DroppedIDs() != nil {
		t.Fatalf("unexpected result: %+v", k)
	}
	again, err := s.PutKeyspace(ctx, k)
	if err != nil || again.Digest != v.Digest {
		t.Errorf("identical put is not a no-op: %v", err)
	}
	k.W = 3
	if v, err = s.PutKeyspace(ctx, k); err != nil || v.Digest == again.Digest {
		t.Fatal(err)
	}
	bad := k
	bad.N = 2
	bad.W, bad.R = 1, 1
	if _, err := s.PutKeyspace(ctx, bad); !errors.Is(err, ErrImmutable) {
		t.Errorf("N changed: got %v, want ErrImmutable", err)
	}
	for _, bad := range []Keyspace{keyspace("Bad"), {Name: "x", N: 1, R: 2, W: 1, MaxValueBytes: 1}, {Name: "x"}} {
		if _, err := s.PutKeyspace(ctx, bad); !errors.Is(err, ErrInvalid) {
			t.Errorf("%+v: got %v, want ErrInvalid", bad, err)
		}
	}
	if _, err := s.Bind(ctx, Binding{Keyspace: "carts", SHA256: [32]byte{1}}); err != nil {
		t.Fatal(err)
	}
	assert.OK(t, s.DropKeyspace(ctx, "carts"))
	if _, ok := s.View().Keyspace("carts"); ok || !slices.Equal(s.View().DroppedIDs(), []uint64{KeyspaceID("carts", 1)}) {
		t.Error("the keyspace was not dropped")
	}
	if err := s.DropKeyspace(ctx, "carts"); !errors.Is(err, ErrUnknown) {
		t.Error(err)
	}
	if _, err := s.Bind(ctx, Binding{Keyspace: "carts"}); !errors.Is(err, ErrUnknown) {
		t.Error(err)
	}
	if _, err := s.PutKeyspace(ctx, k); !errors.Is(err, ErrUnknown) {
		t.Errorf("an update brought a dropped keyspace back: got %v, want ErrUnknown", err)
	}
	k = keyspace("carts")
	k.N = 2
	if v, err = s.PutKeyspace(ctx, k); err != nil {
		t.Fatal(err)
	}
	if k, _ := v.Keyspace("carts"); k.Generation != 2 || k.N != 2 {
		t.Errorf("unexpected result: %+v", k)
	}
	if _, ok := v.Active("carts"); ok || len(v.Bindings("carts")) != 0 {
		t.Error("the new generation has the resolver of the old one")
	}
	if !slices.Equal(v.DroppedIDs(), []uint64{KeyspaceID("carts", 1)}) {
		t.Error(v.DroppedIDs())
	}
	if v.Ring != ring {
		t.Error("the ring was rebuilt although no member changed")
	}
}

func TestResolverHistory(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), openIsolated(t, clusterFile(3), &disk{})
	if _, err := s.PutKeyspace(ctx, keyspace("carts")); err != nil {
		t.Fatal(err)
	}
	bind := func(sha byte, lawful bool) Binding {
		t.Helper()
		b, err := s.Bind(ctx, Binding{Keyspace: "carts", SHA256: [32]byte{sha}, Lawful: lawful})
		assert.OK(t, err)
		return b
	}
	active := func(sha byte, version int, epoch uint64) {
		t.Helper()
		b, ok := s.View().Active("carts")
		if !ok || b.SHA256[0] != sha || b.Version != version || b.Epoch != epoch {
			t.Errorf("active is %v %x version %d epoch %d, want %x %d %d", ok, b.SHA256[0], b.Version, b.Epoch, sha, version, epoch)
		}
	}
	if first, again := bind(9, true), bind(9, true); first != again {
		t.Errorf("rebinding the active resolver: %+v, %+v", first, again)
	}
	active(9, 1, 1)
	bind(5, true)
	active(5, 2, 2)
	bind(5, false) // the same module with another verdict
	active(5, 3, 3)
	assert.OK(t, s.Activate(ctx, "carts", 1))
	active(9, 4, 4)
	if err := s.Activate(ctx, "carts", 4); err != nil || len(s.View().Bindings("carts")) != 4 {
		t.Errorf("activating the active version: %v", err)
	}
	for _, version := range []int{0, 5, -1} {
		if err := s.Activate(ctx, "carts", version); !errors.Is(err, ErrUnknown) {
			t.Errorf("version %d: got %v, want ErrUnknown", version, err)
		}
	}
	assert.OK(t, s.Unbind(ctx, "carts"))
	if _, ok := s.View().Active("carts"); ok || len(s.View().Bindings("carts")) != 4 {
		t.Error("Unbind must deactivate the resolver and keep the history")
	}
	assert.OK(t, s.Activate(ctx, "carts", 4))
	active(9, 5, 5)
	if err := s.Unbind(ctx, "nope"); !errors.Is(err, ErrUnknown) {
		t.Error(err)
	}
}

// A shadow resolver belongs to one keyspace generation and propagates to all members.
func TestShadow(t *testing.T) {
	t.Parallel()
	s, peer := openIsolated(t, clusterFile(3), &disk{}), openIsolated(t, clusterFile(3), &disk{})
	shadow := func(candidate byte) {
		t.Helper()
		assert.OK(t, s.Shadow(t.Context(), "carts", [32]byte{candidate}))
		if _, _, err := peer.Sync(s.View().Digest, s.View().encoded); err != nil {
			t.Fatal(err)
		}
		for _, v := range []*View{s.View(), peer.View()} {
			if got, ok := v.Shadow("carts"); got[0] != candidate || ok != (candidate != 0) {
				t.Fatalf("%x, %v, want %x", got, ok, candidate)
			}
		}
	}
	if err := s.Shadow(t.Context(), "carts", [32]byte{1}); !errors.Is(err, ErrUnknown) {
		t.Errorf("unknown keyspace: got %v, want ErrUnknown", err)
	}
	if _, err := s.PutKeyspace(t.Context(), keyspace("carts")); err != nil {
		t.Fatal(err)
	}
	before := s.View()
	shadow(0)
	if s.View() != before {
		t.Error("stopping an absent shadow changed the metadata")
	}
	for _, candidate := range []byte{1, 2, 2, 0, 3} {
		shadow(candidate)
	}
	assert.OK(t, s.DropKeyspace(t.Context(), "carts"))
	if _, err := s.PutKeyspace(t.Context(), keyspace("carts")); err != nil {
		t.Fatal(err)
	}
	if _, ok := s.View().Shadow("carts"); ok {
		t.Error("the new generation has the candidate of the old one")
	}
	const golden = `{"keyspace":"carts","generation":1,"sha256":"0300000000000000000000000000000000000000000000000000000000000000"}`
	if got := string(s.View().doc.records["shadow/carts"].body); got != golden {
		t.Errorf("on disk %s, want %s", got, golden)
	}
}

// Quarantine releases are counted per binding and propagate to all members.
func TestRelease(t *testing.T) {
	t.Parallel()
	s, peer := openIsolated(t, clusterFile(3), &disk{}), openIsolated(t, clusterFile(3), &disk{})
	if err := s.Release(t.Context(), "default"); !errors.Is(err, ErrUnknown) {
		t.Errorf("no active binding: got %v, want ErrUnknown", err)
	}
	for sha := range byte(2) {
		if _, err := s.Bind(t.Context(), Binding{Keyspace: "default", SHA256: [32]byte{sha}}); err != nil {
			t.Fatal(err)
		}
		for n := range uint64(3) {
			if _, _, err := peer.Sync(s.View().Digest, s.View().encoded); err != nil {
				t.Fatal(err)
			}
			if got, there := s.View().Releases("default"), peer.View().Releases("default"); got != n || there != n {
				t.Fatalf("%d and %d releases, want %d", got, there, n)
			}
			assert.OK(t, s.Release(t.Context(), "default"))
		}
	}
	const golden = `{"keyspace":"default","generation":1,"epoch":2,"sha256":"0100000000000000000000000000000000000000000000000000000000000000","count":3}`
	if got := string(s.View().doc.records["release/default"].body); got != golden {
		t.Errorf("on disk %s, want %s", got, golden)
	}
}

// Bindings of older releases have neither LacksValidate nor NeedsNoBase.
func TestSameUploadAfterUpgradeIsNoNewVersion(t *testing.T) {
	t.Parallel()
	s := openIsolated(t, clusterFile(3), &disk{})
	for _, isKnown := range []bool{false, true} {
		b, err := s.Bind(t.Context(), Binding{Keyspace: "default", SHA256: [32]byte{1}, LacksValidate: isKnown, NeedsNoBase: isKnown})
		if err != nil || b.Version != 1 {
			t.Errorf("got %+v, %v; want version 1", b, err)
		}
	}
}

// A later law check updates only the binding that it checked. Bindings of older releases have no
// Outcome, so their verdict comes from Lawful.
func TestLaterLawCheckChangesNoVersion(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), openIsolated(t, clusterFile(3), &disk{})
	b, err := s.Bind(ctx, Binding{Keyspace: "default", SHA256: [32]byte{1}, Outcome: "untested"})
	assert.OK(t, err)
	certify := func(b Binding, lawful bool, outcome string) error {
		b.Lawful, b.Outcome = lawful, outcome
		return s.Certify(ctx, b)
	}
	for _, step := range []struct {
		lawful  bool
		outcome string
		want    string
	}{{false, "inconclusive", "inconclusive"}, {true, "lawful", "lawful"}, {false, "inconclusive", "lawful"}} {
		assert.OK(t, certify(b, step.lawful, step.outcome))
		now, _ := s.View().Active("default")
		if len(s.View().Bindings("default")) != 1 || now.Version != b.Version || now.Epoch != b.Epoch || now.Verdict() != step.want || now.Lawful != (step.want == "lawful") {
			t.Errorf("%s: %+v", step.outcome, now)
		}
	}
	if _, err := s.Bind(ctx, Binding{Keyspace: "default", SHA256: [32]byte{2}}); err != nil {
		t.Fatal(err)
	}
	if err := certify(b, true, "lawful"); !errors.Is(err, ErrUnknown) {
		t.Errorf("another version is active: got %v, want ErrUnknown", err)
	}
	var c decodedRecords
	old := Binding{Keyspace: "default", Generation: 1, Epoch: 7, SHA256: [32]byte{3}, Lawful: true}
	c.read(bindingKey(old), []byte(`{"keyspace":"default","generation":1,"epoch":7,"sha256":"03`+strings.Repeat("00", 31)+`","size":0,"abi":"","time_ms":0,"lawful":true}`))
	if len(c.bindings) != 1 || c.bindings[0] != old || old.Verdict() != "lawful" {
		t.Errorf("unexpected result: %+v", c)
	}
}

// Concurrent bindings both stay in the history, with the same version numbers on all nodes.
func TestConcurrentBindings(t *testing.T) {
	t.Parallel()
	a, b := openIsolated(t, clusterFile(3), &disk{}), openIsolated(t, clusterFile(3), &disk{})
	for i, s := range []*State{a, b} {
		if _, err := s.Bind(t.Context(), Binding{Keyspace: "default", SHA256: [32]byte{byte(9 - i)}}); err != nil {
			t.Fatal(err)
		}
	}
	digest, state, err := b.Sync(a.View().Digest, a.View().encoded)
	assert.OK(t, err)
	if d, rest, err := a.Sync(digest, state); err != nil || d != digest || rest != nil {
		t.Fatal(err, rest)
	}
	history := a.View().Bindings("default")
	if len(history) != 2 || history[0].SHA256[0] != 8 || history[1].Version != 2 || history[1].Epoch != 1 {
		t.Errorf("unexpected result: %+v", history)
	}
	if x, ok := a.View().Active("default"); !ok || x.Version == 0 {
		t.Error("nothing is active")
	}
	bound, err := a.Bind(t.Context(), Binding{Keyspace: "default", SHA256: [32]byte{1}})
	if err != nil || bound.Epoch != 2 || bound.Version != 3 {
		t.Errorf("unexpected result: %+v %v", bound, err)
	}
}

// Records of a newer version are kept, passed on and saved.
func TestUnknownRecordsArePreserved(t *testing.T) {
	t.Parallel()
	l, d, h := &logs{}, &disk{}, newHub()
	s := h.open(t, "n1", clusterFile(3), d, l)
	rs := maps.Clone(s.View().doc.records)
	rs["future/thing"] = record{version: 4, writer: "n2", body: []byte("?")}
	rs["keyspace/odd"] = record{version: 4, writer: "n2", body: []byte("?")}
	state, digest, err := document{"demo", 16, rs}.encode()
	assert.OK(t, err)
	if got, rest, err := s.Sync(digest, state); err != nil || got != digest || rest != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(d.mu.b, state) || len(s.View().Keyspaces()) != 1 {
		t.Error("unknown records were not saved unchanged")
	}
	if l.count("cannot be read by this version", "keyspace/odd") != 1 {
		t.Error(l)
	}
}

func TestSyncRejectsInvalidMetadata(t *testing.T) {
	t.Parallel()
	d := &disk{}
	s := openIsolated(t, clusterFile(3), d)
	before, saves := s.View(), d.mu.saves
	invalid := make(records)
	for key, r := range before.doc.records {
		if m := (Member{}); json.Unmarshal(r.body, &m) == nil && strings.HasPrefix(key, "member/") {
			m.Weight = -1
			r.body, _ = json.Marshal(m)
			r.version = 7
		}
		invalid[key] = r
	}
	for name, c := range map[string]struct {
		d    document
		want error
	}{
		"another cluster": {document{"shop", 16, before.doc.records}, ErrForeign},
		"another Q":       {document{"demo", 32, before.doc.records}, ErrForeign},
		"invalid ring":    {document{"demo", 16, invalid}, nil},
	} {
		state, digest, err := c.d.encode()
		assert.OK(t, err)
		if _, _, err := s.Sync(digest, state); err == nil || (c.want != nil && !errors.Is(err, c.want)) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, _, err := s.Sync([32]byte{1}, []byte("garbage")); !errors.Is(err, ErrFormat) {
		t.Error(err)
	}
	if s.View() != before || d.mu.saves != saves {
		t.Error("rejected metadata was applied")
	}
	if digest, state, err := s.Sync([32]byte{1}, nil); err != nil || digest != before.Digest || !bytes.Equal(state, before.encoded) {
		t.Error("Sync with a different digest did not return the metadata:", err)
	}
}

// A change is neither visible nor sent to peers until it is durable.
func TestChangeIsDurableBeforePublished(t *testing.T) {
	t.Parallel()
	h, d := newHub(), &disk{}
	o := h.options("n1", clusterFile(3), d, &logs{})
	g := o.Gossip.(*fakeGossip)
	changes := 0
	o.OnChange = func(v *View) {
		changes++
		if b, _, _ := d.load(); !bytes.Equal(b, v.encoded) {
			t.Error("OnChange ran before the change was saved")
		}
	}
	s, err := Open(o)
	assert.OK(t, err)
	t.Cleanup(func() { _ = s.Close() })
	before, announced := s.View(), len(g.set)
	d.failWith(errPartitioned)
	if _, err := s.PutKeyspace(context.Background(), keyspace("carts")); !errors.Is(err, errPartitioned) {
		t.Error(err)
	}
	if s.View() != before || len(g.set) != announced || changes != 0 {
		t.Error("a change that was not saved is visible")
	}
	d.failWith(nil)
	v, err := s.PutKeyspace(t.Context(), keyspace("carts"))
	if err != nil || len(g.set) != announced+1 || g.set[announced] != v.Digest || changes != 1 {
		t.Error(err, changes)
	}
}

func TestRecordBoot(t *testing.T) {
	t.Parallel()
	s := openIsolated(t, clusterFile(3), &disk{})
	uuid, other := [16]byte{1}, [16]byte{2}
	a, b := [16]byte{0xa}, [16]byte{0xb}
	for _, c := range []struct {
		what string
		h    Identity
		want error
	}{
		{"no boot", Identity{Node: "n2", Disk: uuid}, ErrInvalid},
		{"first", Identity{Node: "n2", Disk: uuid, Boot: 5, Nonce: a}, nil},
		{"same process", Identity{Node: "n2", Disk: uuid, Boot: 5, Nonce: a}, nil},
		{"lower boot", Identity{Node: "n2", Disk: uuid, Boot: 4, Nonce: a}, ErrStaleIdentity},
		{"equal boot, other process", Identity{Node: "n2", Disk: uuid, Boot: 5, Nonce: b}, ErrStaleIdentity},
		{"higher boot", Identity{Node: "n2", Disk: uuid, Boot: 6, Nonce: b}, nil},
		{"the process before", Identity{Node: "n2", Disk: uuid, Boot: 5, Nonce: a}, ErrStaleIdentity},
		{"new disk", Identity{Node: "n2", Disk: other, Boot: 1, Nonce: a}, nil},
	} {
		if err := s.RecordBoot(c.h, 0); !errors.Is(err, c.want) || (err == nil) != (c.want == nil) {
			t.Errorf("%s: %v, want %v", c.what, err, c.want)
		}
	}
	// A boot that another node has seen counts here too.
	peer := openIsolated(t, clusterFile(3), new(disk))
	assert.OK(t, peer.RecordBoot(Identity{Node: "n3", Disk: [16]byte{3}, Boot: 8}, 0))
	if _, _, err := s.Sync(peer.View().Digest, peer.View().encoded); err != nil {
		t.Fatal(err)
	}
	if err := s.RecordBoot(Identity{Node: "n3", Disk: [16]byte{3}, Boot: 7}, 0); !errors.Is(err, ErrStaleIdentity) {
		t.Error(err)
	}
}

func TestBootstrapMismatch(t *testing.T) {
	t.Parallel()
	l, h, f := &logs{}, newHub(), clusterFile(3)
	f.Nodes[1].Weight = 2
	a, b := h.open(t, "n1", clusterFile(3), &disk{}, l), openIsolated(t, f, &disk{})
	if _, _, err := a.Sync(b.View().Digest, b.View().encoded); err != nil {
		t.Fatal(err)
	}
	if l.count("cluster files that differ", "member/n2") != 1 {
		t.Error(l)
	}
}
