package browser

import (
	"net/http"
	"testing"

	"github.com/chromedp/chromedp"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/schema"
	"dynamo/tests/testcluster"
)

// TestConsoleCare checks that the console changes only what its user has seen (unseen_test.go), loses no input
// (drafts_test.go), and reports what has happened (reports_test.go).
func TestConsoleCare(t *testing.T) {
	binary := binaryToTest(t)
	s := &suite{browser: startBrowser(t, *chromiumFlag)}
	s.cluster = startCluster(t, binary, testcluster.Nodes(t, 1), "") // one node, so that no vote times out on a busy machine
	t.Run("EditedSettings", s.testEditedSettings)
	t.Run("SwitchToLWW", s.testSwitchToLWW)
	t.Run("SettingsOfDeletedKeyspace", s.testSettingsOfDeletedKeyspace)
	t.Run("ChangedResolver", s.testChangedResolver)
	t.Run("ChangedPolicy", s.testChangedPolicy)
	t.Run("UnseenSibling", s.testUnseenSibling)
	t.Run("RevertUnseen", s.testRevertUnseen)
	t.Run("LostResponse", s.testLostResponse)
	t.Run("MergedAttributes", s.testMergedAttributes)
	t.Run("DoubleClick", s.testDoubleClick)
	t.Run("TourBesideKeyspace", s.testTourBesideKeyspace)
	t.Run("KeyDraft", s.testKeyDraft)
	t.Run("LargeDraft", s.testLargeDraft)
	t.Run("FormDrafts", s.testFormDrafts)
	t.Run("Toasts", s.testToasts)
	t.Run("MissingHistory", s.testMissingHistory)
	t.Run("DeletedKeyspace", s.testDeletedKeyspace)
	t.Run("KeyspaceInView", s.testKeyspaceInView)
	t.Run("EditorInput", s.testEditorInput)
	t.Run("SearchAgain", s.testSearchAgain)
	t.Run("JoinOfMember", s.testJoinOfMember)
	t.Run("ChangedPlan", s.testChangedPlan)
}

// openWithToasts opens a tab in which a message stays until the next one, because a slow test could miss it.
func (s *suite) openWithToasts(t *testing.T, url string) *tab {
	t.Helper()
	p := open(t, s.browser, "about:blank")
	p.runBeforePages(`addEventListener('DOMContentLoaded', () => {
		const box = document.getElementById('said'), replace = box.replaceChildren.bind(box);
		box.replaceChildren = (...nodes) => nodes.length && replace(...nodes);
		box.style.pointerEvents = 'none';
	})`)
	p.visit(url)
	return p
}

// admin sends a request for a keyspace.
func (s *suite) admin(t *testing.T, method, body, keyspace string) {
	t.Helper()
	_, err := s.client.Do(t.Context(), client.Request{Method: method, Path: client.Path("keyspaces", keyspace), Body: []byte(body)})
	assert.OK(t, err)
}

// activateRules uploads merge rules.
func (s *suite) activateRules(t *testing.T, keyspace, text string) {
	t.Helper()
	_, err := s.client.Do(t.Context(), client.Request{
		Method: http.MethodPut, Path: client.Path("keyspaces", keyspace, "resolver"),
		Body: []byte(text), Header: http.Header{"Content-Type": {"application/yaml"}},
	})
	assert.OK(t, err)
}

func (s *suite) settingsOf(t *testing.T, keyspace string) (k schema.KeyspaceInfo, err error) {
	t.Helper()
	err = s.client.JSON(t.Context(), client.Request{Method: http.MethodGet, Path: client.Path("keyspaces", keyspace)}, &k)
	return k, err
}

// putText replaces the value of a key.
func (s *suite) putText(t *testing.T, keyspace, key, value string) {
	t.Helper()
	s.put(t, keyspace, key, value, client.CallOptions{ContentType: "text/plain", Context: s.get(t, keyspace, key).Context})
}

// onNextWrite passes the page's next request that is not a GET to a JavaScript function, as a function that sends it.
func (p *tab) onNextWrite(function string) {
	p.t.Helper()
	_, err := evalJS[bool](p, `() => {
		const send = window.fetch;
		window.fetch = (url, request) => {
			if ((request?.method ?? 'GET') === 'GET') return send(url, request);
			window.fetch = send;
			return (`+function+`)(() => send(url, request));
		};
		return true;
	}`)
	assert.OK(p.t, err)
}

// clickBefore clicks a button, and holds its write back while meanwhile runs. So only the node can notice that.
func (p *tab) clickBefore(e element, meanwhile func()) {
	p.t.Helper()
	p.onNextWrite(`async (send) => { await new Promise((resolve) => (window.release = resolve)); return send(); }`)
	p.click(e)
	p.waitForValue(`() => typeof window.release`, "function")
	meanwhile()
	_, err := evalJS[bool](p, `() => { window.release(); return delete window.release; }`)
	assert.OK(p.t, err)
}

// clickAndLoseResponse clicks a button whose write reaches the node, but gets no response.
func (p *tab) clickAndLoseResponse(e element) {
	p.t.Helper()
	p.onNextWrite(`async (send) => { await send(); throw new TypeError('lost'); }`)
	p.click(e)
	p.waitForText("Node n1 is unreachable. The change may still be applied")
}

// clickAgain sends the second click of a double click to an element, once that is enabled.
func (p *tab) clickAgain(e element) {
	p.t.Helper()
	p.apply(e, `function() {
		const r = this.getBoundingClientRect();
		window.place = [r.x + r.width / 2, r.y + r.height / 2];
		return this.disabled ? 'it is disabled' : '';
	}`)
	at, err := evalJS[[]float64](p, `() => window.place`)
	assert.OK(p.t, err)
	p.do(chromedp.MouseClickXY(at[0], at[1], chromedp.ClickCount(2)))
}

// answer clicks a button of the open dialog, and waits until that is gone. The page behind it has no roles.
func (p *tab) answer(label string) {
	p.t.Helper()
	p.waitForValue(`() => String(!!document.querySelector('dialog.confirm'))`, "true")
	p.click(button(label))
	p.waitForValue(`() => String(!!document.querySelector('dialog.confirm'))`, "false")
}

// discard clicks a button that discards a draft, and confirms that.
func (p *tab) discard(label string) {
	p.t.Helper()
	p.click(button(label))
	p.answer("Discard")
}

// waitInView waits until an element is inside the window, without scrolling to it.
func (p *tab) waitInView(e element) {
	p.t.Helper()
	p.apply(e, `function() {
		const r = this.getBoundingClientRect();
		return r.top >= 0 && r.bottom <= innerHeight ? '' : 'it is at ' + r.top;
	}`)
}
