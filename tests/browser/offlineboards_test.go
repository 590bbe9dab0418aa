package browser

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/sim/serial"
	"dynamo/tests/testcluster"
)

// boardValue is a serial.Document whose items are the entries of a list.
type boardValue struct {
	serial.Document
	Entries []boardEntry `json:"items"`
}

type boardEntry struct {
	ID int `json:"id"`
}

func parseBoard(t *testing.T, value []byte) serial.Document {
	t.Helper()
	var v boardValue
	if len(value) > 0 {
		assert.OK(t, json.Unmarshal(value, &v))
	}
	for _, e := range v.Entries {
		v.Items = append(v.Items, e.ID)
	}
	return v.Document
}

func encodeBoard(t *testing.T, d serial.Document) []byte {
	v := boardValue{Document: d, Entries: []boardEntry{}}
	for _, id := range d.Items {
		v.Entries = append(v.Entries, boardEntry{id})
	}
	value, err := json.Marshal(v)
	assert.OK(t, err)
	return value
}

// boards are edited by the devices and by a server, followed by a watcher, and compared with one machine.
type boards struct {
	t       *testing.T
	s       *site
	devices []*device
	random  *rand.Rand
	byKey   map[string]*serial.Key
	edits   int
	watched sync.Map
}

// The server edits these boards only before the backup, so a restore loses nothing that the devices cannot send again.
const ownPrefix, ownBoards = "boards/own-", 3

// startBoards creates the first boards, and waits until the devices have them.
func (s *site) startBoards(t *testing.T, devices []*device, seed uint64) *boards {
	b := &boards{t: t, s: s, devices: devices, random: rand.New(rand.NewPCG(seed, 1)), byKey: map[string]*serial.Key{}}
	for i := range ownBoards {
		b.save(b.openForm(fmt.Sprint(ownPrefix, i)), true)
	}
	for _, d := range devices {
		for _, p := range d.tabs {
			p.waitForValue(`() => String(boards.values.size)`, fmt.Sprint(ownBoards))
		}
	}
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	t.Cleanup(func() {
		stop()
		wg.Wait()
	})
	wg.Go(func() { b.watch(ctx) })
	return b
}

func (b *boards) watch(ctx context.Context) {
	for e, err := range b.s.client.Watch(ctx, "docs", client.WatchOptions{Prefix: "boards/", Snapshot: true, Values: true}) {
		switch {
		case err != nil && ctx.Err() == nil:
			b.t.Errorf("the watch has ended: %v", err)
		case e.Type == client.EventReset:
			b.watched.Clear()
		case e.Type == client.EventChange:
			b.watched.Store(e.Key, e.Value.Bytes)
		}
	}
}

// change records a write that adds to the counter, and adds or removes an entry.
func (b *boards) change(key, label string, base serial.Document, setsNote bool) serial.Request {
	b.edits++
	d := base.Clone()
	if d.Marks == nil {
		d.Marks = map[int]int{}
	}
	d.Marks[b.edits] = 1
	d.Count += b.random.IntN(9) - 4
	if i := b.random.IntN(len(d.Items) + 2); i < len(d.Items) {
		d.Items = slices.Delete(d.Items, i, i+1)
	} else {
		d.Items = append(d.Items, b.edits)
	}
	if setsNote {
		d.Note = b.edits
	}
	w := serial.Request{Number: b.edits, Base: base, Value: d, Label: label}
	b.byKey[key].Add(w)
	return w
}

// form is a board that the server has read or written, with its context.
type form struct {
	key, context string
	serial.Document
}

func (b *boards) openForm(key string) *form {
	if b.byKey[key] == nil {
		b.byKey[key] = &serial.Key{}
	}
	var v client.Value
	testcluster.Eventually(b.t, "a read of "+key, func() (err error) {
		v, err = b.s.client.Get(b.t.Context(), "docs", key, client.CallOptions{})
		return err
	})
	return &form{key, v.Context, parseBoard(b.t, v.Bytes)}
}

func (b *boards) save(f *form, setsNote bool) {
	w := b.change(f.key, "put", f.Document, setsNote)
	o, sent := client.CallOptions{Context: f.context, ContentType: "application/json"}, time.Now()
	testcluster.Eventually(b.t, "a write of "+f.key, func() (err error) {
		f.context, err = b.s.client.Put(b.t.Context(), "docs", f.key, encodeBoard(b.t, w.Value), o)
		return err
	})
	f.Document = w.Value
	b.byKey[f.key].AddAttempt(w.Number, serial.Attempt{Sent: sent, Answered: time.Now(), Outcome: serial.Acknowledged})
}

// editBoard makes the change from one board to another on the copy that the tab has now. It returns that copy
// before and after.
const editBoard = `async (key, from, to) => {
	let base, value;
	await boards.edit(key, (board) => {
		base = JSON.stringify(board);
		const lacks = ({ items }) => (entry) => !items.some(({ id }) => id === entry.id);
		const removed = { items: from.items.filter(lacks(to)) };
		board.items = [...board.items.filter(lacks(removed)), ...to.items.filter(lacks(from))];
		board.count += to.count - from.count;
		board.marks[Math.max(...Object.keys(to.marks))] = 1;
		if (to.note !== from.note) board.note = to.note;
		value = JSON.stringify(board);
	});
	return [base, value];
}`

// editOnDevice edits one of the keys in a random tab, if that has it.
func (b *boards) editOnDevice(keys ...string) {
	i := b.random.IntN(len(b.devices))
	p, key := b.devices[i].tabs[b.random.IntN(len(b.devices[i].tabs))], keys[b.random.IntN(len(keys))]
	shown := call[string](p, `(key) => JSON.stringify(boards.values.get(key)) ?? ''`, key)
	if shown == "" {
		return
	}
	w := b.change(key, fmt.Sprint("device ", i), parseBoard(b.t, []byte(shown)), b.random.IntN(2) == 0)
	edited := time.Now()
	values := call[[]string](p, editBoard, key, json.RawMessage(encodeBoard(b.t, w.Base)), json.RawMessage(encodeBoard(b.t, w.Value)))
	w.Base, w.Value = parseBoard(b.t, []byte(values[0])), parseBoard(b.t, []byte(values[1]))
	b.byKey[key].Add(w) // The copy may have changed since it was shown.
	b.byKey[key].AddAttempt(w.Number, serial.Attempt{Sent: edited, Outcome: serial.Acknowledged})
}

// work makes a new board, on which a clerk sets the note before a till does, and then saves something else. The devices
// edit the earlier boards.
func (b *boards) work() {
	keys := slices.Sorted(maps.Keys(b.byKey))
	for range 4 {
		b.editOnDevice(keys...)
		b.editOnDevice(keys[:ownBoards]...)
	}
	key := fmt.Sprint("boards/shared-", len(keys))
	b.save(b.openForm(key), false)
	clerk, till := b.openForm(key), b.openForm(key)
	b.save(clerk, true)
	b.save(till, true)
	b.save(clerk, false)
}

// check compares the store, the watcher and each tab with one machine. The devices must have sent their edits.
func (b *boards) check() {
	for key := range b.byKey {
		b.compare(key)
	}
}

// checkRestored expects the devices to have sent again what a restore has lost, with the result that it had before.
func (b *boards) checkRestored() {
	for key := range b.byKey {
		if strings.HasPrefix(key, ownPrefix) {
			b.compare(key)
		}
	}
}

func (b *boards) compare(key string) {
	sent := time.Now()
	stored := b.openForm(key).Document
	if err := b.byKey[key].Check(serial.Result{Document: stored, Sent: sent, Answered: time.Now()}); err != nil {
		b.t.Errorf("%s: %v", key, err)
	}
	expect := func(holder string, value func() []byte) {
		testcluster.Eventually(b.t, holder+" has "+key, func() error {
			if got := parseBoard(b.t, value()); got.String() != stored.String() {
				return fmt.Errorf("got %v, want %v", got, stored)
			}
			return nil
		})
	}
	expect("the watcher", func() []byte {
		value, _ := b.watched.Load(key)
		bytes, _ := value.([]byte)
		return bytes
	})
	for _, d := range b.devices {
		for _, p := range d.tabs {
			expect("a tab", func() []byte {
				return []byte(call[string](p, `(key) => JSON.stringify(boards.values.get(key)) ?? ''`, key))
			})
		}
	}
}

// changeResolver uploads rules that differ only for a field that no document has.
func (b *boards) changeResolver() {
	upload := client.Upload{Rules: []byte(siteRules + "tags: set\n")}
	_, err := b.s.client.UploadResolver(b.t.Context(), "docs", upload)
	assert.OK(b.t, err)
}
