package replay

import (
	"crypto/sha256"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"

	"dynamo/node/model/causal"
)

// Versions from before storage format 7 must show the same bytes as in release 0.7. The digests are from
// running this test on that release. The writes have no TTL, because 0.7 could bring back an overwritten deadline;
// see overwritten.go.
func TestSameBytesAsRelease07(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: takes a second or more")
	}
	for mergesDeletes, want := range map[bool]string{true: "f74bc7d13eab2711", false: "2fb0680d1a10eb7f"} {
		digest := sha256.New()
		for seed := range uint64(40) {
			c := newCluster(t)
			c.resolver = Resolver{Merge: sumWithOrder, MergesDeletes: mergesDeletes}
			playWithDeletes(c, rand.New(rand.NewPCG(seed, 7)), digest)
		}
		if got := fmt.Sprintf("%x", digest.Sum(nil)[:8]); got != want {
			t.Errorf("MergesDeletes %v: got the digest %s, want %s", mergesDeletes, got, want)
		}
	}
}

// sumWithOrder is like sumCounters, but its first counter depends on the inputs of all merges, and on their order.
func sumWithOrder(base causal.Ancestor, a, b causal.Version) (causal.Value, error) {
	v, err := sumCounters(base, a, b)
	if len(v.Bytes) > 0 {
		v.Bytes[0] += a.Digest()[0] - 3*b.Digest()[0]
	}
	return v, err
}

// playWithDeletes sends puts, deletes and their retries to random replicas, and writes all results to out.
func playWithDeletes(c *testCluster, rng *rand.Rand, out io.Writer) {
	type request struct {
		held
		value []byte
	}
	var requests []request
	for range 120 {
		node := rng.IntN(3)
		switch n := rng.IntN(100); {
		case n < 35 || len(requests) == 0:
			h, err := c.tryRead(node)
			s, _ := c.replayer(node).Merge()
			fmt.Fprintln(out, h.value, s.Value.ExpiresMs, err)
			req := request{h, increment(h.value, rng.IntN(4))}
			if rng.IntN(4) == 0 {
				req.value = nil
			}
			requests = append(requests, req)
		case n < 85:
			req := requests[max(len(requests)-1-rng.IntN(4), 0)]
			next, err := c.tryPut(node, req.held, req.value...)
			fmt.Fprintln(out, causal.AppendObject(nil, c.objects[node]), err)
			if err == nil && rng.IntN(8) == 0 { // a delete with the context of that response
				requests = append(requests, request{held: next})
			}
		case n < 88:
			c.checkpoint(node)
		default:
			c.join(node, rng.IntN(3))
		}
	}
}
