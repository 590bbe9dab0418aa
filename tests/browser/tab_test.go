package browser

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/cdproto/browser"
	"github.com/chromedp/cdproto/dom"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"dynamo/internal/assert"
	"dynamo/tests/testcluster"
)

// tab is a browser tab with its own session storage.
type tab struct {
	t             testing.TB
	ctx           context.Context
	browserErrors browserErrors
}

// element identifies a page element by role and accessible name, as a screen reader does. A * at the end
// of the name stands for any text.
type element struct{ role, name string }

var errNoElement = errors.New("no such element")

// open loads url in a new tab. Browser errors in the tab fail the test when it ends.
func open(t testing.TB, browser context.Context, url string) *tab {
	t.Helper()
	return openIn(t, browser, chromedp.WithNewBrowserContext(), url)
}

// openTab loads url in another tab that shares the storage and the connections of p.
func (p *tab) openTab(url string) *tab {
	p.t.Helper()
	return openIn(p.t, p.ctx, chromedp.WithExistingBrowserContext(chromedp.FromContext(p.ctx).BrowserContextID), url)
}

func openIn(t testing.TB, browser context.Context, profile chromedp.ContextOption, url string) *tab {
	t.Helper()
	ctx, cancel := chromedp.NewContext(browser, profile)
	t.Cleanup(cancel)
	p := &tab{t: t, ctx: ctx}
	assert.OK(t, chromedp.Listen(ctx, p.browserErrors.listen))
	if _, err := chromedp.Call(ctx, network.Enable, network.EnableParams{}); err != nil {
		t.Fatal(err)
	}
	p.setViewport(1280, 900, 1)
	t.Cleanup(func() {
		if found := p.browserErrors.take(); found != "" {
			t.Errorf("browser errors:\n%s", found)
		}
		if t.Failed() {
			t.Logf("the page when the test ended:\n%s", p.text())
			t.Logf("its latest failed requests:\n%s", p.browserErrors.latestFailedRequests())
		}
	})
	p.visit(url)
	return p
}

// visit navigates to url. Navigation within the console does not reload the page.
func (p *tab) visit(url string) {
	p.t.Helper()
	p.do(chromedp.Navigate(url))
}

func (p *tab) reload() {
	p.t.Helper()
	p.do(chromedp.Reload())
}

// runBeforePages runs a script at the start of each page that the tab loads from now on.
func (p *tab) runBeforePages(script string) {
	p.t.Helper()
	_, err := chromedp.Call(p.ctx, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: script})
	assert.OK(p.t, err)
}

func (p *tab) do(steps ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, testcluster.Timeout)
	defer cancel()
	assert.OK(p.t, chromedp.Do(ctx, steps...))
}

// setViewport sets the viewport size and the device pixel ratio.
func (p *tab) setViewport(width, height int64, scale float64) {
	p.t.Helper()
	p.do(chromedp.EmulateViewport(width, height, chromedp.EmulateScale(scale)))
}

// setColourScheme sets the colour scheme to light or dark.
func (p *tab) setColourScheme(name string) {
	p.t.Helper()
	media := emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: name}}}
	if _, err := chromedp.Call(p.ctx, emulation.SetEmulatedMedia, media); err != nil {
		p.t.Fatal(err)
	}
}

// setHidden minimizes or restores the tab's window, and waits until the page has noticed.
// Elements cannot be found by role while it is hidden.
func (p *tab) setHidden(hidden bool) {
	p.t.Helper()
	state := browser.WindowStateNormal
	if hidden {
		state = browser.WindowStateMinimized
	}
	window, err := chromedp.Call(p.ctx, browser.GetWindowForTarget, browser.GetWindowForTargetParams{})
	if err == nil {
		_, err = chromedp.Call(p.ctx, browser.SetWindowBounds, browser.SetWindowBoundsParams{WindowID: window.WindowID, Bounds: &browser.Bounds{WindowState: state}})
	}
	assert.OK(p.t, err)
	p.waitForValue(`() => String(document.hidden)`, fmt.Sprint(hidden))
}

// waitForValue waits until a JavaScript function returns want.
func (p *tab) waitForValue(function, want string) {
	p.t.Helper()
	testcluster.Eventually(p.t, fmt.Sprintf("%q from %s", want, function), func() error {
		got, err := evalJS[string](p, function)
		if err == nil && got != want {
			return fmt.Errorf("got %q", got)
		}
		return err
	})
}

// evalJS calls a JavaScript function in the page and returns its result.
func evalJS[T any](p *tab, function string, args ...any) (T, error) {
	ctx, cancel := context.WithTimeout(p.ctx, testcluster.Timeout)
	defer cancel()
	list, err := json.Marshal(append([]any{}, args...))
	if err != nil {
		var zero T
		return zero, err
	}
	return chromedp.Run(ctx, chromedp.Evaluate[T](fmt.Sprintf("(%s)(...%s)", function, list), chromedp.EvalAwaitPromise))
}

// text returns the visible text of the page, with whitespace collapsed.
func (p *tab) text() string {
	text, err := evalJS[string](p, `() => document.body?.innerText ?? ''`)
	if err != nil {
		return err.Error()
	}
	return strings.Join(strings.Fields(text), " ")
}

// waitForText waits until the page contains all of the texts.
func (p *tab) waitForText(texts ...string) {
	p.t.Helper()
	for _, text := range texts {
		testcluster.Eventually(p.t, fmt.Sprintf("the text %q", text), func() error {
			if now := p.text(); !strings.Contains(now, text) {
				return errors.New("the page does not show it")
			}
			return nil
		})
	}
}

// refreshUntil is like waitForText, but simulates switching back to the tab. That makes the console
// refresh immediately instead of at its next poll.
func (p *tab) refreshUntil(texts ...string) {
	p.t.Helper()
	const refreshInterval = 10 // polls
	polls := 0
	for _, text := range texts {
		testcluster.Eventually(p.t, fmt.Sprintf("the text %q after a refresh", text), func() error {
			if strings.Contains(p.text(), text) {
				return nil
			}
			if polls%refreshInterval == 0 {
				if _, err := evalJS[bool](p, `() => document.dispatchEvent(new Event('visibilitychange'))`); err != nil {
					return err
				}
			}
			polls++
			return errors.New("the page does not show it")
		})
	}
}

// waitForNoText waits until the page contains none of the texts.
func (p *tab) waitForNoText(texts ...string) {
	p.t.Helper()
	for _, text := range texts {
		testcluster.Eventually(p.t, fmt.Sprintf("%q to disappear", text), func() error {
			if now := p.text(); strings.Contains(now, text) {
				return errors.New("the page still shows it")
			}
			return nil
		})
	}
}

// count returns the current number of elements that match e.
func (p *tab) count(e element) int {
	p.t.Helper()
	found, err := p.query(p.ctx, e)
	if err != nil && !errors.Is(err, errNoElement) {
		p.t.Fatal(err)
	}
	return len(found)
}

// query returns references to the elements that match e. If there are none, the error lists the
// names of the elements with the same role.
func (p *tab) query(ctx context.Context, e element) ([]runtime.RemoteObjectID, error) {
	body, err := chromedp.Call(ctx, runtime.Evaluate, runtime.EvaluateParams{Expression: "document"})
	if err != nil {
		return nil, err
	}
	tree, err := chromedp.Call(ctx, accessibility.QueryAXTree, accessibility.QueryAXTreeParams{ObjectID: body.Result.ObjectID, Role: e.role})
	if err != nil {
		return nil, err
	}
	var found []runtime.RemoteObjectID
	var others []string
	for _, n := range tree.Nodes {
		if n.Ignored {
			continue
		}
		var name string
		if err := json.Unmarshal(n.Name.Value, &name); err != nil {
			return nil, err
		}
		// Chromium keeps the space between a label's text and its field.
		name = strings.TrimSpace(name)
		if start, isPrefix := strings.CutSuffix(e.name, "*"); name != e.name && !(isPrefix && strings.HasPrefix(name, start)) {
			others = append(others, name)
			continue
		}
		object, err := chromedp.Call(ctx, dom.ResolveNode, dom.ResolveNodeParams{BackendNodeID: n.BackendDOMNodeID})
		if err != nil {
			return nil, err
		}
		found = append(found, object.Object.ObjectID)
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("%w; other names with this role: %q", errNoElement, others)
	}
	return found, nil
}

// apply calls a JavaScript function with the first element that matches e as `this`. It retries
// until the element exists and the function returns "". Any other result is the failure reason.
func (p *tab) apply(e element, function string, args ...any) {
	p.t.Helper()
	testcluster.Eventually(p.t, fmt.Sprintf("%s %q", e.role, e.name), func() error {
		ctx, cancel := context.WithTimeout(p.ctx, testcluster.Timeout)
		defer cancel()
		found, err := p.query(ctx, e)
		if err != nil {
			return err
		}
		on := func(c *runtime.CallFunctionOnParams) { c.ObjectID = found[0] }
		reason, err := chromedp.Run(ctx, chromedp.CallFunctionOn[string](function, on, args...))
		if err == nil && reason != "" {
			err = errors.New(reason)
		}
		return err
	})
}

// click waits until an element is enabled and not covered, then clicks it with the mouse.
func (p *tab) click(e element) {
	p.t.Helper()
	const place = `function() {
		this.scrollIntoView({block: 'center', behavior: 'instant'});
		// The centre of a link that wraps may lie between its lines, so take the first one.
		const r = this.getClientRects()[0] ?? this.getBoundingClientRect(), x = r.x + r.width / 2, y = r.y + r.height / 2, top = document.elementFromPoint(x, y);
		if (this.matches(':disabled')) return 'it is disabled';
		if (!this.contains(top) && !top?.contains(this)) return 'it is covered by ' + (top?.outerHTML.slice(0, 200) ?? 'nothing');
		window.pressed = false;
		const same = (other) => other && other.tagName === this.tagName && other.textContent === this.textContent && other.ariaLabel === this.ariaLabel;
		addEventListener('click', (e) => { window.pressed = same(e.target.closest(this.tagName)); }, {once: true, capture: true});
		window.place = [x, y];
		return '';
	}`
	testcluster.Eventually(p.t, fmt.Sprintf("a click on %s %q", e.role, e.name), func() error {
		p.apply(e, place)
		at, err := evalJS[[]float64](p, `() => window.place`)
		if err != nil {
			return err
		}
		p.do(chromedp.MouseClickXY(at[0], at[1]))
		// The page may have moved or re-rendered the element in the meantime.
		pressed, err := evalJS[bool](p, `() => window.pressed`)
		if err == nil && !pressed {
			err = errors.New("the click hit another element")
		}
		return err
	})
}

// fill selects the contents of a field and types text over them.
func (p *tab) fill(e element, text string) {
	p.t.Helper()
	p.apply(e, `function() { this.focus(); this.select(); return document.activeElement === this ? '' : 'it has no focus'; }`)
	if _, err := chromedp.Call(p.ctx, input.InsertText, input.InsertTextParams{Text: text}); err != nil {
		p.t.Fatal(err)
	}
}

// choose selects an option of a list by its value.
func (p *tab) choose(e element, value string) {
	p.t.Helper()
	p.apply(e, `function(value) {
		this.value = value;
		this.dispatchEvent(new Event('change', {bubbles: true}));
		return this.value === value ? '' : 'it has no such option';
	}`, value)
}

// waitForFocus waits until an element has the focus.
func (p *tab) waitForFocus(e element) {
	p.t.Helper()
	p.apply(e, `function() { return this === document.activeElement ? '' : 'the focus is on ' + document.activeElement?.outerHTML.slice(0, 200); }`)
}

// press sends a key, such as kb.Escape, to the focused element.
func (p *tab) press(key string) {
	p.t.Helper()
	p.do(chromedp.KeyEvent(key))
}

// upload selects a local file in a file input.
func (p *tab) upload(e element, path string) {
	p.t.Helper()
	testcluster.Eventually(p.t, fmt.Sprintf("%s %q", e.role, e.name), func() error {
		found, err := p.query(p.ctx, e)
		if err != nil {
			return err
		}
		_, err = chromedp.Call(p.ctx, dom.SetFileInputFiles, dom.SetFileInputFilesParams{Files: []string{path}, ObjectID: found[0]})
		return err
	})
}
