package sim

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
)

// These scenarios have faults. A node that starts or reconnects sends many messages at once, in no fixed
// order, so their steps show only the kinds of messages that they are about.

// showOnly ends a step. It writes only the requests of the given kinds, their replies, and the responses to
// the client.
func (p *recorder) showOnly(kinds ...wire.Kind) {
	time.Sleep(stepDuration)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.received = slices.DeleteFunc(p.mu.received, func(m message) bool {
		switch {
		case m.m == nil:
			return false
		case m.request != nil:
			return !slices.Contains(kinds, m.request.Kind())
		}
		return !slices.Contains(kinds, m.m.Kind())
	})
	p.writeMessages(p.mu.received)
	p.mu.received = nil
}

// getOrFail is like get, for a read that may fail.
func (p *recorder) getOrFail(via, key string) {
	a, err := harness(p.t, p.ctx, p.c).TryGet(Call{Via: via, Keyspace: "notes", Key: key})
	var failure *problem.Error
	if errors.As(err, &failure) {
		p.recordResponse("%s", failure.Code)
		return
	}
	p.recordRead(a)
}

func splitAndHeal(p *recorder) {
	h := harness(p.t, p.ctx, p.c)
	alone := coordinator.Options{R: 1, W: 1}
	add := func(via, item string, times int, o coordinator.Options) {
		operation := causal.Value{Bytes: fmt.Appendf(nil, `{"add":{%q:1}}`, item)}
		for range times {
			h.Write(via, coordinator.WriteRequest{Keyspace: "notes", Key: []byte("judy"), Value: operation, Operation: true, Options: o})
		}
	}

	p.step("add 3 teas to judy via n1")
	add("n1", "tea", 3, coordinator.Options{})
	p.omit("as in exact-writes.txt")
	p.step("n3 is cut off. Add 40 teas via n1, and 50 via n3 with w=1")
	p.c.Cut([]string{"n1", "n2"}, []string{"n3"})
	time.Sleep(5 * time.Second)
	add("n1", "tea", 40, coordinator.Options{})
	add("n3", "tea", 50, alone)
	p.omit("each side runs a queue")
	p.step("get judy via n2")
	p.get("n2", "judy", coordinator.Options{})
	p.showOnly(wire.KindRead)
	p.step("get judy via n3, with r=1")
	p.get("n3", "judy", alone)
	p.showOnly(wire.KindRead)
	p.step("the network heals")
	p.c.Heal()
	time.Sleep(20 * time.Second)
	p.showOnly(wire.KindObjectsGet, wire.KindObjectsPut)
	p.step("get judy via n2")
	p.get("n2", "judy", coordinator.Options{})
	p.showOnly(wire.KindRead, wire.KindCheckpoint, wire.KindApply)
	p.step("get judy via n3")
	p.get("n3", "judy", coordinator.Options{})
	p.showOnly(wire.KindRead, wire.KindCheckpoint, wire.KindApply)
}

func crashAndNewDisk(p *recorder) {
	h := harness(p.t, p.ctx, p.c)

	p.step("n3 stops")
	h.Stop("n3")
	time.Sleep(2 * time.Second)
	p.showOnly()
	p.step(`put judy "apples" via n1`)
	p.put("n1", "judy", "apples", "", coordinator.Options{})
	p.showOnly(wire.KindApply)
	p.step("n1 and n2 lose power, and n1 its disk. n1 and n3 start")
	h.PowerCut("n1", "n2")
	p.c.Wipe("n1")
	h.Start("n3", "n1")
	time.Sleep(10 * time.Second)
	p.showOnly()
	p.step("get judy via n3")
	p.getOrFail("n3", "judy")
	p.showOnly(wire.KindRead)
	p.step(`put judy "pears" via n1, without having read`)
	p.put("n1", "judy", "pears", "", coordinator.Options{})
	p.showOnly(wire.KindApply)
	p.step("n2 starts")
	h.Start("n2")
	time.Sleep(20 * time.Second)
	p.showOnly(wire.KindObjectsGet, wire.KindObjectsPut)
	p.step("get judy via n3")
	p.getOrFail("n3", "judy")
	p.showOnly(wire.KindRead)
}
