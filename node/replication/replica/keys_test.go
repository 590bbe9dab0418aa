package replica

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store"
)

// Summaries change no listing, whatever has been written, has expired or was lost in a crash.
func TestListingsFromSummaries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		view, keyspaces := viewWithAllRetentions(t)
		n := newMemoryNode(t, "n1", view)
		rng := rand.New(rand.NewPCG(testenv.FirstSeed(t), 0))
		summarized := map[bool]int{}
		lastingHash := func(ref store.Ref) (causal.Hash, bool) {
			hash, ok := n.LastingHash(ref)
			summarized[ok]++
			return hash, ok
		}
		for step := range 600 {
			ks := keyspaces[rng.IntN(len(keyspaces))]
			target := wire.Target{Keyspace: ks.Name, KeyspaceID: ks.ID(), Key: fmt.Append(nil, rng.IntN(8))}
			switch kind := rng.IntN(60); {
			case step%100 == 50:
				n.restart(step%200 == 50)
			case step%100 == 55:
				n.checkTrees()
			case kind == 0:
				time.Sleep(time.Hour) // the lifetime of values in drawWrite
			case kind == 1:
				assert.OK(t, n.AddLost(Ref(view(), target, "")))
			default:
				n.write(drawWrite(rng, n, ks, target))
			}
			for _, siblings := range []bool{false, true} {
				m := &wire.Keys{Keyspace: ks.Name, KeyspaceID: ks.ID(), Limit: 1 + rng.IntN(10), Siblings: siblings}
				n.opts.LastingHash = nil
				want, wantErr := n.Replica.Keys(t.Context(), m)
				n.opts.LastingHash = lastingHash
				if got, err := n.Replica.Keys(t.Context(), m); !reflect.DeepEqual(got, want) || (err == nil) != (wantErr == nil) {
					t.Fatalf("step %d: got %+v, %v, want %+v, %v", step, got, err, want, wantErr)
				}
			}
		}
		if summarized[true] == 0 || summarized[false] == 0 {
			t.Errorf("keys by whether their summary was enough: %v", summarized)
		}
	})
}
