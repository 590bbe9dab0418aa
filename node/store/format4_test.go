package store

import (
	"errors"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/internal/assert"
	"dynamo/node/causal"
)

func TestFormat4IsAdoptedBeforeItIsWritten(t *testing.T) {
	deferring := causal.Actor{Node: causal.NodeID{9}, Incarnation: 1, Seq: 1<<62 | 1}
	forEachUpdatePath(t, func(t *testing.T, ref Ref, update func(*Store, updateFunc) error) {
		var adopted []int
		refusal := errors.New("refused")
		o := testOptions(vfs.NewMem(), 1)
		o.AdoptFormat = func(format int) error {
			if format == 4 && refusal != nil {
				return refusal
			}
			adopted = append(adopted, format)
			return nil
		}
		s := mustOpen(t, o)
		expiring := withValue(Record{}, "old")
		expiring.Object.Versions[0].ExpiresMs = 1 << 60
		inFormat3 := func(Record) (Record, error) { return expiring, nil }
		assert.OK(t, update(s, inFormat3))

		deferred := withValue(Record{Own: deferring}, "new").Object
		inRecord := func(Record) (Record, error) { return Record{Object: deferred}, nil }
		inLog := func(r Record) (Record, error) {
			r.Evicted = []causal.Version{loggedVersion(causal.Dot{Actor: deferring, Counter: 1})}
			return r, nil
		}
		_, replaceErr := s.ReplaceCorrupt(t.Context(), ref, deferred)
		for i, err := range []error{replaceErr, update(s, inRecord), update(s, inLog)} {
			if !errors.Is(err, refusal) {
				t.Errorf("write %d: %v", i, err)
			}
		}
		wantValue(t, s, ref, "old")

		refusal = nil
		assert.OK(t, errors.Join(update(s, inRecord), update(s, inLog), update(s, inFormat3)))
		if !slices.Equal(adopted, []int{3, 4}) {
			t.Errorf("adopted the formats %v, want 3 and 4", adopted)
		}
	})
}
