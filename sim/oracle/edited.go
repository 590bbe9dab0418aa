package oracle

// The users of an edited key change it in all the ways that the store offers, and record what each write has changed.
// At the end, every node must return the value that package serial computes from those changes and the key's history.
// A key has few writes, so that many forks decide a final value, and the report of a violation can be read.

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"

	"dynamo/sim/serial"
)

const (
	// Each of some teams edits one key at a time. Its editors take editorSteps steps each.
	teams, editors, editorSteps = 4, 4, 3
	// firstEditor is the id of the first of these clients.
	firstEditor = 3000
	// The items from -1 to -pinnedItems are added and removed again and again. All others are the number of a write.
	pinnedItems = 2
)

// editedKey is a key whose value is a serial.Document.
type editedKey struct {
	serial.Key
	name    string
	numbers atomic.Int64
	// resets has those that the users have yet to make. It is nil if the key gets none.
	resets chan serial.Kind
}

// editedCopy is a value of an edited key that a client holds.
type editedCopy struct {
	serial.Document
	basis
}

func (s *editedCopy) found() bool { return s.Note != 0 || len(s.Marks) > 0 }

// runEditedKeys lets a team work on one key after another until ctx is cancelled.
func (w *Workload) runEditedKeys(ctx context.Context, team int) {
	var users []*client
	for i := range editors {
		users = append(users, w.newClient(firstEditor+team*editors+i, w.opts.Mix, w.active))
	}
	for ctx.Err() == nil {
		k := &editedKey{name: fmt.Sprint("edited-", team, "-", len(w.editedKeys[team]))}
		plans := [][]serial.Kind{{serial.Replacement, serial.Replacement}, {serial.Delete, serial.Replacement}, {serial.Replacement, serial.Delete}}
		if n := users[0].rng.IntN(2 * len(plans)); n < len(plans) {
			k.resets = make(chan serial.Kind, len(plans[n]))
			for _, kind := range plans[n] {
				k.resets <- kind
			}
		}
		w.editedKeys[team] = append(w.editedKeys[team], k)
		var wg sync.WaitGroup
		for _, c := range users {
			wg.Go(func() {
				for step := 0; step < editorSteps && c.think(ctx); step++ {
					c.editKey(ctx, k)
				}
			})
		}
		wg.Wait()
	}
}

func (c *client) think(ctx context.Context) bool { return c.sleep(ctx, c.w.sharedThink()/2) }

func (c *client) editKey(ctx context.Context, k *editedKey) {
	switch n := c.rng.IntN(100); {
	case n < 15 && c.w.opts.Connect != nil:
		c.editWithUpdate(ctx, k)
	case n < 22 && c.w.opts.Connect != nil:
		c.editWithBatch(ctx, k)
	case n < 37:
		c.editOffline(ctx, k)
	case n < 45:
		c.editWithPatch(ctx, k)
	default:
		s := c.readEditedKey(ctx, basis{key: k.name})
		c.think(ctx)
		switch {
		case s == nil:
			c.editWithOperation(ctx, k, &editedCopy{basis: basis{key: k.name}})
		case n < 55:
			c.editWithOperation(ctx, k, s)
		case n < 72 && s.found() && c.tryReset(ctx, k, s):
		default:
			c.editWithPuts(ctx, k, s)
		}
	}
}

// readEditedKey returns nil if the read has failed.
func (c *client) readEditedKey(ctx context.Context, b basis) *editedCopy {
	e := c.newExchange(b.key, b, Request{Method: http.MethodGet})
	c.active <- struct{}{}
	c.w.do(ctx, &e)
	<-c.active
	if !e.succeeded() || e.response.Status == http.StatusMultipleChoices {
		return nil
	}
	return &editedCopy{c.w.parseEdited(e.String(), e.response), e.nextBasis()}
}

func (w *Workload) parseEdited(read string, r Response) (d serial.Document) {
	if r.Status == http.StatusOK {
		if err := json.Unmarshal(r.Body, &d); err != nil {
			w.violation(Meant, "%s: %v", read, err)
		}
	}
	return d
}

// editMode says which parts of a document a kind of write can change.
type editMode int

const (
	// An operation adds to the counter, and adds or removes an item.
	asOperation editMode = iota
	// A PUT or a change document also sets the note, and adds or removes a pinned item. An operation is a change from the
	// node's value, not from the client's, so it changes nothing on a node that already has the item.
	asDocument
)

// newEdit records a random change of a document.
func (c *client) newEdit(k *editedKey, label string, base serial.Document, mode editMode) serial.Write {
	e := c.newWrite(k, label, serial.Change, base)
	d := base.Clone()
	if d.Marks == nil {
		d.Marks = map[int]int{}
	}
	d.Marks[e.Number] = 1
	d.Count += 1 + c.rng.IntN(9)
	if k.resets == nil {
		d.Count -= 5
	}
	if i := c.rng.IntN(len(d.Items) + 2); i >= len(d.Items) {
		d.Items = append(d.Items, e.Number)
	} else if d.Items[i] > 0 {
		d.Items = slices.Delete(d.Items, i, i+1)
	}
	if mode == asDocument && c.chance(0.3) {
		d.Note = e.Number
	}
	if mode == asDocument && k.resets == nil && c.chance(0.6) {
		pinned := -1 - c.rng.IntN(pinnedItems)
		if i := slices.Index(d.Items, pinned); i >= 0 {
			d.Items = slices.Delete(d.Items, i, i+1)
		} else {
			d.Items = append(d.Items, pinned)
		}
	}
	e.Value = d
	k.Add(e)
	return e
}

func (c *client) newWrite(k *editedKey, label string, kind serial.Kind, base serial.Document) serial.Write {
	return serial.Write{
		Number: int(k.numbers.Add(1)), Kind: kind, Base: base, Label: fmt.Sprintf("c%d %s", c.id, label),
		IsUnordered: c.w.opts.HasFormat8 != nil && !c.w.opts.HasFormat8(),
	}
}

func (c *client) finishEdit(k *editedKey, e serial.Write, o outcome) {
	k.Finish(e.Number, map[outcome]serial.Outcome{refused: serial.Refused, unknown: serial.Unknown, acknowledged: serial.Acknowledged}[o])
	if o == acknowledged {
		c.w.count(func(s *Stats) { s.Edits++ })
	}
}

// sendEdit reports whether the last attempt has succeeded, and returns the context of its response.
func (c *client) sendEdit(ctx context.Context, k *editedKey, e serial.Write, b basis, q Request) (string, bool) {
	r := c.write(ctx, fmt.Sprintf("%s #%d", k.name, e.Number), b, q)
	c.finishEdit(k, e, r.outcome)
	return r.last.Context, r.last.outcome() == acknowledged
}

// editWithPuts saves a form several times, each time with the context of the previous response.
func (c *client) editWithPuts(ctx context.Context, k *editedKey, s *editedCopy) {
	for {
		e, at := c.newEdit(k, "put", s.Document, asDocument), c.w.opts.Elapsed()
		token, ok := c.sendEdit(ctx, k, e, s.basis, Request{Method: http.MethodPut, Context: s.context, Body: encode(e.Value)})
		if !ok || !c.chance(c.mix.Chained) || !c.think(ctx) {
			return
		}
		s = &editedCopy{e.Value, basis{key: k.name, context: token, at: at, chained: true}}
	}
}

// tryReset makes the key's next reset, and reports whether there was one.
func (c *client) tryReset(ctx context.Context, k *editedKey, s *editedCopy) bool {
	var e serial.Write
	select {
	case kind := <-k.resets:
		e = c.newWrite(k, "delete", kind, s.Document)
	default:
		return false
	}
	q := Request{Method: http.MethodDelete, Context: s.context}
	if e.Kind == serial.Replacement {
		n := e.Number
		e.Label = fmt.Sprintf("c%d replace", c.id)
		e.Value = serial.Document{Count: 100 * n, Items: []int{n}, Marks: map[int]int{n: 1}, Note: n}
		q.Method, q.Body, q.Replace = http.MethodPut, encode(e.Value), true
	}
	k.Add(e)
	c.sendEdit(ctx, k, e, s.basis, q)
	return true
}

func operationOf(e serial.Write) []byte {
	op := map[string]any{"add": map[string]int{"count": e.Value.Count - e.Base.Count, fmt.Sprint("marks.", e.Number): 1}}
	if slices.Contains(e.Value.Items, e.Number) {
		op["insert"] = map[string][]int{"items": {e.Number}}
	}
	for _, item := range e.Base.Items {
		if !slices.Contains(e.Value.Items, item) {
			op["remove"] = map[string][]int{"items": {item}}
		}
	}
	return encode(op)
}

func (c *client) editWithOperation(ctx context.Context, k *editedKey, s *editedCopy) {
	e := c.newEdit(k, "operation", s.Document, asOperation)
	c.sendEdit(ctx, k, e, s.basis, Request{Method: http.MethodPost, Context: s.context, IdempotencyKey: c.idempotencyKey(), Body: operationOf(e)})
}

func (c *client) editWithPatch(ctx context.Context, k *editedKey) {
	e := c.newWrite(k, "patch", serial.Change, serial.Document{})
	e.Value.Note = e.Number
	k.Add(e)
	body := encode(map[string]int{"note": e.Number})
	q := Request{Method: http.MethodPatch, ContentType: "application/merge-patch+json", IdempotencyKey: c.idempotencyKey(), Body: body}
	c.sendEdit(ctx, k, e, basis{key: k.name}, q)
}

// editOffline acts as a device, which sends its edits late and in their order, and only to a majority.
func (c *client) editOffline(ctx context.Context, k *editedKey) {
	b := basis{key: k.name, needsMajority: true}
	s := c.readEditedKey(ctx, b)
	if s == nil || !c.sleep(ctx, 2*c.w.sharedThink()) {
		return
	}
	for range 1 + c.rng.IntN(3) {
		e := c.newEdit(k, "offline edit", s.Document, asDocument)
		body := map[string]any{"value_base64": encode(e.Value), "content_type": "application/json"}
		if s.found() {
			body["base_base64"] = encode(e.Base)
		}
		q := Request{Method: http.MethodPost, ContentType: "application/vnd.dynamo.change+json", IdempotencyKey: c.idempotencyKey(), Body: encode(body)}
		if _, ok := c.sendEdit(ctx, k, e, b, q); !ok {
			return
		}
		s.Document = e.Value
	}
}

// editWithUpdate calls the update of a shipped client. Only the last run of its function may take effect.
func (c *client) editWithUpdate(ctx context.Context, k *editedKey) {
	var e serial.Write
	change := func(read Response) ([]byte, error) {
		if e.Number != 0 {
			c.finishEdit(k, e, refused)
		}
		c.think(ctx)
		e = c.newEdit(k, "update", c.w.parseEdited(k.name, read), asDocument)
		return encode(e.Value), nil
	}
	var r Response
	traffic := c.withLibrary(ctx, true, func(ctx context.Context, l Library) { r = l.Update(ctx, k.name, change) })
	c.checkEditResult(k, r, traffic)
	if e.Number != 0 {
		c.finishEdit(k, e, r.outcome())
	}
}

func (c *client) editWithBatch(ctx context.Context, k *editedKey) {
	var edits []serial.Write
	var lines []Request
	for range 2 + c.rng.IntN(2) {
		e := c.newEdit(k, "batch", serial.Document{}, asOperation)
		edits, lines = append(edits, e), append(lines, Request{Method: http.MethodPost, Body: operationOf(e)})
	}
	var responses []Response
	traffic := c.withLibrary(ctx, true, func(ctx context.Context, l Library) { responses = l.Batch(ctx, k.name, lines) })
	for i, r := range responses {
		c.checkEditResult(k, r, traffic)
		c.finishEdit(k, edits[i], r.outcome())
	}
}

func (c *client) checkEditResult(k *editedKey, r Response, traffic Traffic) {
	if r.outcome() != acknowledged && c.w.opts.Healthy() && !traffic.HasLoss {
		c.w.violation(Available, "%s: a call of the library has failed: %v", k.name, r)
	}
}

// verifyEditedKey compares the value on each host with the one on one machine.
func (w *Workload) verifyEditedKey(ctx context.Context, k *editedKey, hosts []string) {
	q := Request{Method: http.MethodGet, Path: "/v1/history/" + Keyspace + "/" + k.name + "?limit=1000"}
	history := q.Send(ctx, w.opts.Transport, hosts[0])
	if history.Status != http.StatusOK {
		w.violation(Available, "the history of %s: %v", k.name, history)
		return
	}
	for _, host := range hosts {
		w.verifier.pinned = host
		s := w.verifier.readEditedKey(ctx, basis{key: k.name})
		if s == nil {
			w.violation(Heals, "%s has no single value on %s", k.name, host)
			return
		}
		if err := k.Check(history.Body, s.Document); err != nil {
			w.violation(OneMachine, "%s via %s: %v", k.name, host, err)
			return
		}
	}
	w.count(func(s *Stats) { s.EditedKeys++ })
}
