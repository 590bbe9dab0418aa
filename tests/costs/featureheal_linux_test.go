package costs

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"

	dynamo "dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// writersPerSide share commit groups, which shortens the split.
const writersPerSide = 20

// write changes the key of a job once.
type write func(context.Context, *dynamo.Client, job, dynamo.CallOptions) error

func applyOne(ctx context.Context, c *dynamo.Client, j job, o dynamo.CallOptions) error {
	_, err := c.Apply(ctx, j.Keyspace, j.Key, []byte(increment), o)
	return err
}

func patchOne(ctx context.Context, c *dynamo.Client, j job, o dynamo.CallOptions) error {
	_, err := c.Patch(ctx, j.Keyspace, j.Key, fmt.Appendf(nil, `{"field%d":"%x"}`, rand.IntN(3), rand.Uint64()), o)
	return err
}

func putOne(ctx context.Context, c *dynamo.Client, j job, o dynamo.CallOptions) error {
	v, err := c.Get(ctx, j.Keyspace, j.Key, dynamo.CallOptions{R: o.R})
	if err != nil {
		return err
	}
	_, text, found := bytes.Cut(v.Bytes, []byte(`"field0":"`))
	if !found {
		return fmt.Errorf("the read has no single document: %+v", v)
	}
	copy(text, fmt.Sprintf("%04x", rand.IntN(1<<16)))
	_, err = c.Put(ctx, j.Keyspace, j.Key, v.Bytes, dynamo.CallOptions{W: o.W, Context: v.Context, ContentType: mediaJSON})
	return err
}

// healOf returns a job that makes j.Keys writes to one key, half of them on each side of a network partition. Only the time
// after its end counts, until a read has the merged value and the nodes have each other's versions.
func healOf(w write) func(*user, job) {
	return func(u *user, j job) {
		j.Keyspace = "rules"
		u.untimed += u.seconds(func() {
			u.request("PUT", j.path()+"?w=all", j.value)
			u.isolateLastNode(true)
			u.writeOnBothSides(j, w)
		})
		u.isolateLastNode(false)
		testcluster.Eventually(u.t, "the heal", func() error {
			v, err := u.goClient.Get(u.t.Context(), j.Keyspace, j.Key, dynamo.CallOptions{R: "all", Strict: true})
			if err == nil && (len(v.Siblings) > 0 || v.Inexact != "" || v.Deferred > 0) {
				return fmt.Errorf("the read has %d siblings, %d deferred ones, and the mark %q", len(v.Siblings), v.Deferred, v.Inexact)
			}
			return err
		})
		u.command("health", "--synced", "--retry-for", "1m", "--endpoint", u.Nodes[1].URL(), "--endpoint", u.Nodes[2].URL())
	}
}

// healNothing is the least of a heal: the nodes connect again, and store as many writes in a batch.
func (u *user) healNothing(j job) {
	healOf(applyOne)(u, job{Key: j.Key, value: j.value})
	u.batchPut(j)
}

// isolateLastNode begins or ends a network partition between n3 and the others.
func (u *user) isolateLastNode(isCut bool) {
	for id, others := range map[string]string{"n1": `"n3"`, "n2": `"n3"`, "n3": `"n1","n2"`} {
		if !isCut {
			others = ""
		}
		_, err := u.Client(id).Do(u.t.Context(), dynamo.Request{Method: "PUT", Path: "/v1/debug/cut", Body: []byte(`{"nodes":[` + others + `]}`)})
		assert.OK(u.t, err)
	}
}

func (u *user) writeOnBothSides(j job, w write) {
	var writers sync.WaitGroup
	for id, o := range map[string]dynamo.CallOptions{"n1": {}, "n3": {R: "one", W: "one"}} {
		c := u.Client(id)
		for range writersPerSide {
			writers.Go(func() {
				for range j.Keys / (2 * writersPerSide) {
					if err := w(u.t.Context(), c, j, o); err != nil {
						u.t.Errorf("write through %s: %v", id, err)
						return
					}
				}
			})
		}
	}
	writers.Wait()
}
