package upgrade_test

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"dynamo/sim/recorded"
	"dynamo/tests/testcluster"
)

const (
	// The values of a recording have these lifetimes, and the last steps run after the short one.
	shortTTL, longTTL = time.Hour, 1000 * time.Hour
	afterShortTTL     = 2 * shortTTL
	// loner is the node that is down while the others take writes, and then takes writes alone.
	loner = "n4"
)

// recordData writes with all nodes up, then without the loner, and then to the loner alone. The two sides never meet,
// so both keep hints, and the release that opens the recording must join their versions.
func (r *recorder) recordData() {
	r.createKeyspaces()
	r.recordPlainValues()
	r.recordSets()
	if r.format >= 2 {
		r.recordContexts()
	}
	if r.format >= 3 {
		r.recordAttributes()
		r.recordHistory()
		r.recordEngine()
	}
	if r.format >= 4 {
		r.recordReceipts()
	}
	if r.format >= 5 {
		r.recordStrictKeyspace()
	}
	if r.format >= 7 {
		r.recordResets()
	}
	if r.format >= 9 {
		r.recordRequests()
		r.recordAttributesInReceipt()
	}
	splits := []split{r.missedDelete(), r.onlyHints()}
	if r.format >= 2 {
		splits = append(splits, r.changesOnBothSides())
	}
	if r.format >= 3 {
		splits = append(splits, r.operationOnBothSides())
	}
	if r.format >= 6 { // releases before 0.6 ran an operation without a majority like any other
		splits = append(splits, r.fragment("stock"), r.fragment("leases"), r.deadlineAfterRetryInMinority())
	}
	if r.format >= 9 {
		splits = append(splits, r.requestSplits()...)
	}
	if r.format >= 3 {
		r.backUp()
	}

	r.Stop(loner)
	for _, s := range splits {
		s.majority()
	}
	r.Node("n3").Kill() // its last writes are only in its logs
	r.Stop("n1", "n2")
	r.start(loner)
	for _, s := range splits {
		s.alone()
	}
	r.Stop(loner)
}

func (r *recorder) createKeyspaces() {
	const rules = "count: sum\n"
	create := func(name, options, query, rules string) {
		r.await(201, "n1", "PUT", "/v1/keyspaces/"+name, options)
		if query+rules == "" {
			return
		}
		var headers []string
		if rules != "" {
			headers = []string{"Content-Type", "application/yaml"}
		}
		r.await(200, "n1", "PUT", "/v1/keyspaces/"+name+"/resolver"+query, rules, headers...)
		r.waitForResolver(name)
	}
	create("notes", `{"conflict":"siblings"}`, "", "")
	if r.format == 1 {
		create("baskets", `{}`, "?builtin=set-union", "")
		return
	}
	create("baskets", `{"ancestors":true}`, "?builtin=set-union", "")
	create("stock", `{"ancestors":true}`, "", rules)
	if r.format >= 3 {
		create("leases", fmt.Sprintf(`{"ancestors":true,"ttl":%q}`, longTTL), "", rules)
	}
	if r.format >= 5 {
		create("ledger", `{"ancestors":true,"strict":true}`, "", rules)
	}
}

// key makes the steps for one key.
type key struct{ keyspace, name, via, query string }

// newKey returns a key whose requests need all its primaries.
func newKey(keyspace, name string) key { return key{keyspace, name, "n1", "?r=all&w=all&sloppy=false"} }

// at returns k for requests through another node.
func (k key) at(via string) key {
	k.via = via
	return k
}

// withMajority returns k for requests while the loner is down.
func (k key) withMajority() key {
	k.query = "?r=2&w=2"
	return k
}

// alone returns k for requests while only the loner is up.
func (k key) alone() key {
	k.via, k.query = loner, "?r=1&w=1"
	return k
}

func (k key) step(method, body string, status int) recorded.Step {
	return recorded.Step{Via: k.via, Method: method, Path: "/v1/kv/" + k.keyspace + "/" + k.name + k.query, Body: body, Want: recorded.Answer{Status: status}}
}

// get wants no value, one value or siblings.
func (k key) get(values ...string) recorded.Step {
	s := k.step("GET", "", []int{404, 200, 300}[min(len(values), 2)])
	s.Want.Values = values
	return s
}

func (k key) put(value, context string) recorded.Step {
	s := k.step("PUT", value, 204)
	s.Context = context
	return s
}

func (k key) delete(context string) recorded.Step {
	s := k.step("DELETE", "", 204)
	s.Context = context
	return s
}

func (k key) add(n int, idempotencyKey string) recorded.Step {
	s := k.step("POST", fmt.Sprintf(`{"add":{"count":%d}}`, n), 204)
	s.IdempotencyKey = idempotencyKey
	return s
}

func count(n int) string { return fmt.Sprintf(`{"count":%d}`, n) }

func marked(s recorded.Step, mark string) recorded.Step {
	s.Want.Mark = mark
	return s
}

func delayed(s recorded.Step) recorded.Step {
	s.Delay = afterShortTTL
	return s
}

// retry returns the repetition of a write with an idempotency key, through another node.
func retry(s recorded.Step) recorded.Step {
	s.Via = "n2"
	s.Want.Replayed = true
	return s
}

// stored notes a read that must succeed in the recorded cluster, and in one that is restored from its backup.
func (r *recorder) stored(read recorded.Step) {
	r.later(read)
	r.backedUp(read)
}

func (r *recorder) backedUp(read recorded.Step) {
	if r.format >= 3 {
		r.out.Restored = append(r.out.Restored, read)
	}
}

// expiring sends a write with a TTL, and returns the bounds of its deadline.
func (r *recorder) expiring(s recorded.Step, ttl time.Duration) recorded.Interval {
	r.t.Helper()
	s.TTL = ttl.String()
	return r.deadlineOf(s, ttl)
}

// deadlineOf sends a write, and returns the bounds of a deadline that is ttl after it.
func (r *recorder) deadlineOf(s recorded.Step, ttl time.Duration) recorded.Interval {
	r.t.Helper()
	from := time.Now().UTC().Add(ttl).Truncate(time.Millisecond)
	r.now(s)
	return recorded.Interval{From: from, To: time.Now().UTC().Add(ttl)}
}

func (r *recorder) recordPlainValues() {
	k := newKey("notes", "a%00%FF/b")
	written := r.now(k.put("first", ""))
	r.stored(k.get("first"))
	r.later(k.at("n2").put("second", written), k.get("second"), delayed(k.get("second")))

	// A context replaces the siblings that its client has read, and no other.
	k = newKey("notes", "siblings")
	r.now(k.put("a", ""))
	r.now(k.at("n2").put("b", ""))
	seen := r.now(k.get("a", "b"))
	r.now(k.at("n3").put("c", ""))
	r.stored(k.get("a", "b", "c"))
	r.later(k.put("z", seen), k.get("c", "z"), delayed(k.get("c", "z")))

	k = newKey("notes", "deleted")
	r.now(k.delete(r.now(k.put("gone", ""))))
	r.stored(k.get())
	r.later(delayed(k.get()))

	k = newKey("default", "latest")
	r.now(k.put("older", ""))
	r.now(k.put("newer", ""))
	r.stored(k.get("newer"))
	r.later(k.put("newest", ""), k.get("newest"))

	// From format 5 on, small changes of this value are stored as deltas.
	k = newKey("notes", "large")
	text, context := strings.Repeat("0123456789", 400), ""
	for range 4 {
		text += "x"
		context = r.now(k.put(text, context))
	}
	r.stored(k.get(text))
}

func (r *recorder) recordSets() {
	k := newKey("baskets", "removal")
	base := r.now(k.put(`["a","b"]`, ""))
	other := r.now(k.get(`["a","b"]`))
	r.now(k.put(`["b"]`, base))
	r.now(k.at("n2").put(`["a","b","c"]`, other))
	merged := `["b","c"]`
	if r.format == 1 { // without an ancestor, a removal looks like the other side's addition
		merged = `["a","b","c"]`
	}
	seen := r.now(k.get(merged))
	r.stored(k.get(merged))
	r.later(k.put(`["z"]`, seen), k.get(`["z"]`))
}

// recordContexts keeps each kind of context for a later change, which must count once.
func (r *recorder) recordContexts() {
	k := newKey("stock", "value")
	written := r.now(k.put(count(100), ""))
	seen := r.now(k.get(count(100)))
	r.stored(k.get(count(100)))
	r.later(k.put(count(101), written), k.at("n2").put(count(110), seen), k.get(count(111)))

	k = newKey("stock", "superseded")
	superseded := r.now(k.put(count(100), ""))
	r.now(k.put(count(101), r.now(k.get(count(100)))))
	r.later(k.put(count(110), superseded), k.get(count(111)))

	fork := func(name string) (k key, base, merged string) {
		k = newKey("stock", name)
		base = r.now(k.put(count(100), ""))
		first, second := r.now(k.get(count(100))), r.now(k.get(count(100)))
		r.now(k.put(count(101), first))
		r.now(k.at("n2").put(count(110), second))
		r.stored(k.get(count(111)))
		return k, base, r.now(k.get(count(111)))
	}
	k, _, merged := fork("resolved")
	r.later(k.put(count(112), merged), k.get(count(112)))
	k, _, merged = fork("overtaken")
	r.later(k.put(count(112), recorded.LastContext), k.put(count(121), merged), k.get(count(122)))
	k, base, _ := fork("third")
	r.later(k.put(count(1100), base), k.get(count(1111)), delayed(k.get(count(1111))))

	// The context and the value identify a put that is repeated.
	k = newKey("stock", "repeated")
	put := k.put(count(101), r.now(k.put(count(100), "")))
	r.now(put)
	if r.format >= 3 {
		put.Want.Replayed = true
		r.later(put, k.get(count(101)))
	}
}

// recordEngine leaves a conflict in which the rules engine of release 0.3 loses changes. That engine is stored with
// the rules, and must not merge it.
func (r *recorder) recordEngine() {
	const base = `{"count":0,"lines":["a","b","c"],"stock":{"tea":1}}`
	k := newKey("stock", "document")
	written := r.now(k.put(base, ""))
	seen := r.now(k.get(base))
	r.later(
		k.put(`{"count":1,"lines":["A","b","c"],"stock":null}`, written),
		k.put(`{"count":2,"lines":["a","b","C"],"stock":{"milk":1,"tea":1}}`, seen),
		k.get(`{"count":3,"lines":["A","b","C"],"stock":{"milk":1}}`),
	)
}

func (r *recorder) recordAttributes() {
	for _, keyspace := range []string{"notes", "stock"} {
		for _, ttl := range []time.Duration{shortTTL, longTTL} {
			k := newKey(keyspace, "expires-in-"+ttl.String())
			put, read := k.put(count(1), ""), k.get(count(1))
			put.Meta = map[string]string{"owner": "ann"}
			read.Want.Deadline, read.Want.Meta = r.expiring(put, ttl), put.Meta
			r.stored(read)
			if ttl == shortTTL {
				read = k.get()
			}
			r.later(delayed(read))
		}
	}
}

// recordHistory writes more versions than an object keeps, so that the early ones are only in the version log.
func (r *recorder) recordHistory() {
	const versions = 50
	k := newKey("stock", "busy")
	first := r.now(k.put(count(1), ""))
	at := r.timeAfterWrites()
	context := r.now(k.get(count(1)))
	for n := 2; n <= versions; n++ {
		context = r.now(k.put(count(n), context))
	}
	r.stored(k.get(count(versions)))
	earlier := k.get(count(1))
	earlier.Path = "/v1/history/stock/busy?at=" + at
	r.later(earlier, k.put(count(1001), first), k.get(count(1000+versions)))

	k = newKey("stock", "operations")
	sale := k.add(5, "sale/1")
	r.now(sale)
	r.now(k.add(2, "sale/2"))
	r.stored(k.get(count(7)))
	r.later(retry(sale), k.add(1, "sale/3"), k.get(count(8)))
}

// recordReceipts makes writes whose retries nothing but a receipt reveals.
func (r *recorder) recordReceipts() {
	k := newKey("notes", "receipts")
	creation := k.put("first", "")
	creation.IdempotencyKey, creation.IfNoneMatch = "create", "*"
	deletion := k.delete("")
	deletion.IdempotencyKey = "delete"
	r.now(creation)
	r.now(deletion)
	r.now(k.put("second", r.now(k.get())))
	rival := k.step("PUT", "rival", 412)
	rival.IfNoneMatch = "*"
	r.later(retry(creation), retry(deletion), rival)
	r.stored(k.get("second"))
}

func (r *recorder) recordStrictKeyspace() {
	k := newKey("ledger", "strict")
	r.now(k.put(count(1), ""))
	r.stored(k.get(count(1)))
	r.stored(k.step("PUT", count(2), 428))
}

// recordResets makes the writes that format 7 stores with flags.
func (r *recorder) recordResets() {
	contexts := func(name string) (k key, first, second string) {
		k = newKey("stock", name)
		r.now(k.put(count(500), ""))
		return k, r.now(k.get(count(500))), r.now(k.get(count(500)))
	}
	k, first, second := contexts("replacements")
	for _, context := range []string{first, second} {
		put := k.put(count(100), context)
		put.Replace = true
		r.now(put)
	}
	r.stored(k.get(count(100)))

	k, first, second = contexts("kept-attributes")
	closing, keeping, read := k.put(count(510), first), k.put(count(501), second), k.get(count(511))
	closing.Meta, keeping.Keep = map[string]string{"state": "closed"}, "ttl, meta"
	read.Want.Deadline, read.Want.Meta = r.expiring(closing, longTTL), closing.Meta
	r.now(keeping)
	r.stored(read)
}

// split has the writes to a key on each side.
type split struct{ majority, alone func() }

// placedKey returns a key of which the loner is a primary, or is none.
func (r *recorder) placedKey(keyspace, prefix string, lonerIsPrimary bool) key {
	for i := 0; ; i++ {
		name := fmt.Sprint(prefix, "-", i)
		if slices.Contains(r.preferenceList(keyspace, name)[:3], loner) == lonerIsPrimary {
			return newKey(keyspace, name)
		}
	}
}

// inMinority returns a write for the loner. Releases with format 6 mark it if it depends on the key's value.
func (r *recorder) inMinority(s recorded.Step) recorded.Step {
	if r.format >= 6 {
		return marked(s, "partial")
	}
	return s
}

// missedDelete leaves the loner with a value that the others have deleted.
func (r *recorder) missedDelete() split {
	k := r.placedKey("notes", "missed-delete", true)
	context := r.now(k.put("gone", ""))
	r.backedUp(k.get("gone"))
	r.later(k.at(loner).get(), delayed(k.at(loner).get()))
	return split{func() { r.now(k.withMajority().delete(context)) }, func() {}}
}

// onlyHints stores a value and a delete on no primary, so that only the delivery of hints can bring them there.
func (r *recorder) onlyHints() split {
	written, deleted := r.placedKey("notes", "hinted", false), r.placedKey("notes", "hinted-delete", false)
	context := r.now(deleted.put("gone", ""))
	r.later(written.get("hinted"), deleted.get(), delayed(deleted.get()))
	return split{func() {}, func() {
		testcluster.Eventually(r.t, "the loner takes writes", func() error { return r.client.Send(r.t.Context(), written.alone().put("hinted", "")) })
		r.now(deleted.alone().delete(context))
	}}
}

func (r *recorder) changesOnBothSides() split {
	k := r.placedKey("stock", "both-sides", true)
	written := r.now(k.put(count(100), ""))
	seen := r.now(k.get(count(100)))
	r.later(k.get(count(111)))
	return split{func() { r.now(k.withMajority().put(count(101), written)) }, func() { r.now(k.alone().put(count(110), seen)) }}
}

// operationOnBothSides repeats an operation on the other side, where nothing shows its first attempt.
func (r *recorder) operationOnBothSides() split {
	k := r.placedKey("stock", "retried", true)
	r.now(k.put(count(100), ""))
	r.later(k.get(count(101)))
	return split{func() { r.now(k.withMajority().add(1, "sale")) }, func() { r.now(r.inMinority(k.alone().add(1, "sale"))) }}
}

// fragment adds to a value on a node that has no copy of it. The sum keeps the value's deadline and metadata, which
// the additions record only from format 7 on.
func (r *recorder) fragment(keyspace string) split {
	k := r.placedKey(keyspace, "fragment", false)
	put, read := k.put(count(1), ""), k.get(count(3))
	put.Meta = map[string]string{"device": "phone"}
	read.Want.Deadline, read.Want.Meta = r.expiring(put, shortTTL), put.Meta
	r.later(read, delayed(k.get()))
	return split{func() {}, func() {
		r.now(r.inMinority(k.alone().add(1, "first")))
		r.now(r.inMinority(k.alone().add(1, "second")))
	}}
}

// deadlineAfterRetryInMinority repeats an operation on the loner, and then sets a deadline there. The first
// attempt must not lift that.
func (r *recorder) deadlineAfterRetryInMinority() split {
	k := r.placedKey("stock", "deadline-after-retry", true)
	r.now(k.put(count(1), ""))
	return split{func() { r.now(k.withMajority().add(1, "sale")) }, func() {
		r.now(r.inMinority(k.alone().add(1, "sale")))
		read := k.get(count(3))
		read.Want.Deadline = r.expiring(r.inMinority(k.alone().add(1, "last")), longTTL)
		r.later(read)
	}}
}
