package browser

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// root is the root of the repository.
const root = "../.."

// buildExample builds the command that serves an example's page.
func buildExample(t *testing.T, name string) {
	t.Helper()
	if _, err := exec.LookPath("npm"); err != nil {
		t.Skip("the TypeScript client needs npm")
	}
	if out, err := exec.Command("make", "-C", root, "bin/"+name).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

// startExample runs that command, and waits until its output contains all texts in ready.
func startExample(t *testing.T, name, binary, clusterFile string, ready ...string) *testcluster.Process {
	t.Helper()
	cmd := exec.Command("bin/"+name, "-dynamo", binary, "-config", clusterFile)
	cmd.Dir = root
	process := testcluster.StartProcess(t, cmd)
	for _, text := range ready {
		waitForOutput(t, process, text)
	}
	return process
}

func waitForOutput(t testing.TB, process *testcluster.Process, text string) {
	t.Helper()
	assert.OK(t, process.Poll(t.Context(), func(context.Context) error {
		if !strings.Contains(process.Output(), text) {
			return fmt.Errorf("it has not printed %q", text)
		}
		return nil
	}))
}

// login is the OpenID Connect provider of the examples, run by testdata/login.mjs.
type login struct {
	process  *testcluster.Process
	input    io.Writer
	commands int
}

func startLogin(t *testing.T, issuer, audience, page string) *login {
	t.Helper()
	cmd := exec.Command("node", "testdata/login.mjs", issuer, audience, page)
	input, err := cmd.StdinPipe()
	assert.OK(t, err)
	l := &login{process: testcluster.StartProcess(t, cmd), input: input}
	l.do(t, "start")
	return l
}

// do runs a command: start, stop, rotate, or "lifetime SECONDS" for the tokens that it issues next.
func (l *login) do(t testing.TB, command string) {
	t.Helper()
	_, err := fmt.Fprintln(l.input, command)
	assert.OK(t, err)
	l.commands++
	waitForOutput(t, l.process, fmt.Sprintf("done %d\n", l.commands))
}

// signIn goes through the login of an example.
func signIn(p *tab, name string) {
	p.t.Helper()
	// These clicks load another page, so tab.click could not check their effect.
	p.apply(element{"button", "Sign in"}, `function() { this.click(); return ''; }`)
	p.fill(element{"textbox", "Name"}, name)
	p.apply(element{"button", "Continue"}, `function() { setTimeout(() => this.click()); return ''; }`)
	p.waitForText("Signed in as " + name)
}

// signOut clicks the button, and waits for the page that follows.
func signOut(p *tab) {
	p.t.Helper()
	p.apply(element{"button", "Sign out"}, `function() { setTimeout(() => this.click()); return ''; }`)
	waitUntilSignedOut(p)
}

func waitUntilSignedOut(p *tab) {
	p.t.Helper()
	p.waitForValue(`() => String(!`+storedLogin+` && document.querySelector('#sign-out').hidden && !document.querySelector('#sign-in').hidden)`, "true")
}

// endLogin makes the page's token expire, and the login refuse to renew it.
func endLogin(p *tab) {
	p.t.Helper()
	runScript(p, `const name = `+storedLogin+`;
		localStorage[name] = JSON.stringify({...JSON.parse(localStorage[name]), expires_at: 1, refresh_token: 'ended'});`)
}

// runScript runs JavaScript statements in the page. They may use await.
func runScript(p *tab, statements string) {
	p.t.Helper()
	_, err := evalJS[bool](p, `async () => {`+statements+`; return true; }`)
	assert.OK(p.t, err)
}

// clickTwice makes a double-click at the place of an element, and calls between after its first click.
func clickTwice(p *tab, e element, between func()) {
	p.t.Helper()
	p.click(e)
	between()
	at, err := evalJS[[]float64](p, `() => window.place`)
	assert.OK(p.t, err)
	p.do(chromedp.MouseClickXY(at[0], at[1], chromedp.ClickCount(2)))
}

// expectWholeWords fails if a word of a heading is split between lines, or the page is wider than the window.
func expectWholeWords(p *tab) {
	p.t.Helper()
	p.waitForValue(`() => {
		const faults = document.documentElement.scrollWidth > innerWidth ? ['too wide'] : [];
		for (const {firstChild: text} of document.querySelectorAll('h1, h2')) {
			for (const {0: word, index} of text.data.matchAll(/\S+/g)) {
				const range = new Range();
				range.setStart(text, index);
				range.setEnd(text, index + word.length);
				if (range.getClientRects().length > 1) faults.push(word);
			}
		}
		return faults.join();
	}`, "")
}

// storedLogin is a JavaScript expression for the name of the page's login in local storage.
const storedLogin = `Object.keys(localStorage).find((name) => name.startsWith('oidc.user:'))`

// accessToken returns the token that the page has received last.
func accessToken(p *tab) string {
	p.t.Helper()
	token, err := evalJS[string](p, `() => JSON.parse(localStorage[`+storedLogin+`]).access_token`)
	assert.OK(p.t, err)
	return token
}

// renewToken makes the page replace its token, by marking it as expired and reloading.
func renewToken(p *tab) {
	p.t.Helper()
	old := accessToken(p)
	_, err := evalJS[string](p, `() => {
		const name = `+storedLogin+`;
		return localStorage[name] = JSON.stringify({...JSON.parse(localStorage[name]), expires_at: 1});
	}`)
	assert.OK(p.t, err)
	p.reload()
	testcluster.Eventually(p.t, "a new token", func() error {
		if accessToken(p) == old {
			return errors.New("the page still has the old one")
		}
		return nil
	})
}

// fetchStatus sends a request with the page's token, as its user could in the browser's console.
func fetchStatus(p *tab, method, url, body string) int {
	p.t.Helper()
	status, err := evalJS[int](p, `async (method, url, body, token) => {
		const response = await fetch(url, {method, body: body || undefined, headers: {authorization: 'Bearer ' + token}});
		await response.body?.cancel();
		return response.status;
	}`, method, url, body, accessToken(p))
	assert.OK(p.t, err)
	return status
}

func setDisconnected(p *tab, offline bool) {
	// Chromium 148 requires "offline" beside the rules, and later versions read it from each rule.
	params := map[string]any{
		"offline":                  offline,
		"matchedNetworkConditions": []*network.Conditions{{Offline: offline, DownloadThroughput: -1, UploadThroughput: -1}},
	}
	emulate := cdp.Command[map[string]any, network.EmulateNetworkConditionsByRuleResult]{Method: network.CommandEmulateNetworkConditionsByRule}
	_, err := chromedp.Call(p.ctx, emulate, params)
	assert.OK(p.t, err)
}
