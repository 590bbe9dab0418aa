package browser

import (
	"fmt"
	"net/http"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// TestConsoleTruth checks that the console's controls do what they say, and that its messages are in its own terms.
func TestConsoleTruth(t *testing.T) {
	binary := binaryToTest(t)
	s := &suite{browser: startBrowser(t, *chromiumFlag)}
	s.cluster = startCluster(t, binary, testcluster.Nodes(t, 1), "") // one node, so that no vote times out on a busy machine
	t.Run("RenewedDeadline", s.testRenewedDeadline)
	t.Run("BuiltinLWW", s.testBuiltinLWW)
	t.Run("BuiltinLWWByCommand", s.testBuiltinLWWByCommand)
	t.Run("SwitchToSiblings", s.testSwitchToSiblings)
	t.Run("RevertConcurrent", s.testRevertConcurrent)
	t.Run("Navigation", s.testNavigation)
	t.Run("PagerBack", s.testPagerBack)
	t.Run("AncestorsHint", s.testAncestorsHint)
	t.Run("InactiveSource", s.testInactiveSource)
	t.Run("SlowCheck", s.testSlowCheck)
	t.Run("FieldsInMessages", s.testFieldsInMessages)
	t.Run("OutageInMessages", s.testOutageInMessages)
	t.Run("TokenOfOtherKeyspace", s.testTokenOfOtherKeyspace)
}

// testRenewedDeadline overwrites a key that another client has renewed while the editor was open.
func (s *suite) testRenewedDeadline(t *testing.T) {
	s.createKeyspace(t, "sessions", `{"conflict":"lww"}`)
	p := s.openWithToasts(t, s.page())
	write := func(key, owner string, ttl time.Duration) {
		s.put(t, "sessions", key, "theirs", client.CallOptions{ContentType: "text/plain", TTL: ttl, Meta: &client.Metadata{"owner": owner}})
	}
	saveAnyway := button("Save anyway")
	refuse := func() {
		p.click(save())
		p.waitForText("Not saved", "The current time to live and metadata stay")
	}
	for _, c := range []struct {
		key       string
		save      func(key string)
		wantTTL   time.Duration
		wantOwner string
	}{
		{"renewed", func(string) { refuse(); p.click(saveAnyway) }, 24 * time.Hour, "bob"},
		{"after-first-deadline", func(string) {
			p.refreshUntil("Current value")
			call[bool](p, `() => { const now = Date.now; Date.now = () => now() + 21 * 60e3; return true; }`)
			refuse()
			p.click(saveAnyway)
		}, 24 * time.Hour, "bob"},
		{"edited", func(string) {
			p.fill(field("Time to live"), "3h")
			p.fill(field("Metadata"), "owner: eve")
			refuse()
			p.click(saveAnyway)
		}, 3 * time.Hour, "eve"},
		{"busy", func(key string) { // the page does not see the last renewal
			refuse()
			p.clickBefore(saveAnyway, func() { write(key, "cat", 48*time.Hour) })
			p.waitForText("replaces whatever the key holds")
			p.clickBefore(saveAnyway, func() { write(key, "dan", 72*time.Hour) })
		}, 72 * time.Hour, "dan"},
	} {
		write(c.key, "ann", 20*time.Minute)
		p.visit(s.page("key", "sessions", c.key))
		p.reload() // removes the last message
		p.click(edit())
		p.fill(newValue(), "mine")
		write(c.key, "bob", 24*time.Hour)
		c.save(c.key)
		p.waitForToast("Saved.")
		v := s.get(t, "sessions", c.key)
		if string(v.Bytes) != "mine" || time.Until(v.Expires).Round(time.Hour) != c.wantTTL || v.Meta["owner"] != c.wantOwner {
			t.Errorf("%s: got %s until %v with %v, want mine for %v with the owner %s", c.key, v.Bytes, v.Expires, v.Meta, c.wantTTL, c.wantOwner)
		}
	}
}

const fifteenApples = `{"items":{"apples":15}}`

// forkCart stores a cart of 10 apples, and its concurrent changes to 12 and 13.
func (s *suite) forkCart(t *testing.T, keyspace, key string) {
	t.Helper()
	s.writeConcurrent(t, keyspace, key, `{"items":{"apples":10}}`)
	s.writeConcurrent(t, keyspace, key, `{"items":{"apples":12}}`, `{"items":{"apples":13}}`)
	s.wantValue(t, keyspace, key, fifteenApples)
}

func (s *suite) createCarts(t *testing.T, keyspace string) {
	t.Helper()
	s.createKeyspace(t, keyspace, `{"conflict":"siblings"}`)
	s.activateResolver(t, keyspace, "cart")
	s.forkCart(t, keyspace, "ann")
}

func (s *suite) wantSiblings(t *testing.T, keyspace, key string) {
	t.Helper()
	if v := s.get(t, keyspace, key); len(v.Siblings) != 2 {
		t.Fatalf("%s/%s: got %+v, want two siblings", keyspace, key, v)
	}
}

// testBuiltinLWW activates the built-in resolver lww, and later rolls back to it.
func (s *suite) testBuiltinLWW(t *testing.T) {
	s.createCarts(t, "newest")
	p := s.openWithToasts(t, s.page("resolvers", "newest"))
	p.choose(element{"combobox", "Built-in resolver"}, "lww")
	p.click(button("Test"))
	p.click(activate())
	p.waitForText("Resolver activated", "builtin:lww version 2")
	s.wantValue(t, "newest", "ann", fifteenApples)

	s.activateResolver(t, "newest", "cart")
	s.forkCart(t, "newest", "ben")
	s.writeConcurrent(t, "newest", "unmerged", `[1]`, `[2]`)
	p.reload()
	p.click(button("Roll back to version 2"))
	p.click(button("Confirm rollback"))
	p.waitForText("The siblings of 1 key are not merged")
	p.answer("Cancel")
	s.wantSiblings(t, "newest", "unmerged")
	p.apply(button("Roll back to version 2"), `function() { return this.ariaDisabled ? 'it is busy' : ''; }`)
	p.click(button("Roll back to version 2"))
	p.click(button("Confirm rollback"))
	p.click(button("Drop siblings"))
	p.waitForText("Rolled back", "builtin:lww version")
	s.wantValue(t, "newest", "ben", fifteenApples)
}

func (s *suite) testBuiltinLWWByCommand(t *testing.T) {
	s.createCarts(t, "scripted")
	s.writeConcurrent(t, "scripted", "unmerged", `[1]`, `[2]`)
	upload := func(flags ...string) ([]byte, error) {
		args := append([]string{"resolver", "upload", "scripted", "builtin:lww", "--endpoint", s.Nodes[0].URL()}, flags...)
		return exec.CommandContext(t.Context(), s.Binary, args...).CombinedOutput()
	}
	if out, err := upload(); err == nil || !strings.Contains(string(out), "pass --yes") {
		t.Fatalf("got %v and %s, want a question", err, out)
	}
	s.wantSiblings(t, "scripted", "unmerged")
	if out, err := upload("--yes"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	s.wantValue(t, "scripted", "ann", fifteenApples)
	if k, err := s.settingsOf(t, "scripted"); err != nil || k.ResolverName != "lww" {
		t.Errorf("got %+v, %v; want the resolver lww", k, err)
	}
}

func (s *suite) testSwitchToSiblings(t *testing.T) {
	s.createCarts(t, "unmerging")
	p := s.openWithToasts(t, s.page("keyspaces"))
	p.click(button("Settings of unmerging"))
	p.choose(element{"combobox", "Concurrent writes"}, "siblings")
	p.click(save())
	p.waitForText("The nodes stop merging concurrent writes")
	p.answer("Cancel")
	s.wantValue(t, "unmerging", "ann", fifteenApples)
	p.click(save())
	p.answer("Clients will get siblings. Remove?")
	p.waitForText("Settings saved")
	s.wantSiblings(t, "unmerging", "ann")
}

// testRevertConcurrent reverts to the later one of two concurrent writes.
func (s *suite) testRevertConcurrent(t *testing.T) {
	s.createKeyspace(t, "stock", `{"conflict":"siblings"}`)
	s.activateRules(t, "stock", `{"qty":"sum"}`)
	s.writeInOrder(t, "stock", "tea", `{"qty":10}`)
	second := client.CallOptions{ContentType: "application/json", Context: s.get(t, "stock", "tea").Context}
	s.writeInOrder(t, "stock", "tea", `{"qty":12}`)
	s.put(t, "stock", "tea", `{"qty":13}`, second)
	p := s.openWithToasts(t, s.page("key", "stock", "tea"))
	const notes = `() => [...document.querySelectorAll('.timeline > li')].filter((row) => row.innerText.includes('the key then'))
		.map((row) => row.innerText.match(/10 → \d+|then had [^.]*/g).join(', ')).join('; ')`
	p.waitForValue(notes, "10 → 13, then had qty:15")
	revert := button(call[string](p, `() => document.querySelector('.timeline [aria-label^=Revert]').ariaLabel`))
	p.click(revert)
	p.waitForText("The key already has this value")
	p.click(button("Close"))
	p.checkLayout("concurrent versions")

	s.writeInOrder(t, "stock", "tea", `{"qty":20}`)
	p.refreshUntil("qty: 15 → 20")
	p.waitForValue(notes, "10 → 13, then had qty:15")
	p.click(revert)
	p.waitForText("qty: 20 → 15")
	p.click(button("Confirm revert"))
	p.waitForText("Reverted.")
	s.wantValue(t, "stock", "tea", `{"qty":15}`)
}

// setTextSize gives all text a size in pixels, as the browser's setting for a minimum font size does. 0 undoes that.
func (p *tab) setTextSize(pixels int) {
	p.t.Helper()
	call[bool](p, `(pixels) => {
		const sheet = new CSSStyleSheet();
		sheet.replaceSync(pixels ? '* { font-size: ' + pixels + 'px !important }' : '');
		document.adoptedStyleSheets = [sheet];
		return true;
	}`, pixels)
}

// unreadableLinksJS lists the texts of the header that are cut off, leave their link, or touch another one.
const unreadableLinksJS = `() => {
	const links = [...document.querySelectorAll('.top a, .top button')].map((e) => {
		const range = document.createRange();
		range.selectNodeContents(e);
		return {name: e.textContent, text: range.getBoundingClientRect(), box: e.getBoundingClientRect()};
	});
	const isCut = ({text, box}) => text.left < Math.max(0, box.left - 1) || text.right > Math.min(innerWidth, box.right + 1);
	const touch = (a, b) => a.left < b.right + 6 && b.left < a.right + 6 && a.top < b.bottom && b.top < a.bottom;
	return links.filter((a) => isCut(a) || links.some((b) => a !== b && touch(a.text, b.text))).map((a) => a.name);
}`

func (s *suite) testNavigation(t *testing.T) {
	p := open(t, s.browser, s.page())
	p.waitForText("1 node up")
	for _, pixels := range []int{0, 20, 28} {
		p.setTextSize(pixels)
		for _, width := range []int64{280, 320, 390, 768, 900, 1280} {
			p.setViewport(width, 900, 1)
			if found := call[[]string](p, unreadableLinksJS); len(found) > 0 {
				t.Errorf("text size %d, %d pixels wide: cannot read %q", pixels, width, found)
			}
		}
	}
	p.setViewport(320, 700, 1)
	for _, name := range []string{"Keyspaces", "Keys", "Resolvers", "Make a conflict", "Overview"} {
		p.click(link(name))
		p.waitForValue(`() => document.querySelector('nav [aria-current]').textContent`, name)
	}
}

func (s *suite) testPagerBack(t *testing.T) {
	s.createKeyspace(t, "paged", `{"durability":"buffered"}`)
	assert.OK(t, s.batch(t, "paged", 0))
	assert.OK(t, s.batch(t, "paged", batchKeys))
	p := s.openWithToasts(t, s.page("start"))
	const firstKey = `() => document.querySelector('.page.keys tbody th')?.textContent ?? ''`
	back := func(want string) {
		t.Helper()
		p.click(button("Back"))
		p.waitForValue(firstKey, want)
	}
	for _, c := range []struct{ query, first, previous string }{
		{"after=k000049", "k000050", "k000000"},
		{"after=k000149", "k000150", "k000100"},
		{"after=k000009", "k000010", "k000000"},
		{"prefix=k0015&after=k001549", "k001550", "k001500"},
		{"after=k001749", "k001750", "k000000"}, // too far for a search
	} {
		p.visit(s.page("start"))
		p.visit(s.page("keys/paged?" + c.query))
		p.waitForValue(firstKey, c.first)
		back(c.previous)
	}
	p.waitForToast("The previous page is unknown, so this is the first one.")

	p.visit(s.page("keys/paged?after=k001749"))
	p.waitForValue(firstKey, "k001750")
	p.click(nextPage())
	p.waitForValue(firstKey, "k001800")
	p.reload()
	back("k001750")
}

func (s *suite) testAncestorsHint(t *testing.T) {
	p := open(t, s.browser, s.page("keyspaces"))
	p.click(button("Settings of default"))
	const hints = `() => String([...document.querySelectorAll('main form')].filter((f) => f.innerText.includes('Reverting a key needs ancestors')).length)`
	p.waitForValue(hints, "2") // the settings, and the form for a new keyspace
}

// testInactiveSource rolls back while the editor has changes of the newer version. It has rules in place of a script,
// whose engine takes minutes to compile on a busy machine.
func (s *suite) testInactiveSource(t *testing.T) {
	s.createKeyspace(t, "scripts", `{"conflict":"siblings","ancestors":true}`)
	s.activateResolver(t, "scripts", "cart")
	s.activateRules(t, "scripts", `{"qty":"sum"}`)
	p := s.openWithToasts(t, s.page("resolvers", "scripts"))
	const heading = `() => document.querySelector('.source h2')?.textContent ?? ''`
	p.waitForValue(heading, "Rules of version 2")
	p.fill(rules(), "# unfinished")
	p.click(button("Roll back to version 1"))
	p.answer("Confirm rollback")
	p.waitForValue(heading, "Rules of version 2, not active")
	p.waitForText("dynamo resolver get scripts --version 2")
	p.waitForContent(rules(), "# unfinished")
	p.reload()
	p.waitForValue(heading, "Rules of version 2, not active")
	p.discard("Discard changes")
	p.click(button("Show version 2"))
	p.waitForValue(heading, "Rules of version 2, not active")
}

// testSlowCheck tests a resolver on a node that is too busy for the first request. That is no rejection.
func (s *suite) testSlowCheck(t *testing.T) {
	s.createKeyspace(t, "busy", `{"conflict":"siblings"}`)
	p := open(t, s.browser, s.page("resolvers", "busy"))
	p.waitForText("Test a new version")
	p.onNextWrite(`async () => Response.json({
		code: 'not_ready', retryable: true,
		detail: 'nothing was activated: the checks of the resolver did not finish in time; repeat the request',
	}, {status: 503})`)
	p.click(button("Test"))
	p.waitForText("Activate for busy")
}

// wantOwnTerms fails the test if the page has a term of the API or of the network.
func (p *tab) wantOwnTerms() {
	p.t.Helper()
	if found := regexp.MustCompile(`(?i)X-Dynamo|header|If-Match|\b[nrw]=\w|\btcp\b|deadline exceeded`).FindString(p.text()); found != "" {
		p.t.Errorf("the page has %q: %s", found, p.text())
	}
}

func (s *suite) testFieldsInMessages(t *testing.T) {
	s.createKeyspace(t, "worded", `{"conflict":"siblings"}`)
	s.putText(t, "worded", "k", "v")
	p := s.openWithToasts(t, s.page("key", "worded", "k"))
	refuse := func(e element, wrong, right, want string) {
		t.Helper()
		p.fill(e, wrong)
		p.click(save())
		p.waitForText(want)
		p.wantOwnTerms()
		p.fill(e, right)
	}
	p.click(edit())
	refuse(field("Time to live"), "soon", "1h", `“Time to live” cannot be "soon": use whole seconds`)
	refuse(field("Metadata"), "note: "+strings.Repeat("x", 2100), "a: b", "“Metadata” has 2104 bytes")

	p.visit(s.page("keyspaces"))
	p.click(button("Settings of worded"))
	refuse(field("Time to live"), "never", "1h", `“Time to live” cannot be "never"`)
	refuse(element{"spinbutton", "Read quorum (R)"}, "2", "1", "“Read quorum (R)” is 2, but must be from 1 to N = 1")
	refuse(element{"spinbutton", "Write quorum (W)"}, "3", "1", "“Write quorum (W)” is 3")
	refuse(element{"spinbutton", "Replicas (N)"}, "2", "1", "N = 2 needs 2 nodes")
	p.clickBefore(save(), func() { s.admin(t, http.MethodDelete, "", "worded") })
	p.waitForText("Nothing was changed, because the keyspace does not exist")
}

// testOutageInMessages reads and writes through a node whose peer is down.
func (s *suite) testOutageInMessages(t *testing.T) {
	two := &suite{browser: s.browser, cluster: startCluster(t, s.Binary, testcluster.Nodes(t, 2), "")}
	two.waitSynced(t)
	two.createKeyspace(t, "both", `{"conflict":"lww","n":2,"r":2,"w":2}`)
	two.createKeyspace(t, "readable", `{"conflict":"lww","n":2,"r":1,"w":2}`)
	two.Nodes[1].Kill()
	p := s.openWithToasts(t, two.page("key", "both", "k"))
	p.refreshUntil("The read needs 2 replicas", "start the nodes that are down, or open the console on another node")
	p.wantOwnTerms()
	p.visit(two.page("keys", "both"))
	p.waitForText("needs 2 replicas")
	p.wantOwnTerms()

	p.visit(two.page("key", "readable", "k"))
	p.click(button("Write a value"))
	p.fill(newValue(), "1")
	p.click(save())
	p.waitForText("could not check whether the key has changed")
	p.wantOwnTerms()
	p.click(button("Save anyway"))
	p.waitForText("The write needs 2 replicas")
	p.wantOwnTerms()

	p.visit(two.page())
	p.waitForText("n2 is unreachable", "Not included: n2")
	p.wantOwnTerms()

	// Which error of the network a request meets depends on its timing.
	for _, cause := range []string{"dial tcp 127.0.0.1:7202: connect: connection refused", "read tcp [::1]:1->[::1]:2: read: connection reset by peer", "EOF"} {
		detail := fmt.Sprintf("the read needs 2 replicas, 1 answered; n2: node n2 is unreachable: %s, n3: context deadline exceeded", cause)
		const want = "The read needs 2 replicas, 1 answered; n2 is unreachable, n3: no answer in time"
		if got := call[string](p, `async (detail) => (await import('./api.js')).sentence(detail)`, detail); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func (s *suite) testTokenOfOtherKeyspace(t *testing.T) {
	const secret = "shop-shop-shop-shop-shop-shop-shop-shop"
	const yaml = `keyspaces: [{name: carts}, {name: wages}]
tokens: [{name: shop, token: ` + secret + `, role: admin, keyspaces: [carts]}]
`
	own := &suite{cluster: startCluster(t, s.Binary, testcluster.Nodes(t, 1), yaml)}
	p := open(t, s.browser, own.page("keys", "carts"))
	p.fill(token(), secret)
	p.click(setToken())
	for _, page := range []string{"keys/wages", "key/wages/ann", "resolvers/wages"} {
		p.visit(own.page("keys", "carts"))
		p.waitForText("carts is empty")
		p.visit(own.page(page))
		p.waitForText("Your token lacks access to keyspace wages")
		p.waitForNoText("does not exist", "dynamo keyspace create")
	}
	p.click(button("change the token"))
	p.waitForText("The role of the token decides")
}
