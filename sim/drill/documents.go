package drill

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/schema"
	"dynamo/node/storage/store"
	"dynamo/sim/oracle"
)

// documentDrills check that a redo repeats the merges of change documents, or names the key.
func documentDrills() []Drill {
	drill := func(name string, play func(*counter)) Drill {
		return counterDrill(name, play, withInterceptionAndLongContexts)
	}
	return []Drill{
		drill("redo-of-documents", redoOfDocuments),
		drill("redo-of-document-without-effect", redoOfDocumentWithoutEffect),
		drill("redo-spares-healthy-documents", redoSparesHealthyDocuments),
		drill("redo-of-large-document", redoOfLargeDocument),
		drill("redo-of-lost-document", redoOfLostDocument),
		drill("documents-reach-new-disks", documentsReachNewDisks),
		drill("documents-are-erased", documentsAreErased),
	}
}

// documentRequest returns a change document from one JSON value to another.
func documentRequest(base, value, idempotencyKey string) oracle.Request {
	body, _ := json.Marshal(map[string]any{"base_base64": []byte(base), "value_base64": []byte(value), "content_type": "application/json"})
	return oracle.Request{Method: http.MethodPost, ContentType: "application/vnd.dynamo.change+json", IdempotencyKey: idempotencyKey, Body: body}
}

// countDocument returns a change document that raises the count.
func countDocument(from, by int, idempotencyKey string) oracle.Request {
	return documentRequest(fmt.Sprintf(`{"count":%d}`, from), fmt.Sprintf(`{"count":%d}`, from+by), idempotencyKey)
}

// sendBatch sends puts and change documents as the lines of one batch. All must succeed.
func (c *counter) sendBatch(via int, requests ...oracle.Request) {
	var body []byte
	for _, q := range requests {
		line := map[string]any{"op": "update", "key": path.Base(c.path), "value_base64": q.Body, "content_type": q.ContentType, "idempotency_key": q.IdempotencyKey}
		if q.Method == http.MethodPut {
			line = map[string]any{"op": "put", "key": path.Base(c.path), "value_base64": q.Body, "content_type": "application/json", "context": q.Context}
		}
		encoded, err := json.Marshal(line)
		c.Must(err)
		body = append(append(body, encoded...), '\n')
	}
	q := oracle.Request{Method: http.MethodPost, Path: path.Dir(c.path) + c.query, ContentType: "application/x-ndjson", Body: body}
	if r := q.Send(c.Ctx, c.Cluster, c.nodes[via]); strings.Count(string(r.Body), `"status":204`) != len(requests) {
		c.Errorf("a batch of %d lines via %s: got %v %s", len(requests), c.nodes[via], r, r.Body)
	}
}

// sendAlone sends a request as the only line for its key in a batch.
func (c *counter) sendAlone(via int, q oracle.Request) oracle.Response {
	q.Path = path.Dir(c.path) + c.query
	return q.SendInBatch(c.Ctx, c.Cluster, c.nodes[via], path.Base(c.path))
}

// tills sell from what they have last read. total is the sum of their sales, which the key must count whatever the
// store has shown them.
type tills struct {
	*counter
	rng          *rand.Rand
	total, sales int
}

// sale reads the key, and returns a put or a change document that adds to the count.
func (t *tills) sale(via int, asPut bool) oracle.Request {
	r := t.send(via, oracle.Request{Method: http.MethodGet}, http.StatusOK)
	var read struct{ Count int }
	t.Must(json.Unmarshal(r.Body, &read))
	amount := 1 + t.rng.IntN(1000)
	t.total += amount
	t.sales++
	if asPut {
		return putRequest(r.Context, read.Count+amount)
	}
	return countDocument(read.Count, amount, fmt.Sprint("till/", t.sales))
}

// sell makes several sales from one state, in each of the ways in which they can reach the key's queue.
func (t *tills) sell(nodes ...int) {
	pick := func() int { return nodes[t.rng.IntN(len(nodes))] }
	prepare := func() []oracle.Request {
		requests := []oracle.Request{t.sale(pick(), false), t.sale(pick(), false), t.sale(pick(), true), t.sale(pick(), t.rng.IntN(2) == 0)}
		t.rng.Shuffle(len(requests), func(i, j int) { requests[i], requests[j] = requests[j], requests[i] })
		return requests
	}
	for _, q := range prepare() {
		t.send(pick(), q, http.StatusNoContent)
	}
	t.sendBatch(pick(), prepare()...)
	for _, q := range prepare() {
		if r := t.sendAlone(pick(), q); r.Status != http.StatusNoContent {
			t.Errorf("a line of a batch: got %v", r)
		}
	}
	var together sync.WaitGroup
	for _, q := range slices.Concat(prepare(), prepare()) {
		via := pick()
		together.Go(func() { t.send(via, q, http.StatusNoContent) })
	}
	together.Wait()
}

// redoOfDocuments mixes change documents with puts before, under and after a wrong resolver. One document has a
// condition, and one is sent to both sides of a network partition.
func redoOfDocuments(c *counter) {
	c.Wait(10 * time.Second) // new disks vote after their first anti-entropy pass
	t := &tills{counter: c, rng: rand.New(rand.NewPCG(c.opts.Seed, 0)), total: 1}
	c.put(0, c.get(0, 0), 1)
	t.sell(0, 1, 2)
	c.breakRules()
	conditional := t.sale(0, false)
	conditional.IfMatch = "*"
	t.sell(0, 1, 2)
	c.send(1, conditional, http.StatusNoContent)

	retried := t.sale(0, false)
	c.Converge()
	c.split()
	t.sell(0)
	t.sell(1, 2)
	c.send(0, retried, http.StatusNoContent)
	c.send(1, retried, http.StatusNoContent)
	c.heal()
	c.Wait(detectionDelay)

	c.rollBack(0)
	t.sell(0, 1, 2)
	c.redo(1, t.total)
	t.sell(0, 1, 2)
	c.correct(2, "redo_since=2", schema.CorrectionUnchanged)
	c.expectHealed(t.total)
}

// redoOfDocumentWithoutEffect has the wrong resolver drop a document that has no idempotency key to store.
func redoOfDocumentWithoutEffect(c *counter) {
	c.put(0, c.get(0, 0), 10)
	c.breakRules()
	c.send(0, countDocument(10, 3, ""), http.StatusNoContent)
	c.send(1, countDocument(10, 2, ""), http.StatusNoContent)
	c.get(0, 13)
	c.rollBack(0)
	c.redo(0, 15)
}

// redoSparesHealthyDocuments has the wrong resolver merge only a field for which its rule is right. A put with a
// reused context, which has the flag of a document, must not be taken for one either.
func redoSparesHealthyDocuments(c *counter) {
	token := c.put(0, c.get(0, 0), 1)
	c.put(0, token, 2)
	c.put(0, token, 3)
	c.put(0, c.get(0, 4), 5)
	c.breakRules()
	for _, item := range []string{"tea", "jam"} {
		c.send(0, documentRequest(`{"count":1}`, fmt.Sprintf(`{"count":1,"items":[%q]}`, item), item), http.StatusNoContent)
	}
	c.rollBack(0)
	c.correct(0, "redo_since=2", schema.CorrectionUnchanged)
	c.get(0, 5)
}

// expectNamed checks that a redo reports one version that it cannot check.
func (c *counter) expectNamed(via int) {
	var got schema.Correction
	r := c.request(via, http.MethodPost, c.historyPath()+"?redo_since=2", "", http.StatusOK)
	if err := json.Unmarshal(r.Body, &got); err != nil || got.UnknownBases != 1 {
		c.Errorf("the redo via %s: got %s, want 1 unknown base", c.nodes[via], r.Body)
	}
}

// redoOfLargeDocument sends documents that remove more bytes than the log keeps. Only one that the wrong resolver has
// merged is a reason to name the key.
func redoOfLargeDocument(c *counter) {
	large := func(idempotencyKey string) oracle.Request {
		return documentRequest(fmt.Sprintf(`{"count":9,"note":%q}`, strings.Repeat("x", 20_000)), `{"count":12}`, idempotencyKey)
	}
	c.put(0, c.get(0, 0), 10)
	c.send(0, large("first"), http.StatusNoContent)
	c.breakRules()
	c.rollBack(0)
	c.correct(0, "redo_since=2", schema.CorrectionUnchanged)
	c.breakRules()
	c.send(0, large("second"), http.StatusNoContent)
	c.rollBack(0)
	c.expectNamed(0)
}

// redoOfLostDocument replaces the disk of the only node that has logged a document.
func redoOfLostDocument(c *counter) {
	c.put(0, c.get(0, 0), 10)
	c.breakRules()
	c.put(0, c.get(0, 10), 12)
	c.split()
	c.send(0, countDocument(10, 3, "till/1"), http.StatusNoContent)
	c.Wait(2 * detectionDelay) // until then, the node still tries to replicate the write, with its document
	c.heal()
	c.Wait(detectionDelay)
	c.rollBack(0)
	c.correct(1, "redo_since=2&dry_run=true", schema.CorrectionWouldChange)
	c.replaceDisks(c.nodes[:1])
	c.expectNamed(1)
}

// documentsReachNewDisks replaces all disks. One key has all its versions in its object, and another has some in the log.
func documentsReachNewDisks(c *counter) {
	short := *c
	short.path = path.Dir(c.path) + "/short"
	c.breakRules()
	sell := func(key *counter, times int) {
		key.put(0, key.get(0, 0), 10)
		for i := range times {
			key.send(i%3, countDocument(10, 1, fmt.Sprint("till/", i)), http.StatusNoContent)
		}
	}
	sell(&short, 2)
	sell(c, writesToEvictPast)
	c.rollBack(0)
	c.replaceDisks(c.nodes)
	short.redo(0, 12)
	c.redo(0, 10+writesToEvictPast)
}

// documentsAreErased searches the disks for text that only a document had, after a purge. After an expiry, it
// searches the logs.
func documentsAreErased(c *counter) {
	const secret = "Zq7Xw2Kv9Jy4Qp" // has no repetition that compression could shorten
	write := func(ttl string) {
		c.put(0, c.get(0, 0), 10)
		q := documentRequest(fmt.Sprintf(`{"card":"<%s>","count":1}`, secret), `{"count":2}`, "card"+ttl)
		q.TTL = ttl
		c.send(0, q, http.StatusNoContent)
	}
	write("")
	c.Stop(c.nodes...) // moves the entries from the journals into tables
	c.Start(c.nodes...)
	c.Wait(detectionDelay)
	expectFiles := func(want bool) {
		for _, id := range c.nodes {
			if files := c.filesWith(c.LiveDisk(id), "/", secret); (len(files) > 0) != want {
				c.Errorf("%s has the document in the files %v, want any: %v", id, files, want)
			}
		}
	}
	expectFiles(true)
	c.purge("", "")
	c.Wait(2 * sweepDelay)
	expectFiles(false)

	write("5s")
	logged := c.countLoggedDocuments()
	c.Wait(5*time.Second + 4*sweepDelay)
	if left := c.countLoggedDocuments(); logged != 1 || left != 0 {
		c.Errorf("the log has %d documents before the expiry and %d after it, want 1 and 0", logged, left)
	}
}

// countLoggedDocuments returns how many documents the first node has for the versions in its objects.
func (c *counter) countLoggedDocuments() (count int) {
	disk := c.storeOf(c.nodes[0])
	for _, tree := range disk.Trees() {
		var dots causal.Dots
		c.Must(disk.Scan(tree.Partition, tree.Keyspace, nil, nil, func(_ []byte, r store.Record) bool {
			dots = dots.Union(causal.DocumentDots(r.Object.All()))
			return true
		}))
		c.Must(disk.History(tree.Keyspace, dots, func(causal.Dot, []byte) bool {
			count++
			return true
		}))
	}
	return count
}
