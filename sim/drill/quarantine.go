package drill

import (
	"bytes"
	"fmt"
	"strings"

	"dynamo/node/merging/conflict"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/resolver/laws"
	"dynamo/sim"
	"dynamo/sim/mirror"
)

// quarantineDrills lists the drills on a quarantined resolver.
func quarantineDrills() []Drill {
	littleFuel := func(o *sim.Options) { o.Config.Limits.ResolverFuel = 100_000 }
	return []Drill{{"watch-follows-release", mirror.Promise, 3, watching(watchFollowsRelease), littleFuel}}
}

// watchFollowsRelease watches a key whose siblings are merged again after a release, although nobody writes it.
func watchFollowsRelease(w *watcher) {
	via := w.IDs[0]
	// A node does not quarantine a resolver that has passed a check, or that can merge its own samples.
	module, _ := w.opts.Builtins("cart")
	module = bytes.ReplaceAll(module, []byte(laws.SectionName), []byte("hidden.samples"))
	w.MustDo(w.Node(via).Resolvers().Upload(w.Ctx, notes, schema.Upload{Module: module, Check: schema.CheckOff}))
	w.Wait(detectionDelay)
	// readSiblings gives a key two values with that many items, and reads it.
	readSiblings := func(q sim.Call, items int) coordinator.Response {
		for sibling := range 2 {
			var list strings.Builder
			for n := range items {
				fmt.Fprintf(&list, `"%d-%d":1,`, sibling, n)
			}
			q.Value = `{"items":{` + list.String() + `"last":1}}`
			w.Put(q)
		}
		return w.Get(q)
	}
	q := sim.Call{Via: via, Keyspace: notes, Options: coordinator.Options{W: coordinator.QuorumAll}}
	for i, isQuarantined := 0, false; !isQuarantined; i++ {
		q.Key = fmt.Sprint("large-", i)
		resp := readSiblings(q, 2000)
		isQuarantined = resp.ResolverError == conflict.CodeQuarantined
		if !isQuarantined && (resp.ResolverError != "fuel" || i == 10) {
			w.Fatalf("merge %d has the error %q, and the resolver is not quarantined", i, resp.ResolverError)
		}
		deletion := q
		deletion.Token = resp.Token
		w.Put(deletion) // or its merge would fail again after the release
	}
	q.Key = w.key
	readSiblings(q, 1)

	w.connect(via)
	w.MustDo(w.Node(w.IDs[1]).Resolvers().Release(w.Ctx, notes))
	w.Wait(detectionDelay)
	if resp := w.Get(q); resp.Value == nil {
		w.Fatalf("the siblings are not merged after the release: %s", resp.ResolverError)
	}
}
