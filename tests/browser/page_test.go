package browser

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/cdproto/dom"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"dynamo/tests/testcluster"
)

// tab is a browser tab with its own session storage.
type tab struct {
	t          testing.TB
	ctx        context.Context
	complaints complaints
}

// element is found as a user finds it, or a screen reader: by its role and its accessible name.
type element struct{ role, name string }

var errNone = errors.New("there is none")

// open shows a page of the console. When the test ends, the tab must be free of complaints.
func open(t testing.TB, browser context.Context, url string) *tab {
	t.Helper()
	ctx, cancel := chromedp.NewContext(browser, chromedp.WithNewBrowserContext())
	t.Cleanup(cancel)
	p := &tab{t: t, ctx: ctx}
	if err := chromedp.Listen(ctx, p.complaints.listen); err != nil {
		t.Fatal(err)
	}
	if _, err := chromedp.Call(ctx, network.Enable, network.EnableParams{}); err != nil {
		t.Fatal(err)
	}
	p.size(1280, 900, 1)
	t.Cleanup(func() {
		if found := p.complaints.take(); found != "" {
			t.Errorf("complaints of the browser:\n%s", found)
		}
		if t.Failed() {
			t.Logf("the page when the test ended:\n%s", p.text())
		}
	})
	p.visit(url)
	return p
}

// visit goes to another address. Within the console, it does not load the page again.
func (p *tab) visit(url string) {
	p.t.Helper()
	p.do(chromedp.Navigate(url))
}

func (p *tab) do(steps ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, testcluster.Timeout)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		p.t.Fatal(err)
	}
}

// size sets the size of the page, and how many pixels of the screen each of its pixels has.
func (p *tab) size(width, height int64, scale float64) {
	p.t.Helper()
	p.do(chromedp.EmulateViewport(width, height, chromedp.EmulateScale(scale)))
}

// scheme sets the colour scheme, light or dark.
func (p *tab) scheme(name string) {
	p.t.Helper()
	media := emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: name}}}
	if _, err := chromedp.Call(p.ctx, emulation.SetEmulatedMedia, media); err != nil {
		p.t.Fatal(err)
	}
}

// run calls a JavaScript function with arguments and returns its result.
func run[T any](p *tab, function string, args ...any) (T, error) {
	ctx, cancel := context.WithTimeout(p.ctx, testcluster.Timeout)
	defer cancel()
	list, err := json.Marshal(append([]any{}, args...))
	if err != nil {
		var zero T
		return zero, err
	}
	return chromedp.Run(ctx, chromedp.Evaluate[T](fmt.Sprintf("(%s)(...%s)", function, list), chromedp.EvalAwaitPromise))
}

// text returns what the page shows, with single spaces.
func (p *tab) text() string {
	text, err := run[string](p, `() => document.body?.innerText ?? ''`)
	if err != nil {
		return err.Error()
	}
	return strings.Join(strings.Fields(text), " ")
}

// shows waits until the page has all of the texts.
func (p *tab) shows(texts ...string) {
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

// refreshes is shows for a user who leaves the tab and returns until the texts are there: the console then refreshes at once, and
// not seconds later.
func (p *tab) refreshes(texts ...string) {
	p.t.Helper()
	const returnEvery = 10 // looks at the page
	left := 0
	for _, text := range texts {
		testcluster.Eventually(p.t, fmt.Sprintf("the text %q after a refresh", text), func() error {
			if strings.Contains(p.text(), text) {
				return nil
			}
			if left%returnEvery == 0 {
				if _, err := run[bool](p, `() => document.dispatchEvent(new Event('visibilitychange'))`); err != nil {
					return err
				}
			}
			left++
			return errors.New("the page does not show it")
		})
	}
}

// hides waits until the page has none of the texts.
func (p *tab) hides(texts ...string) {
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

// count returns how many elements of this kind the page has now.
func (p *tab) count(e element) int {
	p.t.Helper()
	found, err := p.query(p.ctx, e)
	if err != nil && !errors.Is(err, errNone) {
		p.t.Fatal(err)
	}
	return len(found)
}

// query returns the elements with a role and a name, as references to use with apply. An error names those that have only the role.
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
		// Chromium keeps the space between the text of a label and its field. Screen readers do not say it.
		if name = strings.TrimSpace(name); name != e.name {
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
		return nil, fmt.Errorf("%w, only %q", errNone, others)
	}
	return found, nil
}

// apply waits for the first element with a role and a name, and calls a function with it as `this` until that returns an empty
// text. A text is the reason to try again.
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

// click presses the mouse on an element. It waits until a user could do the same: the element is enabled, and nothing covers it.
func (p *tab) click(e element) {
	p.t.Helper()
	const place = `function() {
		this.scrollIntoView({block: 'center', behavior: 'instant'});
		const r = this.getBoundingClientRect(), x = r.x + r.width / 2, y = r.y + r.height / 2, top = document.elementFromPoint(x, y);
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
		at, err := run[[]float64](p, `() => window.place`)
		if err != nil {
			return err
		}
		p.do(chromedp.MouseClickXY(at[0], at[1]))
		// The page may have moved the element in the meantime, or put an equal one in its place.
		pressed, err := run[bool](p, `() => window.pressed`)
		if err == nil && !pressed {
			err = errors.New("something else was there")
		}
		return err
	})
}

// fill replaces the text of a field as a user does who selects all and types.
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

// hasFocus waits until an element has the focus.
func (p *tab) hasFocus(e element) {
	p.t.Helper()
	p.apply(e, `function() { return this === document.activeElement ? '' : 'the focus is on ' + document.activeElement?.outerHTML.slice(0, 200); }`)
}

// press presses a key, such as kb.Escape, where the focus is.
func (p *tab) press(key string) {
	p.t.Helper()
	p.do(chromedp.KeyEvent(key))
}

// upload chooses a file of this machine in a file field.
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
