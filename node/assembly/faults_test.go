package assembly

import (
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/cluster"
	"dynamo/node/config"
	"dynamo/node/problem"
)

type fakeNetwork struct{ blocked []string }

func (n *fakeNetwork) Block(nodes []string) { n.blocked = nodes }

func TestCutRejectsUnknownMember(t *testing.T) {
	var network fakeNetwork
	log := slog.New(slog.DiscardHandler)
	state, err := cluster.Open(cluster.Options{
		Self: "n1", File: config.Builtin(t.TempDir()), Now: time.Now, Logger: log,
		Load: func() ([]byte, bool, error) { return nil, false, nil },
		Save: func([]byte) error { return nil },
	})
	assert.OK(t, err)
	defer state.Close()
	f := faultInjector{View: state.View, Networks: []any{&network}, Logger: log}
	assert.OK(t, f.Cut([]string{"n2"}))
	err = f.Cut([]string{"n3", "n9"})
	if e, ok := errors.AsType[*problem.Error](err); !ok || e.Code != problem.BadRequest || !strings.Contains(e.Detail, `"n9"`) {
		t.Errorf("Cut: %v, want bad_request that names n9", err)
	}
	if !slices.Equal(network.blocked, []string{"n2"}) {
		t.Errorf("blocked %q after the rejected call, want n2", network.blocked)
	}
}
