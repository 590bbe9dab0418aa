package repair

import (
	"testing"

	"dynamo/node/model/causal"
	"dynamo/node/storage/store"
)

type memoryMeta map[string][]byte

func (m memoryMeta) Meta(name string) ([]byte, bool, error) {
	b, ok := m[name]
	return b, ok, nil
}

func (m memoryMeta) PutMeta(name string, value []byte) error {
	m[name] = value
	return nil
}

func TestLoadRefill(t *testing.T) {
	for name, tt := range map[string]struct {
		meta      memoryMeta
		refilling bool
		unfetched int
	}{
		"intact disk":             {memoryMeta{metaRefill: []byte(`{"version":1,"active":false}`)}, false, 0},
		"progress of release 0.3": {memoryMeta{metaRefill: []byte(`{"version":1,"active":true,"fetched":["n1","n2","n3"]}`)}, false, 0},
		"repair has lost keys":    {memoryMeta{store.MetaIncomplete: {1}, metaRefill: []byte(`{"version":1,"active":false}`)}, true, 2},
	} {
		for start := range 2 { // the second start finds what the first has stored
			r, _ := newCollectingRepairer(t, 1, 0)
			r.opts.Meta = tt.meta
			r.opts.Disk = func() causal.NodeID { return causal.NodeID{7} }
			r.loadRefill()
			if r.Backlog().Refilling() != tt.refilling || len(r.Backlog().Unfilled()) != tt.unfetched || len(tt.meta[store.MetaIncomplete]) > 0 {
				t.Errorf("%s, start %d: refilling %v from %v, metadata %q", name, start, r.Backlog().Refilling(), r.Backlog().Unfilled(), tt.meta)
			}
		}
	}
}
