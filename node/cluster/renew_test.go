package cluster

import (
	"errors"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/config"
)

func TestRenewalLosesToConcurrentChanges(t *testing.T) {
	const name = config.DefaultKeyspace
	old, renewed := [32]byte{2}, [32]byte{3}
	bind := func(b Binding) func(*State) error {
		b.Keyspace = name
		return func(s *State) error {
			_, err := s.Install(t.Context(), b, false)
			return err
		}
	}
	renew := func(s *State) error {
		b, _ := s.View().Active(name)
		b.SHA256 = renewed
		return s.Renew(t.Context(), old, b)
	}
	for what, c := range map[string]struct {
		change func(*State) error
		want   Binding
	}{
		"nothing":         {func(*State) error { return nil }, Binding{SHA256: renewed}},
		"another renewal": {renew, Binding{SHA256: renewed}},
		"upload":          {bind(Binding{SHA256: [32]byte{4}}), Binding{SHA256: [32]byte{4}}},
		"the same upload": {bind(Binding{SHA256: renewed, Waived: true}), Binding{SHA256: renewed, Waived: true}},
		"rollback":        {func(s *State) error { return s.Activate(t.Context(), name, 1) }, Binding{SHA256: [32]byte{1}}},
		"removal":         {func(s *State) error { return s.Uninstall(t.Context(), name) }, Binding{}},
	} {
		// The IDs break ties between records.
		for _, ids := range [][2]string{{"n1", "n3"}, {"n3", "n1"}} {
			user, renewer := openIsolatedAs(t, clusterFile(3), ids[0]), openIsolatedAs(t, clusterFile(3), ids[1])
			assert.OK(t, errors.Join(bind(Binding{SHA256: [32]byte{1}})(renewer), bind(Binding{SHA256: old})(renewer)))
			syncBoth(t, user, renewer)
			assert.OK(t, errors.Join(c.change(user), renew(renewer)))
			syncBoth(t, user, renewer)
			for _, s := range []*State{user, renewer} {
				if got, _ := s.View().Active(name); got.SHA256 != c.want.SHA256 || got.Waived != c.want.Waived {
					t.Errorf("%s through %s: got %+v, want %+v", what, ids[0], got, c.want)
				}
			}
			if err := renew(renewer); !errors.Is(err, ErrUnknown) {
				t.Errorf("%s: a renewal of the replaced version returns %v, want ErrUnknown", what, err)
			}
		}
	}
}

func TestRenewalKeepsSource(t *testing.T) {
	s := openIsolated(t, clusterFile(3), &disk{})
	old := [32]byte{1}
	b, err := s.Bind(t.Context(), Binding{Keyspace: config.DefaultKeyspace, SHA256: old})
	assert.OK(t, err)
	assert.OK(t, s.RecordSource(t.Context(), defaultKeyspace(s), Source{SHA256: old, Name: "rules.yaml", Text: "n: sum # sold", FileEpoch: b.Epoch}))
	b.SHA256 = [32]byte{2}
	assert.OK(t, s.Renew(t.Context(), old, b))
	b, _ = s.View().Active(config.DefaultKeyspace)
	if got := s.View().Sources(defaultKeyspace(s))[b.SHA256]; b.Version != 2 || got.Name != "rules.yaml" || got.Text != "n: sum # sold" || !got.FromFile(b) {
		t.Errorf("version %d has the source %+v", b.Version, got)
	}
}
