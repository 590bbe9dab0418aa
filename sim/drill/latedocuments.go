package drill

import (
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/schema"
	"dynamo/sim"
	"dynamo/sim/oracle"
)

// lateDocumentDrills list the cases in which a key can prove that it has not had a change document, and those in
// which it cannot.
func lateDocumentDrills() []Drill {
	drill := func(name string, play func(*counter)) Drill {
		strictly := func(c *counter) {
			c.query = "?sloppy=false"
			c.Wait(10 * time.Second) // new disks vote after their first anti-entropy pass
			play(c)
		}
		return Drill{name, oracle.ExactlyOnce, 4, onCounter(withAncestors, strictly), func(o *sim.Options) {
			o.Interceptable = true
			o.MinReceiptAge = 2 * time.Second
		}}
	}
	return []Drill{
		drill("late-document-is-stored", lateDocumentIsStored),
		drill("late-document-on-busy-key", lateDocumentOnBusyKey),
		drill("late-document-among-many-clients", lateDocumentAmongManyClients),
		drill("late-document-after-collection", lateDocumentAfterCollection),
		drill("late-document-on-one-replica", lateDocumentOnOneReplica),
		drill("late-document-after-rewrite", lateDocumentAfterRewrite),
		drill("late-document-after-import", lateDocumentAfterImport),
		drill("resent-document-is-older", resentDocumentIsOlder),
		drill("resent-documents-keep-order", resentDocumentsKeepOrder),
		drill("resent-document-keeps-correction", resentDocumentKeepsCorrection),
		drill("resent-document-without-log", resentDocumentWithoutLog),
	}
}

// deviceChange is a change document of an offline device.
type deviceChange struct {
	request oracle.Request
	first   time.Time
}

func (c *counter) newChange(from, by int, key string) deviceChange {
	return deviceChange{countDocument(from, by, schema.DeviceKeyPrefix+key), c.opts.Now()}
}

func (c *counter) newCreation(count int, key string) deviceChange {
	d := c.newChange(0, count, key)
	d.request.Body, _ = json.Marshal(map[string]any{"value_base64": fmt.Appendf(nil, `{"count":%d}`, count), "content_type": "application/json"})
	d.request.IfNoneMatch = "*"
	return d
}

// retryOf returns the retry that a device would send now.
func (c *counter) retryOf(d deviceChange) oracle.Request {
	var doc schema.Change
	c.Must(json.Unmarshal(d.request.Body, &doc))
	doc.Time = d.first
	q := retried(d.request, c.opts.Now().Sub(d.first))
	q.Body, _ = json.Marshal(doc)
	return q
}

// resendOf returns the request of a device for a change that a restore has lost.
func (c *counter) resendOf(d deviceChange) oracle.Request {
	var doc schema.Change
	c.Must(json.Unmarshal(d.request.Body, &doc))
	doc.Time, doc.Stored = d.first, d.first
	d.request.Body, _ = json.Marshal(doc)
	return d.request
}

func (c *counter) mergeCountBy(rule string) {
	c.request(0, http.MethodPut, "/v1/keyspaces/"+oracle.Keyspace+"/resolver?check=warn", `{"count":"`+rule+`"}`, http.StatusOK)
	c.Wait(2 * detectionDelay)
}

// expectStoredOnce sends a retry through all nodes. Only the first of them may store it.
func (c *counter) expectStoredOnce(firstVia int, q oracle.Request) {
	for i := range c.nodes {
		if r := c.send((firstVia+i)%len(c.nodes), q, http.StatusNoContent); r.Replayed != (i > 0) {
			c.Errorf("attempt %d of %s: got %v", i+1, q.IdempotencyKey, r)
		}
	}
}

// lateDocumentIsStored retries changes whose first attempts have reached no node.
func lateDocumentIsStored(c *counter) {
	creation := c.newCreation(10, "till/1")
	c.Wait(weekend)
	c.expectTooLate(0, retried(countDocument(0, 1, "outbox/1"), weekend))
	c.expectStoredOnce(atFallback, c.retryOf(creation))
	c.put(0, c.get(0, 10), 20)

	c.Wait(5 * time.Second)
	first, second := c.newChange(20, 1, "till/2"), c.newChange(20, 2, "other/1")
	c.Wait(weekend)
	c.expectStoredOnce(0, retried(countDocument(20, 4, "outbox/1"), weekend))
	c.expectStoredOnce(atFallback, c.retryOf(first))
	if r := c.sendAlone(1, c.retryOf(second)); r.Status != http.StatusNoContent {
		c.Errorf("a line of a batch: got %v", r)
	}
	c.expectHealed(27)
}

// lateDocumentOnBusyKey lets another device change the key until no version is as old as the first attempt.
func lateDocumentOnBusyKey(c *counter) {
	c.put(0, c.get(0, 0), 1)
	c.Wait(time.Second)
	lost := c.newChange(1, 1000, "till/1")
	c.Wait(weekend)
	for i := range writesToEvictPast {
		c.send(0, c.newChange(1, 1, fmt.Sprint("other/", i)).request, http.StatusNoContent)
	}
	c.expectStoredOnce(1, c.retryOf(lost))
	c.expectHealed(1001 + writesToEvictPast)
}

// lateDocumentAmongManyClients fills the key's list of clients before one first attempt, and after another.
func lateDocumentAmongManyClients(c *counter) {
	c.put(0, c.get(0, 0), 1)
	c.Wait(time.Second)
	stored := c.newChange(1, 1000, "till/1")
	c.send(0, stored.request, http.StatusNoContent)
	var others []oracle.Request
	for i := range causal.MaxClients {
		others = append(others, countDocument(1, 1, fmt.Sprint("page-", i, "/1")))
	}
	c.sendBatch(0, others...)
	c.Wait(10 * time.Second)
	lost := c.newChange(1, 2000, "other/1")
	c.Wait(weekend)
	// A version from before the attempt does not help if the list is full.
	stored.first = lost.first.Add(-9 * time.Second)
	c.expectTooLate(0, c.retryOf(stored))
	c.expectStoredOnce(1, c.retryOf(lost))
	c.expectHealed(3001 + causal.MaxClients)
}

// lateDocumentAfterCollection repeats changes that were stored, and have been collected with their key.
func lateDocumentAfterCollection(c *counter) {
	creation := c.newCreation(1, "till/1")
	c.send(0, creation.request, http.StatusNoContent)
	change := c.newChange(1, 1, "till/2")
	c.send(0, change.request, http.StatusNoContent)
	c.send(0, oracle.Request{Method: http.MethodDelete}, http.StatusNoContent)
	c.Wait(2 * weekend)
	for via := range c.nodes {
		c.expectTooLate(via, c.retryOf(creation))
	}
	c.send(0, c.newCreation(10, "other/1").request, http.StatusNoContent)
	c.expectTooLate(atFallback, c.retryOf(change))
	c.expectHealed(10)
}

// lateDocumentOnOneReplica leaves the first attempt on a node that is then away for the weekend.
func lateDocumentOnOneReplica(c *counter) {
	c.put(0, c.get(0, 0), 1)
	c.Converge()
	c.Wait(time.Second)
	change := c.newChange(1, 1, "till/1")
	c.Cut(c.nodes[:1], c.nodes[1:])
	c.query = "?r=1&w=1"
	c.Wait(detectionDelay)
	c.send(0, change.request, http.StatusNoContent)
	c.Wait(weekend)
	c.query = "?sloppy=false"
	c.expectTooLate(1, c.retryOf(change))
	c.heal()
	c.Wait(detectionDelay)
	c.send(1, c.retryOf(change), http.StatusNoContent)
	c.expectHealed(2)
}

// lateDocumentAfterRewrite gives an old key a value with the change, as a restore with --replace does.
func lateDocumentAfterRewrite(c *counter) {
	c.send(0, c.newCreation(1, "other/1").request, http.StatusNoContent)
	c.Wait(time.Second)
	change := c.newChange(1, 1, "till/1")
	c.Wait(time.Second)
	c.recordRestorePoint(0, 0)
	c.put(0, c.get(0, 1), 2)
	c.Wait(weekend)
	c.expectTooLate(1, c.retryOf(change))
	c.expectHealed(2)
}

// lateDocumentAfterImport gives an old key a value with the change, as an import from the cluster that had stored it does.
func lateDocumentAfterImport(c *counter) {
	c.send(0, countDocument(0, 1, "other/1"), http.StatusNoContent)
	c.Wait(time.Minute)
	first := c.opts.Now()
	c.Wait(time.Second)
	c.replace(0, 2)
	c.Wait(weekend)
	c.expectTooLate(1, retried(countDocument(1, 1, "outbox/1"), c.opts.Now().Sub(first)))
	c.expectHealed(2)
}

// resentDocumentIsOlder sends changes again after another client has corrected the field, through each node.
func resentDocumentIsOlder(c *counter) {
	c.mergeCountBy("latest")
	c.put(0, c.get(0, 0), 1)
	for via := range c.nodes {
		c.Wait(time.Second)
		lost := c.newChange(1+via, 100, fmt.Sprint("till/", via))
		c.Wait(time.Second)
		c.put(0, c.get(0, 1+via), 2+via)
		c.Wait(time.Second)
		c.send(via, c.resendOf(lost), http.StatusNoContent)
		c.get(0, 2+via)
	}
}

// resentDocumentsKeepOrder sends more changes than an object remembers, the last one first. That takes back all others.
func resentDocumentsKeepOrder(c *counter) {
	c.mergeCountBy("changed")
	c.put(0, c.get(0, 0), 1)
	var lost []deviceChange
	for i := 1; i <= writesToEvictPast; i++ {
		c.Wait(time.Millisecond)
		lost = append(lost, c.newChange(i, 1, fmt.Sprint("till-", i, "/1")))
	}
	c.Wait(time.Millisecond)
	lost = append(lost, c.newChange(1+writesToEvictPast, -writesToEvictPast, "last/1"))
	c.Wait(time.Second)
	// The restore would have given the key one time up to which its versions are the backup's.
	c.MustDo(c.Node(c.nodes[0]).Backups().Restore(c.Ctx, oracle.Keyspace, schema.RestoreRequest{
		Step: schema.RestoreFinishWrites, ID: "point", Origins: []schema.EraOrigin{{Era: "lost", Started: lost[0].first}},
	}))
	c.recordRestorePoint(0, 0)
	c.Wait(detectionDelay)
	for i := range lost {
		c.send(i%len(c.nodes), c.resendOf(lost[(i+len(lost)-1)%len(lost)]), http.StatusNoContent)
	}
	c.get(0, 1)
}

// resentDocumentKeepsCorrection has a rule under which the greater value wins.
func resentDocumentKeepsCorrection(c *counter) {
	c.mergeCountBy("max")
	c.put(0, c.get(0, 0), 1)
	c.Wait(time.Second)
	lost := c.newChange(1, 100, "till/1")
	c.Wait(time.Second)
	c.put(0, c.get(0, 1), 2)
	c.send(atFallback, c.resendOf(lost), http.StatusUnprocessableEntity)
	c.get(0, 2)
}

// resentDocumentWithoutLog returns after the logs have dropped the key's versions. Only a counter needs no order.
func resentDocumentWithoutLog(c *counter) {
	c.put(0, c.get(0, 0), 1)
	c.Wait(time.Second)
	first, second := c.newChange(1, 1000, "till/1"), c.newChange(1001, 1000, "till/2")
	c.Wait(time.Second)
	c.increment(0, 1, writesToEvictPast)
	c.Wait(weekend)
	c.send(1, c.resendOf(first), http.StatusNoContent)
	c.mergeCountBy("latest")
	c.send(1, c.resendOf(second), http.StatusUnprocessableEntity)
	c.get(0, 1001+writesToEvictPast)
}
