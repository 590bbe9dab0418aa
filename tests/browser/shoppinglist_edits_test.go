package browser

import (
	"encoding/json"
	"fmt"
	"net/http"
	"syscall"
	"testing"

	"dynamo/internal/assert"
)

// Each test has a user of its own, and so starts with an empty list.
func TestShoppingListEdits(t *testing.T) {
	s := startShoppingList(t)
	t.Run("AddedAgain", s.testAddedAgain)
	t.Run("TwoTabs", s.testTwoTabs)
	t.Run("SignOut", s.testSignOut)
	t.Run("DoubleClick", s.testDoubleClick)
	t.Run("ExpiredLogin", s.testExpiredLogin)
	t.Run("EntriesWithoutID", s.testEntriesWithoutID)
	t.Run("Phone", s.testPhone)
	t.Run("ReloadWithoutServers", s.testReloadWithoutServers) // last, because it stops them
}

var workOffline = element{"checkbox", "Work offline"}

// device opens the list of a user in a new browser profile.
func (s *listSuite) device(t *testing.T, user string) *tab {
	t.Helper()
	p := open(t, s.browser, s.url)
	signIn(p, user)
	p.waitForText("Up to date")
	return p
}

func (s *listSuite) testAddedAgain(t *testing.T) {
	laptop, phone := s.device(t, "ann"), s.device(t, "ann")
	addItems(laptop, "milk", "eggs", "eggs", "tea")
	allList("1 milk, 1 tea, 2 eggs", laptop, phone)
	phone.click(workOffline)
	phone.waitForText("Offline")
	for _, name := range []string{"milk", "eggs"} {
		for _, p := range []*tab{laptop, phone} {
			p.click(element{"button", "Remove " + name})
			p.waitForNoText(name)
		}
	}
	laptop.click(element{"checkbox", "1 tea"})
	allList("1 tea (bought)", laptop)
	addItems(phone, "milk", "eggs", "tea")
	phone.click(workOffline)
	allList("1 eggs, 1 milk, 2 tea", phone, laptop)
}

// Two tabs add an item at the same instant, with and without a connection.
func (s *listSuite) testTwoTabs(t *testing.T) {
	first := s.device(t, "hal")
	second := first.openTab(s.url)
	allList("", second)
	addAtOnce := func(a, b string) {
		// An open transaction holds back both edits, so that neither tab can see the other's before it makes its own.
		runScript(first, `const opening = indexedDB.open('dynamo-offline');
			await new Promise((resolve) => { opening.onsuccess = resolve; });
			const store = opening.result.transaction('documents', 'readwrite').objectStore('documents');
			window.isHeld = true;
			(function hold() { if (window.isHeld) store.count().onsuccess = hold; })();
			opening.result.close()`)
		const add = `document.querySelector('#name').value = %q; document.querySelector('#add').requestSubmit()`
		runScript(first, fmt.Sprintf(add, a))
		runScript(second, fmt.Sprintf(add, b))
		runScript(first, `window.isHeld = false`)
	}
	addAtOnce("milk", "tea")
	allList("1 milk, 1 tea", first, second)
	first.click(workOffline)
	first.waitForText("Offline")
	second.waitForText("Offline")
	addAtOnce("jam", "rice")
	for _, p := range []*tab{first, second} {
		p.waitForText("Offline, 2 unsent", "1 jam", "1 rice")
	}
	first.click(workOffline)
	allList("1 jam, 1 milk, 1 rice, 1 tea", first, second)
}

func (s *listSuite) testSignOut(t *testing.T) {
	laptop, phone := s.device(t, "bob"), s.device(t, "bob")
	runScript(phone, `document.querySelector('#name').value = 'milk';
		document.querySelector('#add').requestSubmit();
		document.querySelector('#sign-out').click();`)
	waitUntilSignedOut(phone)
	allList("1 milk", laptop)

	// "Work offline" ends with the session.
	signIn(phone, "bob")
	allList("1 milk", phone)
	phone.click(workOffline)
	addItems(phone, "tea")
	phone.waitForText("Offline, 1 unsent")
	signOut(phone)
	allList("1 milk, 1 tea", laptop)
	signIn(phone, "cara")
	allList("", phone)

	// It does not pass to the next user of an expired login either.
	phone.click(workOffline)
	phone.waitForText("Offline")
	runScript(phone, `localStorage.removeItem(`+storedLogin+`)`)
	phone.reload()
	signIn(phone, "bob")
	allList("1 milk, 1 tea", phone)

	// An edit that cannot be sent stays on the device, and its author is told.
	endLogin(phone)
	phone.reload()
	addItems(phone, "jam")
	signOut(phone)
	phone.waitForText("Some edits are not saved yet")
	signIn(phone, "bob")
	allList("1 jam, 1 milk, 1 tea", phone, laptop)
}

func (s *listSuite) testDoubleClick(t *testing.T) {
	p := s.device(t, "dan")
	addItems(p, "eggs", "milk")
	allList("1 eggs, 1 milk", p)
	clickTwice(p, element{"button", "Remove eggs"}, func() { p.waitForNoText("eggs") })
	clickTwice(p, element{"button", "More milk"}, func() { p.waitForText("2 milk") })
	allList("3 milk", p)
}

func (s *listSuite) testExpiredLogin(t *testing.T) {
	p := s.device(t, "eve")
	endLogin(p)
	p.reload()
	addItems(p, "milk")
	p.waitForText("Your login has expired", "sign in again", "1 unsent")
	signIn(p, "eve")
	allList("1 milk", p)
}

// The page of release 0.14 has stored a list on the nodes, and a copy with an unsent edit on a device.
func (s *listSuite) testEntriesWithoutID(t *testing.T) {
	const (
		stored = `{"items":[{"bought":false,"name":"milk","quantity":2},{"bought":false,"name":"jam","quantity":1}]}`
		edited = `{"items":[{"bought":false,"name":"milk","quantity":3},{"bought":false,"name":"jam","quantity":1},{"name":"tea","quantity":1,"bought":false}]}`
	)
	laptop := s.device(t, "fay")
	if status := fetchStatus(laptop, "PUT", "http://"+s.nodes[0]+"/v1/kv/lists/fay/shopping", stored); status != http.StatusNoContent {
		t.Fatalf("store the list: got status %d", status)
	}
	allList("1 jam, 2 milk", laptop)
	addItems(laptop, "milk")
	laptop.click(element{"button", "Remove jam"})
	allList("3 milk", laptop)

	state, err := json.Marshal(map[string]any{
		"version": 1, "revision": 2, "base": stored, "isEmpty": false, "refused": []any{},
		"waiting": map[string]any{"value": edited, "edits": 2, "idempotencyKey": "1yp107e-s9claf-1khc86k/1"},
	})
	assert.OK(t, err)
	phone := open(t, s.browser, s.url)
	runScript(phone, fmt.Sprintf(`const opening = indexedDB.open('dynamo-offline', 1);
		opening.onupgradeneeded = () => opening.result.createObjectStore('documents').put(%q, 'dynamo-offline/fay/lists/fay%%2Fshopping');
		await new Promise((resolve) => { opening.onsuccess = resolve; });
		opening.result.close();`, state))
	signIn(phone, "fay")
	allList("1 tea, 4 milk", phone, laptop)
	phone.click(element{"checkbox", "4 milk"})
	allList("1 tea, 4 milk (bought)", phone, laptop)
	phone.click(element{"button", "Remove milk"})
	allList("1 tea", phone, laptop)
}

func (s *listSuite) testPhone(t *testing.T) {
	p := s.device(t, "konstantinos")
	p.setViewport(390, 700, 1)
	addItems(p, "milk", "milk", "unsweetened wholegrain breakfast cereal")
	p.waitForText("Up to date", "cereal")
	expectWholeWords(p)
}

func (s *listSuite) testReloadWithoutServers(t *testing.T) {
	p := s.device(t, "gus")
	addItems(p, "milk")
	allList("1 milk", p)
	p.waitForValue(`async () => (await navigator.serviceWorker.getRegistration())?.active?.state ?? ''`, "activated")
	assert.OK(t, s.example.Stop(syscall.SIGTERM))
	p.reload()
	p.waitForText("1 milk")
	addItems(p, "tea")
	p.waitForText("Retrying, 1 unsent", "no connection")
	p.reload()
	p.waitForText("Retrying, 1 unsent", "1 milk", "1 tea")

	s.start(t)
	p.waitForText("sign in again") // the login has forgotten its sessions
	signIn(p, "gus")
	allList("1 milk, 1 tea", p, s.device(t, "gus"))
}
