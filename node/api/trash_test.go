package api

import (
	"context"
	"strings"
	"testing"

	"dynamo/node/schema"
)

func (f *fakeAdmin) Trash() schema.Trash {
	return schema.Trash{Keyspaces: []schema.TrashedKeyspace{{Name: "ks"}, {Name: "other"}}}
}

func (f *fakeAdmin) PurgeKeyspace(_ context.Context, name string, generation uint64) error {
	f.recordCall("purge %s %d", name, generation)
	return nil
}

func (f *fakeAdmin) UndeleteKeyspace(_ context.Context, name string, generation uint64, acceptLoss bool) (schema.KeyspaceInfo, error) {
	f.recordCall("undelete %s %d %t", name, generation, acceptLoss)
	return schema.KeyspaceInfo{Name: name}, nil
}

func TestTrashRoutes(t *testing.T) {
	h := start(t)
	for _, c := range []struct {
		request string
		status  int
		called  string
	}{
		{"DELETE ks?purge=yes", 400, ""},
		{"DELETE ks?generation=1", 400, ""},
		{"DELETE ks?purge=true&generation=0", 400, ""},
		{"POST old/undelete?generation=x", 400, ""},
		{"DELETE ks?purge=true", 204, "purge ks 0"},
		{"DELETE old?purge=true&generation=2", 204, "purge old 2"},
		{"POST old/undelete", 200, "undelete old 0 false"},
		{"POST old/undelete?generation=3&accept_data_loss=true", 200, "undelete old 3 true"},
	} {
		method, target, _ := strings.Cut(c.request, " ")
		h.do(t, method, "/v1/keyspaces/"+target, "").want(t, c.status)
		if got := h.admin.last(); got != c.called {
			t.Errorf("%s called %q, want %q", c.request, got, c.called)
		}
	}
}
