package measure

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

// electedStore is a store whose last node leads. It counts how often each of its connections is closed.
type electedStore struct {
	memoryStore
	conns []*nodeConn
}

type nodeConn struct {
	conn
	node, closes int
}

func (c *nodeConn) close() { c.closes++ }

func (s *electedStore) leader(context.Context) (int, error) { return 2, nil }

func (s *electedStore) dial(_ context.Context, client int) (conn, error) {
	c := &nodeConn{node: client % 3}
	s.conns = append(s.conns, c)
	return c, nil
}

func TestCallersShareClients(t *testing.T) {
	for _, test := range []struct {
		shared, conns int
		nodes         []int // of each caller
	}{
		{0, 5, []int{0, 1, 2, 0, 1}},
		{1, 1, []int{2, 2, 2, 2, 2}},
		{2, 2, []int{2, 0, 2, 0, 2}},
	} {
		elected := &electedStore{}
		b := bench{settings: settings{Clients: 5}, data: t.TempDir()}
		s, err := b.openSession(t.Context(), contender{sharedClients: test.shared, open: func() store { return elected }}, nil)
		assert.OK(t, err)
		var nodes []int
		for _, c := range s.clients {
			nodes = append(nodes, c.conn.(*nodeConn).node)
		}
		if len(elected.conns) != test.conns || !slices.Equal(nodes, test.nodes) {
			t.Errorf("%d shared: %d connections, and callers at the nodes %v; want %d and %v", test.shared, len(elected.conns), nodes, test.conns, test.nodes)
		}
		assert.OK(t, s.close())
		if slices.ContainsFunc(elected.conns, func(c *nodeConn) bool { return c.closes != 1 }) {
			t.Errorf("%d shared: a connection was not closed exactly once", test.shared)
		}
	}
}

func TestRowsOfSharedClients(t *testing.T) {
	o, err := parse([]string{"-shared", "etcd=1, etcd=3,dynamo=2"}, io.Discard)
	assert.OK(t, err)
	rows := []contender{{name: "old", store: "dynamo"}, {name: "etcd", store: "etcd"}, {name: "nats", store: "nats"}}
	var got []string
	for _, row := range withShares(rows, o.Shared) {
		title, _ := product(row.name)
		got = append(got, fmt.Sprintf("%s: %d", title, row.sharedClients))
	}
	if want := []string{"old: 2", "etcd/1: 1", "etcd/3: 3", "NATS: 0"}; !slices.Equal(got, want) {
		t.Errorf("rows = %q, want %q", got, want)
	}
	if got, want := o.describe("mixed"), "64 callers and values of 1,024 bytes; shared clients: etcd 1, etcd 3, dynamo 2"; !strings.HasSuffix(got, want) {
		t.Errorf("description = %q, want it to end with %q", got, want)
	}
}

// The comparison measures nodes that encrypt, and its page and chart call them dynamo.
func TestEncryptingStoreHasProductName(t *testing.T) {
	o, err := parse([]string{"-stores", "dynamo-secret,etcd", "-shared", "dynamo-secret=1,etcd=1"}, io.Discard)
	assert.OK(t, err)
	if got, want := describeShares(o.Shared), "dynamo 1, etcd 1"; got != want {
		t.Errorf("shares = %q, want %q", got, want)
	}
}

func TestUsageErrorsOfSharedClients(t *testing.T) {
	for _, list := range []string{"3", "etcd", "etcd=0", "etcd=65", "etcd=x", "riak=1", "etcd=1,", "etcd=1,etcd=1"} {
		if _, err := parse([]string{"-shared", list}, io.Discard); !errors.As(err, new(usageError)) {
			t.Errorf("parse of -shared %s = %v, want a usage error", list, err)
		}
	}
}
