package variable

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"dynamo/node/base/jobs"
	"dynamo/sim/oracle"
)

// The keyspaces. Rules and Functions have exact merges.
const (
	Rules     = "own-rules"
	Functions = "own-functions"
	LWW       = "own-lww"
	Siblings  = "own-siblings"
)

// MergeRules are those of the keyspace Rules. A value has one document for each of its writers.
const MergeRules = `{"*.items.*":"sum","*.tags":"set","*.high":"max","*.low":"min","*.notes":"text","*.address":"whole",` +
	`"*.status":"latest","*.stage":"latest by number","*.lines":"list by sku","*.lines.*.qty":"sum"}`

// cartScript has the values and operations of builtin:cart.
const cartScript = `
export const empty = { items: {} }

export function merge(carts, { ancestor, isNew }) {
  const items = {}
  for (const sku of new Set(carts.flatMap(cart => Object.keys(cart.items)))) {
    const counts = carts.map(cart => cart.items[sku] ?? 0)
    if (!ancestor && !isNew) {
      items[sku] = Math.max(...counts)
      continue
    }
    const base = ancestor?.items[sku]
    const count = counts[0] + counts[1] - (base ?? 0)
    const removed = base !== undefined && carts.some(cart => !(sku in cart.items))
    if (!removed || count !== 0) items[sku] = count
  }
  return { items }
}

export function update(cart, op) {
  if (!cart && !op.add) return DELETE
  const items = { ...cart?.items }
  for (const sku of op.remove ?? []) delete items[sku]
  for (const [sku, n] of Object.entries(op.add ?? {})) items[sku] = (items[sku] ?? 0) + n
  for (const [sku, n] of Object.entries(op.take ?? {})) {
    if (sku in items) items[sku] = Math.max(0, items[sku] - n)
  }
  return { items }
}

export const samples = [{ items: { a: 1 } }, { items: { a: 3 } }, { items: { a: 40 } }]
export const operations = [{ add: { a: 2 } }]
`

// Keyspaces returns the keyspaces that the workload uses.
func (w *Workload) Keyspaces() []string { return append([]string{Rules, Functions}, w.opts.Plain...) }

// Setup creates the keyspaces and the first keys. All members must be up.
func (w *Workload) Setup(ctx context.Context) error {
	for _, keyspace := range w.Keyspaces() {
		if err := w.createKeyspace(ctx, keyspace); err != nil {
			return err
		}
	}
	for i, host := range w.opts.Hosts() {
		if err := w.awaitHost(ctx, host, fmt.Sprint("setup-", i)); err != nil {
			return err
		}
	}
	for _, c := range w.addFirstWriters() {
		w.writes.Go(func() { c.createValue(ctx) })
	}
	w.writes.Wait()
	return nil
}

func (w *Workload) createKeyspace(ctx context.Context, keyspace string) error {
	host, path := w.opts.Hosts()[0], "/v1/keyspaces/"+keyspace
	options := object{"conflict": "siblings", "ancestors": keyspace != Siblings}
	if keyspace == LWW {
		options["conflict"] = "lww"
	}
	err := w.await(ctx, host, oracle.Request{Method: http.MethodPut, Path: path, Body: encode(options)}, succeeded)
	if err != nil || !mergesExactly(keyspace) {
		return err
	}
	upload := oracle.Request{Method: http.MethodPut, Path: path + "/resolver"}
	switch {
	case keyspace == Rules:
		upload.Body = []byte(MergeRules)
	case w.opts.Script:
		upload.Body, upload.ContentType = []byte(cartScript), "text/javascript"
	default:
		upload.Path += "?builtin=cart"
	}
	return w.await(ctx, host, upload, finishedCheck)
}

// finishedCheck reports whether an upload has succeeded with a whole law check. On a starved machine the check can
// time out, and merges are then rightly marked as unverified.
func finishedCheck(r oracle.Response) bool {
	return succeeded(r) && !bytes.Contains(r.Body, []byte("the check timed out"))
}

func mergesExactly(keyspace string) bool { return keyspace == Rules || keyspace == Functions }

// awaitHost waits until a node has loaded the resolvers, and has a majority decide its conditional writes.
func (w *Workload) awaitHost(ctx context.Context, host, key string) error {
	isLoaded := func(r oracle.Response) bool {
		var status struct{ Loaded bool }
		return json.Unmarshal(r.Body, &status) == nil && status.Loaded
	}
	for _, keyspace := range []string{Rules, Functions} {
		q := oracle.Request{Method: http.MethodGet, Path: "/v1/keyspaces/" + keyspace + "/resolver"}
		if err := w.await(ctx, host, q, isLoaded); err != nil {
			return err
		}
	}
	q := oracle.Request{Method: http.MethodPut, Path: "/v1/kv/" + Rules + "/" + key, Body: []byte("{}"), IfNoneMatch: "*", IdempotencyKey: "setup"}
	return w.await(ctx, host, q, func(r oracle.Response) bool { return succeeded(r) && r.Inexact == "" })
}

// await repeats a request of Setup until done accepts the response.
func (w *Workload) await(ctx context.Context, host string, q oracle.Request, done func(oracle.Response) bool) error {
	for began := w.opts.Now(); ; {
		r := q.Send(ctx, w.opts.Transport, host)
		if done(r) {
			return nil
		}
		if r.Status == http.StatusUnprocessableEntity || w.since(began) > 2*time.Minute || !jobs.Pause(ctx, 200*time.Millisecond) {
			return fmt.Errorf("variable: %s %s via %s: %v", q.Method, q.Path, host, r)
		}
	}
}

// addFirstWriters adds few writers, so that each makes many writes.
func (w *Workload) addFirstWriters() []*writer {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, keyspace := range append(w.Keyspaces(), Rules) {
		w.addWriterLocked(keyspace, usesMajorities)
		w.addWriterLocked(keyspace, passesContext)
	}
	for range 3 {
		w.addWriterLocked(Rules, usesMajorities)
	}
	for _, m := range []mode{usesMajorities, usesMajorities, passesContext} {
		w.addWriterLocked(Rules, m).key = sharedKey
	}
	w.mu.idle = slices.Clone(w.mu.writers)
	return slices.Clone(w.mu.writers)
}
