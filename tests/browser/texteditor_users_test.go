package browser

import (
	"crypto/rand"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// The next user of a browser neither reads nor changes the private documents of the previous one.
func (s *editorSuite) testNextUser(t *testing.T) {
	_, bob := s.tabs(t)
	p := open(t, s.browser, s.url)
	signIn(p, "cara")
	key := createDocument(p, "private/cara/", "Letter")
	typeText(p, "secret")
	allShow("Letter|secret", p)

	// A login library can change the user without a page load.
	bobsLogin, err := evalJS[string](bob, `() => localStorage[`+storedLogin+`]`)
	assert.OK(t, err)
	_, err = evalJS[string](p, `async (login) => {
		localStorage[`+storedLogin+`] = login;
		await new Promise((resolve) => setTimeout(resolve, 1100)); // the client reuses a token for a second
		return '';
	}`, bobsLogin)
	assert.OK(t, err)
	typeText(p, " intruder")
	p.waitForText("signed out")

	p.reload()
	p.waitForText("Signed in as bob", "Only you")
	openDocument(p, key)
	waitForError(p, "You have no access", "forbidden")
	if text := p.text(); strings.Contains(text, "secret") || strings.Contains(text, "Letter") {
		t.Errorf("Bob's page shows %q", text)
	}
	if strings.Contains(string(s.get(t, "docs", key).Bytes), "intruder") {
		t.Error("Bob has changed Cara's document")
	}
	createDocument(p, "private/bob/", "Own")

	p.apply(element{"button", "Sign out"}, `function() { setTimeout(() => this.click()); return ''; }`)
	p.waitForNoText("Signed in")
}

// Edits that wait behind a running write are stored when the user leaves.
func (s *editorSuite) testLastEdits(t *testing.T) {
	ways := map[string]func(*tab){
		"editor": func(p *tab) { p.waitForValue(`() => location.hash = ''`, "") },
		"page":   func(p *tab) { p.visit("about:blank") },
		"tab": func(p *tab) {
			_, _ = chromedp.Call(p.ctx, page.Close, chromedp.Void{}) // the tab may be gone before it responds
		},
	}
	for name, leave := range ways {
		t.Run(name, func(t *testing.T) {
			p, link, key := s.openThroughProxy(t, "Offer "+name)
			link.holdNextWrite.Store(true)
			typeText(p, "1")
			testcluster.Eventually(t, "the first write", func() error {
				if link.holdNextWrite.Load() {
					return errors.New("the proxy has not received it")
				}
				return nil
			})
			typeText(p, "2500")
			leave(p)
			_, bob := s.tabs(t)
			openDocument(bob, key)
			shows(bob, "Offer "+name+"|12500")
		})
	}
}

// Saving goes on after a proxy's error page, and after a paste that takes longer than the page's timeout.
func (s *editorSuite) testBadLink(t *testing.T) {
	_, bob := s.tabs(t)
	p, link, key := s.openThroughProxy(t, "Report")
	link.hasNoRoute.Store(true)
	link.CloseClientConnections()
	typeText(p, "one")
	waitForError(p, "Retrying. There is no connection", "HTTP 404")
	<-time.After(3 * time.Second) // the length of the outage
	link.hasNoRoute.Store(false)
	allShow("Report|one", p)

	link.isSlow.Store(true)
	var paste strings.Builder
	for paste.Len() < 300_000 {
		paste.WriteString(" " + rand.Text())
	}
	_, err := chromedp.Call(p.ctx, input.InsertText, input.InsertTextParams{Text: paste.String()})
	assert.OK(t, err)
	typeText(p, ".")
	openDocument(bob, key)
	allShow("Report|one"+paste.String()+".", bob, p)
}

// openThroughProxy creates a document as Ann, and opens it in a new tab whose only endpoint is a proxy.
func (s *editorSuite) openThroughProxy(t *testing.T, title string) (p *tab, link *faultyProxy, key string) {
	t.Helper()
	ann, _ := s.tabs(t)
	key = createDocument(ann, "shared/", title)
	ann.waitForValue(`() => location.hash = ''`, "")
	link = startFaultyProxy(t, s.Nodes[0], s.url)
	p = ann.openTab("about:blank")
	useOnlyEndpoint(p, link.URL)
	p.visit(s.link(key))
	allShow(title+"|", p)
	placeCursor(p, 1)
	return p, link, key
}

type faultyProxy struct {
	*httptest.Server
	// holdNextWrite makes the next operation wait until its client gives up.
	holdNextWrite atomic.Bool
	// hasNoRoute makes the proxy answer 404 by itself.
	hasNoRoute atomic.Bool
	// isSlow limits uploads, so that 300 KB take 20 s.
	isSlow atomic.Bool
}

func startFaultyProxy(t *testing.T, n *testcluster.Node, origin string) *faultyProxy {
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.HTTP})
	forward.ErrorLog = log.New(io.Discard, "", 0)
	p := &faultyProxy{}
	p.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p.hasNoRoute.Load() && r.Method != http.MethodOptions {
			// Without CORS, the page would see a network error. A page of the proxy's own origin sees the status.
			w.Header().Set("Access-Control-Allow-Origin", origin)
			http.NotFound(w, r)
			return
		}
		if r.Method == http.MethodPost && p.holdNextWrite.Swap(false) {
			_, _ = io.Copy(io.Discard, r.Body) // the server notices a closed connection only after the body
			<-r.Context().Done()
			return
		}
		if p.isSlow.Load() {
			const bytesPerSecond = 15_000
			<-time.After(time.Duration(r.ContentLength) * time.Second / bytesPerSecond)
		}
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(func() {
		p.CloseClientConnections()
		p.Close()
	})
	return p
}
