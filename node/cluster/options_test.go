package cluster

import (
	"encoding/json"
	"reflect"
	"strconv"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"dynamo/internal/assert"
	"dynamo/node/config"
)

// otherValues has a value for each option that differs from that of the keyspace "default".
func otherValues() map[string]string {
	return map[string]string{
		"n": "5", "r": "1", "w": "3", "conflict": "siblings", "durability": "buffered", "max_value_bytes": "5000", "ttl": "1h",
		"ancestors": "true", "stale_writes": "keep", "strict": "true", "max_bytes": "10737418240",
	}
}

func setOption(s *State, o config.KeyspaceOption, text string) error {
	_, err := s.UpdateKeyspace(backgroundContext(), config.DefaultKeyspace, func(_ *View, k *Keyspace) error {
		options := k.Options()
		err := o.Set(&options, text)
		k.SetOptions(options)
		return err
	})
	return err
}

func defaultKeyspace(s *State) Keyspace {
	k, _ := s.View().Keyspace(config.DefaultKeyspace)
	return k
}

func syncBoth(t interface{ Fatal(...any) }, a, b *State) {
	for _, pair := range [][2]*State{{a, b}, {b, a}} {
		v := pair[0].View()
		if _, _, err := pair[1].Sync(v.Digest, v.encoded); err != nil {
			t.Fatal(err)
		}
	}
}

// Every option survives the way into the record and out to the API.
func TestOptionsRoundTrip(t *testing.T) {
	s := openIsolated(t, clusterFile(5), &disk{})
	var wg sync.WaitGroup
	for _, o := range config.KeyspaceOptions() {
		wg.Go(func() {
			if err := setOption(s, o, otherValues()[o.Name]); err != nil {
				t.Errorf("%v; a new option needs a value in otherValues", err)
			}
		})
	}
	wg.Wait()
	shown := s.View().Describe(defaultKeyspace(s)).Options()
	for name, want := range otherValues() {
		if shown[name] != want {
			t.Errorf("%s is %q, want %q", name, shown[name], want)
		}
	}
}

// Changes of different options all take effect, wherever they are made and however the nodes meet.
func TestConcurrentOptionsConverge(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		f := clusterFile(5)
		states := make([]*State, 3)
		for i := range states {
			states[i] = openIsolatedAs(t, f, f.Nodes[i].ID)
		}
		node := func() *State { return states[rapid.IntRange(0, 2).Draw(r, "node")] }
		want := defaultKeyspace(states[0]).Options()
		options := rapid.Permutation(config.KeyspaceOptions()).Draw(r, "options")
		for _, o := range options[:rapid.IntRange(2, len(options)).Draw(r, "changes")] {
			s, values := node(), []string{otherValues()[o.Name]}
			if o.Name == "max_value_bytes" { // gives this node's record a higher version
				values = []string{"1", "2", strconv.Itoa(rapid.IntRange(3, 9).Draw(r, "bytes"))}
			}
			for _, text := range values {
				if err := setOption(s, o, text); err != nil || o.Set(&want, text) != nil {
					r.Fatal(err)
				}
			}
			if rapid.Bool().Draw(r, "sync") {
				syncBoth(r, node(), node())
			}
		}
		for i := range 5 {
			syncBoth(r, states[i%3], states[(i+1)%3])
		}
		for _, s := range states {
			if got := defaultKeyspace(s).Options(); got != want || s.View().Digest != states[0].View().Digest {
				r.Fatalf("%s has %+v, want %+v and the same digest everywhere", s.opts.Self, got, want)
			}
		}
	})
}

func TestOptionUpdateKeepsResolver(t *testing.T) {
	for _, ids := range [][2]string{{"n1", "n3"}, {"n3", "n1"}} {
		a, b := openIsolatedAs(t, clusterFile(3), ids[0]), openIsolatedAs(t, clusterFile(3), ids[1])
		if _, err := a.Install(t.Context(), Binding{Keyspace: config.DefaultKeyspace, SHA256: [32]byte{7}}, true); err != nil {
			t.Fatal(err)
		}
		if _, err := b.UpdateKeyspace(t.Context(), config.DefaultKeyspace, func(_ *View, k *Keyspace) error {
			k.MaxValueBytes = 5000
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		syncBoth(t, a, b)
		for _, s := range []*State{a, b} {
			if k := defaultKeyspace(s); k.Conflict != config.PolicyResolver || !k.Remembers || k.MaxValueBytes != 5000 {
				t.Errorf("upload through %s: %s has %+v", ids[0], s.opts.Self, k)
			}
		}
	}
}

// A release before 0.4 rewrites the record without its stamps. Its change must not be undone by a node
// that still has the earlier record.
func TestUpdateByOlderRelease(t *testing.T) {
	s := openIsolatedAs(t, clusterFile(3), "n1")
	ttl := config.KeyspaceOptions()[6]
	assert.OK(t, setOption(s, ttl, "1h"))
	key, k := keyspaceKey(config.DefaultKeyspace), defaultKeyspace(s)
	k.TTL, k.stamps = 0, nil
	body, err := json.Marshal(k.body())
	assert.OK(t, err)
	theirs := record{version: s.View().doc.records[key].version + 1, writer: "n2", body: body}
	assert.OK(t, s.join(records{key: theirs}))
	if got := s.View().doc.records[key]; !reflect.DeepEqual(got, theirs) {
		t.Errorf("the record is %s, want %s", got.body, body)
	}
}

func TestConcurrentCreationsKeepTheirOptions(t *testing.T) {
	f := clusterFile(3)
	a, b := openIsolatedAs(t, f, "n1"), openIsolatedAs(t, f, "n2")
	for s, set := range map[*State]func(*Keyspace){
		a: func(k *Keyspace) { k.Conflict, k.W = config.PolicyLWW, 3 },
		b: func(k *Keyspace) { k.MaxValueBytes = 5000 },
	} {
		if _, err := s.UpdateKeyspace(t.Context(), "new", func(_ *View, k *Keyspace) error {
			k.SetOptions(f.NewKeyspace(k.Name))
			set(k)
			return nil
		}); err != nil {
			t.Fatal(err)
		}
	}
	syncBoth(t, a, b)
	if k, _ := a.View().Keyspace("new"); k.Conflict != config.PolicyLWW || k.W != 3 || k.MaxValueBytes != 5000 {
		t.Errorf("got %+v", k)
	}
}
