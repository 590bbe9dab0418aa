package upgrade_test

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"dynamo/internal/testenv"
)

// action is what a client does in a step. Each client holds a value and its context, from a read or from its last PUT.
type action string

const (
	doRead      action = "read"
	doEdit      action = "edit"       // read, and then save
	doSave      action = "save"       // PUT a change of the value that the client holds
	doSaveAgain action = "save again" // the same, but with the context of the client's last read
	doReplace   action = "replace"    // read, and then PUT with X-Dynamo-Replace
	doOverwrite action = "overwrite"  // PUT without a context
	doCreate    action = "create"     // PUT with If-None-Match: *
	doAdd       action = "add"
	doPatch     action = "patch"
	doDelete    action = "delete" // with the context of the client's last read
	doDeleteAll action = "delete all"
	doRetry     action = "retry" // repeat the last write that has failed, or else the client's last one
	doRenew     action = "renew" // the same, but with the TTL and the metadata of this step
)

// phase is the state of a cluster of three nodes.
type phase int

const (
	healthy  phase = iota
	cutOff         // n3 is cut off
	down           // n3 has been killed, and has the only copy of its last writes
	returned       // n3 is back, and all replicas were equal
)

// instantTTL has passed before the next request, so that no result depends on the speed of the machine.
const instantTTL = "1ms"

// theme selects the steps of a sequence. A narrow one shows a difference without others that would end the comparison.
type theme struct {
	name    string
	actions []action
	// ttls, if set, are the TTLs to choose from. Writes then also have metadata.
	ttls []string
	// notes makes PUTs change the field note as well as the count.
	notes bool
}

func themes() []theme {
	long := []string{"", "", "", "0", "100h", "500h"}
	all := []action{doRead, doEdit, doSave, doSave, doSaveAgain, doReplace, doOverwrite, doCreate, doAdd, doAdd, doPatch, doDelete, doDeleteAll, doRetry, doRetry}
	return []theme{
		{name: "forms", actions: []action{doRead, doEdit, doSave, doSave, doSave, doSaveAgain}, notes: true},
		{name: "retries", actions: []action{doEdit, doSave, doAdd, doReplace, doCreate, doRetry, doRetry, doRetry}},
		{name: "deletes", actions: []action{
			doRead, doEdit, doEdit, doSave, doAdd, doCreate, doOverwrite, doReplace, doDelete, doDelete, doDeleteAll,
		}},
		{name: "operations", actions: []action{doEdit, doSave, doAdd, doAdd, doPatch, doPatch, doRetry}, notes: true},
		{name: "attributes", actions: []action{doRead, doEdit, doSave, doSave, doAdd, doReplace, doDelete, doRetry, doRenew}, ttls: long},
		{name: "deadlines", actions: []action{doRead, doEdit, doEdit, doSave, doAdd, doCreate, doRetry}, ttls: append(long, instantTTL)},
		{name: "all", actions: all, ttls: append(slices.Repeat(long, 2), instantTTL), notes: true},
	}
}

type step struct {
	phase  phase
	action action
	client int
	node   string
	// alone lets n3 accept the write in a split. Otherwise it stores the write, and answers 503.
	alone bool
	// amount is added to the count. Step n has 10^n, so that a count shows the steps that it includes.
	amount          int
	note, ttl, meta string
	// keep asks to keep the deadline and the metadata, and keyed to send an idempotency key.
	keep, keyed bool
}

// sequence is the steps of three clients on one key.
type sequence struct {
	policy
	key   string
	steps []step
}

// policy is a keyspace with either a resolver in testdata, or the conflict policy of its name.
type policy struct{ keyspace, file string }

func (p policy) hasResolver() bool { return p.file != "" }

func newSequence(in policy, t theme, hasFaults bool, seed uint64) *sequence {
	s := &sequence{policy: in, key: fmt.Sprint(t.name, "-", seed)}
	phases := slices.Repeat([]phase{healthy}, 9)
	if hasFaults {
		s.key += "-faults"
		phases = []phase{healthy, healthy, cutOff, cutOff, cutOff, cutOff, down, returned, returned, returned, returned}
	}
	r := rand.New(testenv.Rand(s.keyspace, s.key))
	amount := 1
	for i, p := range phases {
		st := step{
			phase: p, action: pick(r, t.actions...), client: r.IntN(3), node: pick(r, "n1", "n2", "n3"), alone: r.IntN(2) == 0,
			amount: amount, keyed: r.IntN(2) == 0,
		}
		amount *= 10
		switch {
		case i == 0:
			st.action = doCreate
		case p == cutOff:
			st.node = pick(r, "n1", "n2", "n3", "n3")
		case p == down:
			st.node = pick(r, "n1", "n2")
		case p == returned && phases[i-1] == down:
			st.action = doRead // shows what the heal has done
		}
		if !in.hasResolver() && (st.action == doAdd || st.action == doPatch) {
			st.action = doOverwrite
		}
		if st.action == doPatch || (t.notes && r.IntN(2) == 0) {
			st.note = pick(r, "a", "b", "c", "d")
		}
		if t.ttls != nil {
			st.ttl, st.meta = pick(r, t.ttls...), pick(r, "", "", fmt.Sprint("step-", i))
			st.keep = st.ttl == "" && st.meta == "" && r.IntN(3) > 0
		}
		s.steps = append(s.steps, st)
	}
	return s
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }
