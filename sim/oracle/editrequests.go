package oracle

// This file has the requests for edited keys.

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"dynamo/sim/serial"
)

const (
	// The items from -1 to -pinnedItems are added and removed again and again. All others are the number of a request.
	pinnedItems = 2
	// statuses is the number of values of the status.
	statuses = 3
	// editMeta is the name of the metadata.
	editMeta = "tag"
	// longTTL outlasts a run.
	longTTL = 1000 * time.Hour
)

// newEdit returns a request that is based on s, and keeps the deadline and the metadata.
func (c *client) newEdit(k *editedKey, label string, kind serial.Kind, s *editedCopy) serial.Request {
	return serial.Request{
		Number: int(k.numbers.Add(1)), Kind: kind, Label: fmt.Sprintf("c%d %s", c.id, label), IsUnordered: k.isUnordered,
		Base: s.Document, ReadAt: s.Answered, ReadDeadline: s.Deadline, Follows: s.follows, KeepsStale: c.w.opts.KeepsStaleWrites,
	}
}

// newAddition returns an operation that adds to the counter, and adds an item or removes one of s.
func (c *client) newAddition(k *editedKey, label string, s *editedCopy) serial.Request {
	r := c.newEdit(k, label, serial.Operation, s)
	r.Body.Add = 1 + c.rng.IntN(9)
	if !k.losesValue() && c.chance(0.4) {
		r.Body.Add = -r.Body.Add
	}
	if i := c.rng.IntN(len(s.Items) + 2); i >= len(s.Items) {
		r.Body.Insert = []int{r.Number}
	} else if s.Items[i] > 0 {
		r.Body.Remove = []int{s.Items[i]}
	}
	return r
}

// newChangeOf returns a change that does what newAddition does, and may also overwrite fields.
func (c *client) newChangeOf(k *editedKey, label string, s *editedCopy) serial.Request {
	r := c.newAddition(k, label, s)
	d := s.Clone()
	if d.Marks == nil {
		d.Marks = map[int]int{}
	}
	d.Marks[r.Number], d.Count = 1, d.Count+r.Body.Add
	toggled := slices.Concat(r.Body.Insert, r.Body.Remove)
	if c.chance(0.5) && !(k.isUnordered && k.resets) {
		toggled = append(toggled, c.pinnedItem())
	}
	for _, item := range toggled {
		if i := slices.Index(d.Items, item); i >= 0 {
			d.Items = slices.Delete(d.Items, i, i+1)
		} else {
			d.Items = append(d.Items, item)
		}
	}
	if c.chance(0.3) {
		d.Note = r.Number
	}
	if c.chance(0.4) {
		d.Status = c.status()
	}
	r.Kind, r.Body, r.Value = serial.Change, serial.Body{}, d
	return r
}

func (c *client) pinnedItem() int { return -1 - c.rng.IntN(pinnedItems) }

func (c *client) status() int { return 1 + c.rng.IntN(statuses) }

// setAttributes may give a request a TTL and metadata.
func (c *client) setAttributes(k *editedKey, r *serial.Request, q *Request) {
	switch {
	case k.expires && c.chance(0.25):
		k.hasShortTTL.Store(true)
		r.TTL = new(time.Duration(1+c.rng.IntN(4)) * max(c.w.sharedThink()/4, 5*time.Millisecond).Truncate(time.Millisecond))
	case (k.expires || k.hasDeadlines) && c.chance(0.5):
		r.TTL = new(time.Duration(c.rng.IntN(4)) * longTTL)
	}
	if r.TTL != nil {
		q.TTL = r.TTL.String()
	}
	if k.hasMetadata && c.chance(0.4) {
		r.Meta = new(strconv.Itoa(r.Number))
		q.Meta = map[string]string{editMeta: *r.Meta}
	}
}

// setPutAttributes is like setAttributes. A PUT also clears each attribute that it neither sets nor keeps.
func (c *client) setPutAttributes(k *editedKey, r *serial.Request, q *Request, s *editedCopy) {
	c.setAttributes(k, r, q)
	var keep []string
	mayKeep := r.Kind == serial.Change && c.chance(0.7)
	switch {
	case r.TTL != nil:
	case !mayKeep:
		r.TTL = new(time.Duration(0))
	case s.Deadline.IsZero():
		keep = append(keep, "ttl")
	default:
		keep = append(keep, fmt.Sprint("ttl=", s.Deadline.Unix()))
	}
	switch {
	case r.Meta != nil:
	case !mayKeep:
		r.Meta = new("")
	default:
		keep = append(keep, "meta")
		if s.Meta != "" {
			q.Meta = map[string]string{editMeta: s.Meta}
		}
	}
	q.Keep = strings.Join(keep, ", ")
}

// sendEdit records and sends a request, and returns the last response.
func (c *client) sendEdit(ctx context.Context, k *editedKey, r serial.Request, b basis, q Request) Response {
	k.Add(r)
	if q.Method == http.MethodPut && !q.Replace {
		b.mayBeGone = k.hasShortTTL.Load
	}
	result := c.write(ctx, fmt.Sprintf("%s #%d", k.name, r.Number), b, q)
	for _, e := range result.exchanges {
		o := attemptOutcome(e.response)
		if o == serial.Acknowledged && e.response.Replayed {
			o = serial.Replayed
		}
		k.AddAttempt(r.Number, serial.Attempt{Sent: c.w.timeOf(e.at), Answered: c.w.timeOf(e.ended), Outcome: o})
	}
	k.noteMark(r.Number, result.last)
	c.w.countEdit(result.outcome)
	return result.last
}

// noteMark records what the response to a request has told its client.
func (k *editedKey) noteMark(number int, r Response) {
	if r.Inexact == "expired" {
		k.SetMarkedExpired(number)
	}
}

func attemptOutcome(r Response) serial.Outcome {
	return map[outcome]serial.Outcome{refused: serial.Refused, unknown: serial.Unknown, acknowledged: serial.Acknowledged}[r.outcome()]
}

func (w *Workload) countEdit(o outcome) {
	if o == acknowledged {
		w.count(func(s *Stats) { s.Edits++ })
	}
}

// editWithPuts saves a form several times, each time with the context of the previous response.
func (c *client) editWithPuts(ctx context.Context, k *editedKey, s *editedCopy) {
	for {
		s = c.save(ctx, k, c.newChangeOf(k, "put", s), s)
		if s == nil || !c.chance(c.mix.Chained) || !c.think(ctx) {
			return
		}
	}
}

// save sends a change as a PUT. If the last attempt has succeeded, it returns the copy for the next save.
func (c *client) save(ctx context.Context, k *editedKey, r serial.Request, s *editedCopy) *editedCopy {
	q := Request{Method: http.MethodPut, Context: s.context, Body: encode(r.Value)}
	c.setPutAttributes(k, &r, &q, s)
	next := *s
	next.at = c.w.opts.Elapsed()
	response := c.sendEdit(ctx, k, r, s.basis, q)
	if response.outcome() != acknowledged {
		return nil
	}
	next.context, next.chained, next.follows = response.Context, true, r.Number
	next.Document, next.Deadline, next.Meta = r.Value, response.Expires, q.Meta[editMeta]
	next.Answered = c.w.opts.Now()
	return &next
}

// correctTypo lets a form save a status and set it back, after another client has set one. No requests overlap.
func (c *client) correctTypo(ctx context.Context, k *editedKey) {
	// Siblings with different deadlines are merged at once, like those of a busy key.
	k.editMix = editMix{hasMetadata: k.hasMetadata}
	patient := *c
	patient.mix.Retries = 0
	saveStatus := func(s *editedCopy, status int) *editedCopy {
		if s == nil || !c.think(ctx) {
			return nil
		}
		r := patient.newChangeOf(k, "form", s)
		r.Value.Status = status
		return patient.save(ctx, k, r, s)
	}
	read := func() *editedCopy { return patient.readEditedKey(ctx, basis{key: k.name}) }
	saveStatus(read(), 1)
	form := read()
	saveStatus(read(), 2)
	saveStatus(saveStatus(form, 3), 1)
	if c.w.opts.Healthy() && (c.w.opts.HasFormat9 == nil || c.w.opts.HasFormat9()) {
		k.SetQuiet()
	}
}

// reset replaces or deletes what the client has read.
func (c *client) reset(ctx context.Context, k *editedKey, s *editedCopy) {
	r, q := c.newEdit(k, "delete", serial.Delete, s), Request{Method: http.MethodDelete, Context: s.context}
	n := r.Number
	switch {
	case c.chance(0.5):
		r.Kind, r.Label = serial.Replacement, fmt.Sprintf("c%d replace", c.id)
		r.Value = serial.Document{Count: 100 * n, Items: []int{n}, Marks: map[int]int{n: 1}, Note: n, Status: c.rng.IntN(statuses + 1)}
		q.Method, q.Body, q.Replace = http.MethodPut, encode(r.Value), true
		c.setPutAttributes(k, &r, &q, s)
	case c.chance(0.3):
		r.Label += " if it matches"
		q.Context, q.IfMatch, q.IdempotencyKey = "", s.etag, c.idempotencyKey()
	}
	c.sendEdit(ctx, k, r, s.basis, q)
}

func (c *client) editWithDelete(ctx context.Context, k *editedKey) {
	k.hasDeleteAll.Store(true)
	r := c.newEdit(k, "delete all", serial.DeleteAll, &editedCopy{})
	c.sendEdit(ctx, k, r, basis{key: k.name}, Request{Method: http.MethodDelete, IdempotencyKey: c.idempotencyKey()})
}

// operationOf returns a PATCH if the operation overwrites a field, and otherwise a POST.
func operationOf(r serial.Request) Request {
	b, op := r.Body, map[string]any{}
	if b.Note != 0 || b.Status != 0 {
		patch := struct {
			Note   int `json:"note,omitempty"`
			Status int `json:"status,omitempty"`
		}{b.Note, b.Status}
		return Request{Method: http.MethodPatch, ContentType: "application/merge-patch+json", Body: encode(patch)}
	}
	if b.Add != 0 {
		op["add"] = map[string]int{"count": b.Add, fmt.Sprint("marks.", r.Number): 1}
	}
	for verb, items := range map[string][]int{"insert": b.Insert, "remove": b.Remove} {
		if len(items) > 0 {
			op[verb] = map[string][]int{"items": items}
		}
	}
	return Request{Method: http.MethodPost, Body: encode(op)}
}

func (c *client) sendOperation(ctx context.Context, k *editedKey, r serial.Request, b basis) {
	q := operationOf(r)
	q.Context, q.IdempotencyKey = b.context, c.idempotencyKey()
	// The contract does not say whether a removal creates a value, which would then have its attributes.
	if r.Body.Add != 0 || len(r.Body.Remove) == 0 {
		c.setAttributes(k, &r, &q)
	}
	c.sendEdit(ctx, k, r, b, q)
}

func (c *client) editWithOperation(ctx context.Context, k *editedKey, s *editedCopy) {
	c.sendOperation(ctx, k, c.newAddition(k, "operation", s), s.basis)
}

func (c *client) editWithPatch(ctx context.Context, k *editedKey) {
	r := c.newEdit(k, "patch", serial.Operation, &editedCopy{})
	r.Body.Note = r.Number
	c.sendOperation(ctx, k, r, basis{key: k.name})
}

// restate sends an operation that changes nothing if its node already has the result.
func (c *client) restate(ctx context.Context, k *editedKey) {
	r := c.newEdit(k, "restating operation", serial.Operation, &editedCopy{})
	switch c.rng.IntN(3) {
	case 0:
		r.Body.Insert = []int{-1}
	case 1:
		r.Body.Remove = []int{-1}
	default:
		r.Body.Status = 1 + c.rng.IntN(2)
	}
	c.sendOperation(ctx, k, r, basis{key: k.name})
}

// restateInTurn sends only such operations, one after the other, so that nothing hides the order of a fork.
func (c *client) restateInTurn(ctx context.Context, k *editedKey) {
	const count = 10
	k.editMix = editMix{restates: true}
	for i := 0; i < count && c.sleep(ctx, c.w.sharedThink()/8); i++ {
		c.restate(ctx, k)
	}
}

// editOffline acts as a device, which sends its edits late and in their order, and only to a majority.
func (c *client) editOffline(ctx context.Context, k *editedKey) {
	b := basis{key: k.name, needsMajority: true}
	s := c.readEditedKey(ctx, b)
	if s == nil || !c.sleep(ctx, 2*c.w.sharedThink()) {
		return
	}
	for range 1 + c.rng.IntN(3) {
		r := c.newChangeOf(k, "offline edit", s)
		body := map[string]any{"value_base64": encode(r.Value), "content_type": "application/json"}
		if s.isFound {
			body["base_base64"] = encode(r.Base)
		}
		q := Request{Method: http.MethodPost, ContentType: "application/vnd.dynamo.change+json", IdempotencyKey: c.idempotencyKey(), Body: encode(body)}
		if c.sendEdit(ctx, k, r, b, q).outcome() != acknowledged {
			return
		}
		s.Document, s.Answered, s.isFound = r.Value, c.w.opts.Now(), true
	}
}

// editWithUpdate calls the update of a shipped client. Only the last run of its function may take effect. It
// sets no attribute, not even if it creates the value.
func (c *client) editWithUpdate(ctx context.Context, k *editedKey) {
	var r serial.Request
	var sent time.Time
	change := func(read Response) ([]byte, error) {
		s := c.w.copyOf(&exchange{label: k.name, response: read, ended: c.w.opts.Elapsed()})
		c.think(ctx)
		r, sent = c.newChangeOf(k, "update", s), c.w.opts.Now()
		k.Add(r)
		return encode(r.Value), nil
	}
	var response Response
	traffic := c.withLibrary(ctx, true, func(ctx context.Context, l Library) { response = l.Update(ctx, k.name, change) })
	c.finishLibraryEdit(k, r.Number, sent, response, traffic)
}

func (c *client) editWithBatch(ctx context.Context, k *editedKey) {
	var numbers []int
	var lines []Request
	for range 2 + c.rng.IntN(2) {
		r := c.newAddition(k, "batch", &editedCopy{})
		k.Add(r)
		numbers, lines = append(numbers, r.Number), append(lines, operationOf(r))
	}
	var responses []Response
	sent := c.w.opts.Now()
	traffic := c.withLibrary(ctx, true, func(ctx context.Context, l Library) { responses = l.Batch(ctx, k.name, lines) })
	for i, response := range responses {
		c.finishLibraryEdit(k, numbers[i], sent, response, traffic)
	}
}

// finishLibraryEdit records the attempts of a call, each of which may have been at any time during it. number is 0 if the
// call has made no request.
func (c *client) finishLibraryEdit(k *editedKey, number int, sent time.Time, r Response, traffic Traffic) {
	if r.outcome() != acknowledged && c.w.opts.Healthy() && !traffic.HasLoss {
		c.w.violation(Available, "%s: a call of the library has failed: %v", k.name, r)
	}
	if number == 0 {
		return
	}
	for range min(max(traffic.Writes, 1), 2) {
		k.AddAttempt(number, serial.Attempt{Sent: sent, Answered: c.w.opts.Now(), Outcome: attemptOutcome(r)})
	}
	k.noteMark(number, r)
	c.w.countEdit(r.outcome())
}
