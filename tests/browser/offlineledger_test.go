package browser

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/internal/testenv"
	"dynamo/tests/testcluster"
	"dynamo/tests/testissuer"
)

// device is a browser profile whose tabs share their collections.
type device struct {
	tabs   []*tab
	cables []*cable
}

// openLedger opens the collections in a tab. The tab notes every entry that it shows, also across reloads. A sale
// creates a document, and adds its entry to two that are never deleted.
const openLedger = `
window.docs = await openAll('ledger/');
[window.sales, window.stock] = [await openAll('sales/'), await openAll('stock/')];
window.boards = await openAll('boards/');
window.all = [docs, sales, stock, boards];
window.idsOf = (values) => [...values].flatMap((value) => value?.items.map(({ id }) => id) ?? []);
const note = () => { for (const id of idsOf(docs.values.values())) localStorage[id] = 'seen'; };
docs.subscribe(note);
note();
window.saleOf = (id) => {
	const add = (old) => ({ title: 'sold', count: (old?.count ?? 0) + 1, items: [...(old?.items ?? []), { id }] });
	return [[stock, 'stock/tea', add], [sales, 'sales/' + id, add], [stock, 'stock/cups', add]];
};`

// ledgerStep makes one change, and returns its key. It returns "" if there is no document, or the call fails.
const ledgerStep = `async (action, id, pick) => {
	const key = action === 'create' ? 'ledger/' + id : [...docs.values.keys()][pick % docs.values.size];
	if (!key) return '';
	const add = (value) => { value.count++; value.items.push({ id }); };
	const change = {
		create: () => docs.edit(key, () => ({ title: id, count: 1, items: [{ id }] })),
		edit: () => docs.edit(key, add),
		sell: () => editTogether([...saleOf(id), [docs, key, add]]),
		decline: () => editTogether([...saleOf('declined'), [docs, key, () => { throw new Error('no credit'); }]]),
		delete: () => docs.delete(key),
	}[action];
	return change().then(() => key, () => '');
}`

// sellUntilReload goes on selling after it has returned. The IDs of these sales begin with its argument.
const sellUntilReload = `async (id) => {
	await editTogether(saleOf(id));
	(async () => { for (let i = 0; i < 50; i++) await editTogether(saleOf(id + '-' + i)); })();
	return true;
}`

// ledger has the changes that the devices have accepted.
type ledger struct {
	entries  map[string][]string  // by key
	deleters map[string][]*device // by key
	sales    []string
}

// TestOfflineLedger creates, edits and deletes documents in the tabs of two devices, while nodes and networks fail.
// Each entry must be stored once, be reported as refused, or be deleted by a device that has shown it.
// Each sale must be whole, and each board as on one machine. That holds through a change of user and of the resolver, and
// the restore of a lost cluster.
func TestOfflineLedger(t *testing.T) {
	s := startSiteWithUsers(t)
	devices := []*device{s.newDevice(t), s.newDevice(t)}
	seed := testenv.FirstSeed(t)
	random := rand.New(rand.NewPCG(seed, 0))
	l := ledger{entries: map[string][]string{}, deleters: map[string][]*device{}}
	boards := s.startBoards(t, devices, seed)
	steps := 0
	trade := func() {
		for range 25 {
			steps++
			d, id := devices[random.IntN(len(devices))], fmt.Sprint("e", steps)
			actions := []string{"create", "create", "edit", "edit", "edit", "edit", "edit", "delete", "sell", "sell", "decline"}
			action := actions[random.IntN(len(actions))]
			key := call[string](d.tabs[random.IntN(len(d.tabs))], ledgerStep, action, id, random.IntN(1000))
			if key != "" && action == "delete" {
				l.deleters[key] = append(l.deleters[key], d)
			} else if key != "" {
				l.entries[key] = append(l.entries[key], id)
			}
			if key != "" && action == "sell" {
				l.sales = append(l.sales, id)
			}
		}
	}
	work := func() {
		trade()
		boards.work()
	}
	reloadWhileSelling := func(d *device) {
		steps++
		p, id := d.tabs[1], fmt.Sprint("e", steps)
		call[bool](p, sellUntilReload, id)
		l.sales = append(l.sales, id)
		p.reload()
		runInTab(connect(p, d.cables...), openLedger)
	}
	sync := func(devices ...*device) {
		for _, d := range devices {
			for _, p := range d.tabs {
				runInTab(p, `await Promise.all(all.map((collection) => collection.whenSynced()))`)
			}
		}
	}

	location := t.TempDir()

	work()
	sync(devices...)
	sync(devices...)
	backup := s.command(t, "backup", location)
	assert.OK(t, backup.Start())
	work()
	assert.OK(t, backup.Wait())
	sync(devices[0])
	l.sales = append(l.sales, "last-of-shift")
	runInTab(devices[0].tabs[0], loseResponses)
	runInTab(devices[0].tabs[1], loseResponses)
	runInTab(devices[0].tabs[0], `await editTogether(saleOf('last-of-shift'))`)
	devices[0].tabs[0].waitForValue(`() => String(localStorage.hasLostResponse)`, "true")
	changeUser(devices[0].tabs[0], "bob")
	work()
	s.Nodes[0].Kill()
	work()
	devices[0].setCut(true)
	work()
	for range 3 {
		reloadWhileSelling(devices[0])
	}
	reloadWhileSelling(devices[1])
	sync(devices[1])
	restart(t, s.Nodes[0])
	s.waitSynced(t)
	boards.changeResolver()
	s.cutOff(t, "n3", "n1", "n2")
	devices[0].setCut(false)
	work()
	work()
	s.cutOff(t, "n3")
	work()
	s.waitSynced(t)
	sync(devices...)
	sync(devices...)
	s.checkLedger(t, l, devices)
	s.checkSales(t, l, devices)
	boards.check()

	for _, d := range devices {
		d.setCut(true)
	}
	trade()
	s.loseAndRestore(t, location)
	for _, d := range devices {
		d.setCut(false)
		sync(d)
	}
	for range 3 { // a document that returns lets another device send its edits
		sync(devices...)
	}
	s.checkLedger(t, l, devices)
	s.checkSales(t, l, devices)
	boards.checkRestored()
	t.Logf("seed %d: %d documents, %d of them with a delete, and %d sales", seed, len(l.entries), len(l.deleters), len(l.sales))
}

const adminToken, signingKey = "token-of-the-admin", "the-key-with-which-the-application-signs"

func startSiteWithUsers(t *testing.T) *site {
	keyFile, secretFile := filepath.Join(t.TempDir(), "key"), filepath.Join(t.TempDir(), "secret")
	assert.OK(t, os.WriteFile(keyFile, []byte(signingKey), 0o600))
	assert.OK(t, os.WriteFile(secretFile, []byte("the-secret-that-only-the-nodes-know"), 0o600))
	return startSiteWith(t, testcluster.Config{
		Nodes: testcluster.Nodes(t, 3), Token: adminToken,
		YAML: fmt.Sprintf("secret_file: %q\ntokens: [{name: admin, token: %s, role: admin}]\nissuers: [{name: app, key_file: %q, keyspaces: [docs]}]\n",
			secretFile, adminToken, keyFile),
	})
}

// changeUser gives all tabs of a device the token of a user.
func changeUser(p *tab, user string) {
	claims := testissuer.Claims("app", user, time.Now().Add(time.Hour), testissuer.PrefixGrant("docs", "write", ""))
	call[bool](p, `(token) => Boolean(localStorage.token = token)`, testissuer.Shared(signingKey).Sign(claims))
}

// loseResponses drops the response to each change that is sent with the present token.
const loseResponses = `
const [send, authorization] = [fetch, 'Bearer ' + localStorage.token];
window.fetch = async (url, init) => {
	const response = await send(url, init);
	const isChange = init.method === 'POST' && !new TextDecoder().decode(init.body).startsWith('{"op":"get"');
	if (!isChange || new Headers(init.headers).get('authorization') !== authorization) return response;
	localStorage.hasLostResponse = true;
	throw new TypeError('Failed to fetch');
}`

func (s *site) command(t *testing.T, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), s.Binary, args...)
	cmd.Env = append(cmd.Environ(), "DYNAMO_ENDPOINT="+s.Nodes[1].URL(), "DYNAMO_TOKEN="+adminToken)
	return cmd
}

func (s *site) loseAndRestore(t *testing.T, location string) {
	for _, n := range s.Nodes {
		n.Kill()
		assert.OK(t, os.RemoveAll(n.DataDir))
	}
	s.Start()
	s.WaitReady()
	s.waitSynced(t)
	if out, err := s.command(t, "restore", location).CombinedOutput(); err != nil {
		t.Fatalf("restore: %v\n%s", err, out)
	}
	s.waitSynced(t)
}

func (s *site) newDevice(t *testing.T) *device {
	d := &device{}
	for _, n := range s.Nodes {
		d.cables = append(d.cables, newCable(t, n.HTTP))
	}
	first := open(t, s.browser, s.url)
	changeUser(first, "ann")
	d.tabs = []*tab{first, first.openTab(s.url)}
	for _, p := range d.tabs {
		// A creation from before the stock is loaded could be refused.
		runInTab(connect(p, d.cables...), openLedger+`await stock.whenSynced()`)
	}
	return d
}

func (d *device) setCut(isCut bool) {
	for _, c := range d.cables {
		c.setCut(isCut)
	}
}

// cutOff makes a node drop its traffic with the others, and only with those.
func (s *site) cutOff(t *testing.T, id string, others ...string) {
	t.Helper()
	body, err := json.Marshal(map[string][]string{"nodes": append([]string{}, others...)})
	assert.OK(t, err)
	_, err = s.Client(id).Do(t.Context(), client.Request{Method: "PUT", Path: "/v1/debug/cut", Body: body})
	assert.OK(t, err)
}

func (s *site) checkLedger(t *testing.T, l ledger, devices []*device) {
	var refusedEntries []string
	refusedDeletes := map[*device][]string{}
	for _, d := range devices {
		refusedEntries = append(refusedEntries, call[[]string](d.tabs[0], `() => idsOf(docs.refused.map(({ value }) => value))`)...)
		refusedDeletes[d] = call[[]string](d.tabs[0], `() => docs.refused.filter(({ value }) => !value).map(({ key }) => key)`)
	}
	want := map[string]int{}
	for key, entries := range l.entries {
		stored := s.stored(t, key)
		var accounted []string
		if stored != nil {
			want[key] = stored.Count
			if stored.Title == "" || stored.Count != len(stored.Items) {
				t.Errorf("%s is a fragment, or has counted an entry twice: %+v", key, stored)
			}
			for _, item := range stored.Items {
				accounted = append(accounted, item.ID)
			}
		}
		for _, d := range l.deleters[key] {
			if stored == nil {
				accounted = append(accounted, call[[]string](d.tabs[0], `() => Object.keys(localStorage)`)...)
			} else if !slices.Contains(refusedDeletes[d], key) {
				t.Errorf("%s has a value after a delete that was not refused: %+v", key, stored)
			}
		}
		for _, id := range entries {
			if !slices.Contains(accounted, id) && !slices.Contains(refusedEntries, id) {
				t.Errorf("the entry %s of %s is lost; the store has %+v", id, key, stored)
			}
		}
	}
	counts, err := json.Marshal(want)
	assert.OK(t, err)
	for _, d := range devices {
		for _, p := range d.tabs {
			p.waitForValue(`() => JSON.stringify(Object.fromEntries([...docs.values.keys()].sort().map((key) => [key, docs.values.get(key).count])))`, string(counts))
		}
	}
}

// checkSales expects all parts of each sale that was accepted, and all or none of one that a reload has interrupted.
func (s *site) checkSales(t *testing.T, l ledger, devices []*device) {
	sold := call[[]string](devices[0].tabs[0], `() => idsOf(sales.values.values()).sort()`)
	for _, id := range l.sales {
		if !slices.Contains(sold, id) {
			t.Errorf("the sale %s is lost", id)
		}
	}
	for _, id := range sold {
		if stored := s.stored(t, "sales/"+id); stored == nil || stored.Count != 1 || id == "declined" {
			t.Errorf("the store has %+v for the sale %s", stored, id)
		}
	}
	for _, key := range []string{"stock/tea", "stock/cups"} {
		stored := s.stored(t, key)
		if stored == nil {
			t.Fatalf("%s has no value", key)
		}
		var ids []string
		for _, item := range stored.Items {
			ids = append(ids, item.ID)
		}
		slices.Sort(ids)
		if stored.Count != len(sold) || !slices.Equal(ids, sold) {
			t.Errorf("%s has counted %d sales, with the entries %v; want %v", key, stored.Count, ids, sold)
		}
	}
}
