package serial

import (
	"slices"
	"testing"
	"time"
)

var epoch = time.Unix(1_800_000_000, 0)

func at(seconds int) time.Time { return epoch.Add(time.Duration(seconds) * time.Second) }

// attempt takes a tenth of a second.
func attempt(second int, o Outcome) Attempt {
	return Attempt{at(second), at(second).Add(100 * time.Millisecond), o}
}

// doc has the count and the marks of some requests, each of which has added its number.
func doc(status int, marks ...int) Document {
	d := Document{Status: status, Marks: map[int]int{}}
	for _, number := range marks {
		d.Count += number
		d.Marks[number]++
	}
	return d
}

func (d Document) withItems(items ...int) Document {
	d.Items = items
	return d
}

// request is acknowledged at ten times its number in seconds, just after its read.
func request(number int, kind Kind, base, value Document) Request {
	attempts := []Attempt{attempt(10*number, Acknowledged)}
	return Request{Number: number, Kind: kind, Base: base, Value: value, ReadAt: at(10*number - 1), attempts: attempts}
}

func put(number int, base, value Document) Request { return request(number, Change, base, value) }

func operation(number int, b Body) Request {
	r := request(number, Operation, Document{}, Document{})
	r.Body = b
	return r
}

func add(number int) Request { return operation(number, Body{Add: number}) }

func remove(number int, base Document) Request { return request(number, Delete, base, Document{}) }

func removeAll(number int) Request { return request(number, DeleteAll, Document{}, Document{}) }

func replace(number int, base, value Document) Request {
	return request(number, Replacement, base, value)
}

func (r Request) ttl(seconds int) Request {
	r.TTL = new(time.Duration(seconds) * time.Second)
	return r
}

func (r Request) meta(text string) Request {
	r.Meta = &text
	return r
}

func (r Request) havingRead(deadline int) Request {
	r.ReadDeadline = at(deadline)
	return r
}

func (r Request) after(number int) Request {
	r.Follows = number
	return r
}

func (r Request) sent(attempts ...Attempt) Request {
	r.attempts = attempts
	return r
}

func (r Request) markedExpired() Request {
	r.IsMarkedExpired = true
	return r
}

func (r Request) keptIfStale() Request {
	r.KeepsStale = true
	return r
}

func (r Request) unordered() Request {
	r.IsUnordered = true
	return r
}

func values(documents ...Document) (results []Result) {
	for _, d := range documents {
		results = append(results, Result{Document: d})
	}
	return results
}

func TestCheck(t *testing.T) {
	const open, paid, hold, hour = 1, 2, 3, 3600
	var none Document
	first := doc(open, 1)
	create := put(1, none, first)
	expiring := func(d Document, deadline int) Result { return Result{Document: d, Deadline: at(deadline)} }
	typo := []Request{create, put(2, first, doc(paid, 1, 2)), put(3, first, doc(hold, 1, 3))}
	correction := put(4, doc(hold, 1, 3), doc(open, 1, 3, 4))
	lostAnswer := operation(2, Body{Status: paid}).sent(attempt(20, Unknown), attempt(45, Acknowledged))
	lateKeeper := put(2, first, doc(open, 1, 2)).havingRead(15).sent(attempt(20, Unknown), attempt(21, Acknowledged))
	retried := put(2, first, doc(paid, 1, 2)).sent(attempt(20, Acknowledged), attempt(45, Acknowledged))

	for _, c := range []struct {
		name         string
		requests     []Request
		isQuiet      bool
		right, wrong []Result
	}{
		{
			name:     "later change wins, and each counts once",
			requests: typo,
			right:    values(doc(hold, 1, 2, 3)), wrong: values(doc(paid, 1, 2, 3), doc(hold, 1, 3), doc(hold, 1, 2, 2, 3), none),
		},
		{
			name:     "overlapping requests have either order",
			requests: []Request{create, typo[1].sent(attempt(30, Acknowledged)), typo[2]},
			right:    values(doc(hold, 1, 2, 3), doc(paid, 1, 2, 3)), wrong: values(doc(open, 1, 2, 3)),
		},
		{
			name:     "request follows what it has seen",
			requests: []Request{create, typo[1], put(3, doc(paid, 1, 2), doc(hold, 1, 2, 3)).sent(attempt(20, Acknowledged))},
			right:    values(doc(hold, 1, 2, 3)), wrong: values(doc(paid, 1, 2, 3)),
		},
		{
			name:     "PUT of the value that it has read changes nothing",
			requests: []Request{create, typo[1], put(3, first, doc(open, 1, 3))},
			right:    values(doc(paid, 1, 2, 3)), wrong: values(doc(open, 1, 2, 3)),
		},
		{
			name:     "PATCH restates a field",
			requests: []Request{create, operation(2, Body{Status: paid}), operation(3, Body{Status: open})},
			right:    values(first), wrong: values(doc(paid, 1)),
		},
		{
			name:     "alarm is raised again",
			requests: []Request{put(1, none, first.withItems(-1)), operation(2, Body{Remove: []int{-1}}), operation(3, Body{Insert: []int{-1}})},
			right:    values(first.withItems(-1)), wrong: values(first),
		},
		{
			name:     "item is removed where it is missing",
			requests: []Request{create, operation(2, Body{Insert: []int{-1}}), operation(3, Body{Remove: []int{-1}})},
			right:    values(first), wrong: values(first.withItems(-1)),
		},
		{
			name:     "key is deleted and created for a new owner",
			requests: []Request{create.meta("old").ttl(hour), add(2), removeAll(3), add(4)},
			right:    values(doc(0, 4)),
			wrong:    []Result{{Document: doc(0, 2, 4)}, {Document: doc(0, 4), Meta: "old"}, expiring(doc(0, 4), 10+hour)},
		},
		{
			name:     "PUT meets a deleted value",
			requests: []Request{create, removeAll(2), put(3, first, doc(open, 1, 3))},
			right:    values(doc(0, 3)), wrong: values(doc(open, 1, 3), none),
		},
		{
			name:     "delete with a context keeps what it has not seen",
			requests: []Request{create, put(2, first, doc(paid, 1, 2).withItems(2)), remove(3, first)},
			right:    values(doc(paid, 2).withItems(2)), wrong: values(none, doc(0, 2).withItems(2), doc(paid, 2), doc(paid, 1, 2).withItems(2)),
		},
		{
			name:     "delete keeps a PATCH that it has not seen",
			requests: []Request{create, operation(2, Body{Status: paid}), remove(3, first)},
			right:    values(doc(paid)), wrong: values(none),
		},
		{
			name:     "delete removes a PATCH that it has seen",
			requests: []Request{create, operation(2, Body{Status: paid}), remove(3, doc(paid, 1))},
			right:    values(none), wrong: values(doc(paid)),
		},
		{
			name:     "overwritten status does not return",
			requests: append(slices.Clip(typo), remove(4, doc(hold, 1, 3))),
			right:    values(doc(0, 2)), wrong: values(doc(paid, 2)),
		},
		{
			name:     "replacement keeps what it has not seen",
			requests: []Request{create, typo[1], replace(3, first, doc(hold, 3))},
			right:    values(doc(hold, 2, 3)), wrong: values(doc(hold, 3), doc(paid, 2, 3), doc(hold, 1, 2, 3)),
		},
		{
			name:     "newest replacement wins",
			requests: []Request{create, replace(2, first, doc(paid, 2)), replace(3, first, doc(open, 3))},
			right:    values(doc(open, 3)), wrong: values(doc(paid, 2), doc(paid, 3), doc(open, 2, 3)),
		},
		{
			name:     "replacement beats a delete",
			requests: []Request{create, replace(2, first, doc(paid, 2)), remove(3, first)},
			right:    values(doc(paid, 2)), wrong: values(none),
		},
		{
			name:     "wallet is made paid, and then a trial",
			requests: []Request{create, add(2).ttl(0).meta("paid"), add(3).ttl(hour).meta("trial"), add(4)},
			right:    []Result{{Document: doc(open, 1, 2, 3, 4), Deadline: at(30 + hour), Meta: "trial"}},
			wrong:    []Result{{Document: doc(open, 1, 2, 3, 4), Meta: "trial"}, {Document: doc(open, 1, 2, 3, 4), Deadline: at(30 + hour), Meta: "paid"}},
		},
		{
			name:     "renewal on the other side keeps the value",
			requests: []Request{create.ttl(25), add(2).ttl(hour), add(3), add(4)},
			right:    []Result{expiring(doc(open, 1, 2, 3, 4), 20+hour)},
			wrong:    []Result{expiring(doc(open, 1, 2, 4), 20+hour), {Document: doc(0, 4)}},
		},
		{
			name:     "deadline removes all that is before it",
			requests: []Request{create.meta("old"), add(2).ttl(15), add(3), add(4)},
			right:    values(doc(0, 4)), wrong: values(doc(open, 1, 2, 3, 4), doc(open, 1, 3, 4), doc(0, 3, 4)),
		},
		{
			name:     "deadline passes before the read",
			requests: []Request{create, add(2).ttl(15)},
			right:    values(none), wrong: []Result{expiring(doc(open, 1, 2), 35), {Document: first}},
		},
		{
			name:     "deadline passes during a request",
			requests: []Request{create.ttl(10), add(2).ttl(0)},
			right:    values(doc(0, 2), doc(open, 1, 2)), wrong: values(none),
		},
		{
			name:     "marked retry keeps a deadline that has passed",
			requests: []Request{create.ttl(5), lateKeeper.markedExpired()},
			right:    values(none, doc(0, 2)), wrong: values(first),
		},
		{
			name:     "retry does not vanish without a mark",
			requests: []Request{create.ttl(5), lateKeeper},
			right:    values(doc(0, 2), doc(open, 1, 2)), wrong: values(none),
		},
		{
			name:     "first attempt does not bring back an expired value",
			requests: []Request{create.ttl(5), put(2, first, doc(open, 1, 2)).ttl(0)},
			right:    values(doc(0, 2)), wrong: values(doc(open, 1, 2)),
		},
		{
			name:     "stale write that is kept stores its value after an expiry",
			requests: []Request{create.ttl(5), put(2, first, doc(open, 1, 2)).ttl(0).keptIfStale()},
			right:    values(doc(0, 2), doc(open, 1, 2)), wrong: values(none, first),
		},
		{
			name:     "retry does not bring back a deleted value",
			requests: []Request{create, removeAll(3).sent(attempt(15, Acknowledged)), lateKeeper},
			right:    values(doc(0, 2)), wrong: values(doc(open, 1, 2)),
		},
		{
			name:     "mark is no excuse before the deadline",
			requests: []Request{create.ttl(hour), lateKeeper.markedExpired()},
			right:    []Result{expiring(doc(open, 1, 2), 10+hour)}, wrong: []Result{expiring(first, 10+hour), {}},
		},
		{
			name:     "PUT keeps what the key has at its time",
			requests: []Request{create.ttl(hour).meta("old"), add(2).ttl(2 * hour).meta("new"), put(3, first, doc(open, 1, 3)).havingRead(10 + hour)},
			right:    []Result{{Document: doc(open, 1, 2, 3), Deadline: at(20 + 2*hour), Meta: "new"}},
			wrong:    []Result{{Document: doc(open, 1, 2, 3), Deadline: at(10 + hour), Meta: "new"}, {Document: doc(open, 1, 2, 3), Deadline: at(20 + 2*hour), Meta: "old"}},
		},
		{
			name: "form renews the deadline that it has kept, after a response has shown a longer one",
			requests: []Request{
				create.ttl(hour), add(2).ttl(720 * hour), put(3, first, doc(open, 1, 3)).havingRead(10 + hour),
				put(4, doc(open, 1, 3), doc(open, 1, 3, 4)).after(3).ttl(hour).havingRead(20 + 720*hour),
			},
			right: []Result{expiring(doc(open, 1, 2, 3, 4), 20+720*hour)}, wrong: []Result{expiring(doc(open, 1, 2, 3, 4), 10+hour)},
		},
		{
			name: "form shortens the deadline that it has kept",
			requests: []Request{
				create.ttl(2 * hour), add(2).ttl(720 * hour), put(3, first, doc(open, 1, 3)).havingRead(10 + 2*hour),
				put(4, doc(open, 1, 3), doc(open, 1, 3, 4)).after(3).ttl(hour).havingRead(20 + 720*hour),
			},
			right: []Result{expiring(doc(open, 1, 2, 3, 4), 40+hour)}, wrong: []Result{expiring(doc(open, 1, 2, 3, 4), 20+720*hour)},
		},
		{
			name:     "parallel save does not undo remember me",
			requests: []Request{create.ttl(hour), add(2).ttl(720 * hour), put(3, first, doc(open, 1, 3)).ttl(hour).havingRead(10 + hour)},
			right:    []Result{expiring(doc(open, 1, 2, 3), 20+720*hour)}, wrong: []Result{expiring(doc(open, 1, 2, 3), 30+hour)},
		},
		{
			name:     "PUT shortens the deadline that it has read",
			requests: []Request{create.ttl(2 * hour), add(2).ttl(720 * hour), put(3, first, doc(open, 1, 3)).ttl(hour).havingRead(10 + 2*hour)},
			right:    []Result{expiring(doc(open, 1, 2, 3), 30+hour)}, wrong: []Result{expiring(doc(open, 1, 2, 3), 20+720*hour)},
		},
		{
			name:     "corrected typo is one change",
			requests: append(slices.Clip(typo), correction.after(3)), isQuiet: true,
			right: values(doc(paid, 1, 2, 3, 4)), wrong: values(doc(open, 1, 2, 3, 4)),
		},
		{
			name:     "busy key may merge each save",
			requests: append(slices.Clip(typo), correction.after(3)),
			right:    values(doc(paid, 1, 2, 3, 4), doc(open, 1, 2, 3, 4)), wrong: values(doc(hold, 1, 2, 3, 4)),
		},
		{
			name:     "fresh read ends a run",
			requests: append(slices.Clip(typo), correction), isQuiet: true,
			right: values(doc(open, 1, 2, 3, 4)), wrong: values(doc(paid, 1, 2, 3, 4)),
		},
		{
			name:     "another write ends a run",
			requests: append(slices.Clip(typo), add(5).sent(attempt(35, Acknowledged)), correction.after(3)), isQuiet: true,
			right: values(doc(open, 1, 2, 3, 4, 5)), wrong: values(doc(paid, 1, 2, 3, 4, 5)),
		},
		{
			name:     "each save of a run sets its attributes",
			requests: []Request{create, typo[1], typo[2].meta("draft"), correction.after(3)}, isQuiet: true,
			right: []Result{{Document: doc(paid, 1, 2, 3, 4), Meta: "draft"}}, wrong: values(doc(paid, 1, 2, 3, 4)),
		},
		{
			name:     "attempt that may not be stored",
			requests: []Request{create, lostAnswer, operation(3, Body{Status: hold})},
			right:    values(doc(hold, 1), doc(paid, 1)), wrong: values(first),
		},
		{
			name:     "retry that is recognized has no effect",
			requests: []Request{create, lostAnswer.sent(attempt(20, Acknowledged), attempt(45, Replayed)), operation(3, Body{Status: hold})},
			right:    values(doc(hold, 1)), wrong: values(doc(paid, 1)),
		},
		{
			name:     "first attempt that no write has seen may yield",
			requests: []Request{create, retried, typo[2]},
			right:    values(doc(hold, 1, 2, 3), doc(paid, 1, 2, 3)), wrong: values(doc(paid, 1, 2, 2, 3)),
		},
		{
			name:     "first attempt that a write has seen counts",
			requests: []Request{create, retried, typo[2], put(4, doc(paid, 1, 2), doc(paid, 1, 2, 4)).sent(attempt(50, Acknowledged))},
			right:    values(doc(hold, 1, 2, 3, 4)), wrong: values(doc(paid, 1, 2, 3, 4)),
		},
		{
			name:     "unknown and refused requests",
			requests: []Request{create, add(2).sent(attempt(20, Unknown)), add(3).sent(attempt(30, Refused))},
			right:    values(first, doc(open, 1, 2)), wrong: values(doc(open, 1, 3)),
		},
		{
			name:     "earlier format has no order",
			requests: []Request{create, typo[1].unordered(), typo[2]},
			right:    values(doc(paid, 1, 2, 3)), wrong: values(doc(hold, 1, 3)),
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			var k Key
			for _, r := range c.requests {
				k.Add(r)
			}
			if c.isQuiet {
				k.SetQuiet()
			}
			for i, got := range slices.Concat(c.right, c.wrong) {
				got.Sent, got.Answered = at(100), at(101)
				if err, isRight := k.Check(got), i < len(c.right); (err == nil) != isRight {
					t.Errorf("%+v: got error %v, want it accepted: %t", got, err, isRight)
				}
			}
		})
	}
}
