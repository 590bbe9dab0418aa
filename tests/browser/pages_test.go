package browser

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp/kb"

	"dynamo/client"
	"dynamo/internal/assert"
)

// testPages checks the layout of every page.
func (s *suite) testPages(t *testing.T) {
	s.createKeyspace(t, "carts", `{"conflict":"siblings"}`)
	s.activateResolver(t, "carts", "cart")
	s.createKeyspace(t, "drafts", `{"conflict":"siblings"}`)
	asJSON := client.CallOptions{ContentType: "application/json"}
	long := strings.Repeat("a-long-key-without-spaces/", 10)
	for _, value := range []string{`{"items":{"tea":1,"mug":1}}`, `{"items":{"tea":2,"bread":1}}`} {
		for _, keyspace := range []string{"carts", "drafts"} {
			s.put(t, keyspace, "ann", value, asJSON)
			s.put(t, keyspace, long, value, asJSON)
		}
	}

	// The texts that each page shows once it has loaded.
	pages := map[string][]string{
		"":                   {"Cluster healthy", "replicas reachable"},
		"keyspaces":          {"New keyspace", "drafts"},
		"keys":               {"Prefix"},
		"keys/carts":         {"2 merged"},
		"keys/drafts":        {"2 siblings"},
		"key/carts/ann":      {"2 siblings, merged", "Replicas"},
		"key/drafts/ann":     {"Keep only D1", "Replicas"},
		"key/drafts/" + long: {"Keep only D1", "Replicas"},
		"key/drafts/none":    {"No versions", "Replicas"},
		"resolvers":          {"Playground", "Conflicts"},
		"resolvers/carts":    {"Playground", "merged value"},
		"members":            {"Show the plan"},
		"members/n2":         {"Decommission", "Replace"},
		"start":              {"Create a cart"},
	}
	p := open(t, s.browser, s.page())
	p.waitForText("Cluster healthy")
	linked, err := evalJS[[]string](p, `() => [...document.querySelectorAll('nav a')].map((a) => a.hash.slice(2))`)
	assert.OK(t, err)
	for _, page := range linked {
		if pages[page] == nil {
			t.Errorf("page %q is not in the list of this test", page)
		}
	}
	for page, texts := range pages {
		p.setViewport(1280, 900, 1)
		p.visit(s.page(page))
		p.waitForText(texts...)
		p.checkLayout(page)
		if found := p.browserErrors.take(); found != "" {
			t.Errorf("page %q: browser errors:\n%s", page, found)
		}
	}

	// Dialogs and forms that open on a click.
	p.setViewport(1280, 900, 1)
	p.click(askToken())
	p.checkLayout("token dialog")
	p.press(kb.Escape)
	p.visit(s.page("key/drafts/ann"))
	p.click(button("Merge by hand"))
	p.checkLayout("editor")
	p.setViewport(1280, 900, 1)
	p.visit(s.page("keyspaces"))
	p.click(button("Settings of drafts"))
	p.checkLayout("settings")
}

// checkLayout checks the current page for overflow, overlap, low contrast and wrong labels, in both colour
// schemes and at widths from phone to laptop.
func (p *tab) checkLayout(name string) {
	p.t.Helper()
	for _, scheme := range []string{"light", "dark"} {
		p.setColourScheme(scheme)
		for _, width := range []int64{1280, 1001, 768, 380} { // 1001 is the narrowest with two columns
			p.setViewport(width, 3000, 1)
			for _, check := range []string{overflowJS, overlapJS, contrastJS, labelsJS} {
				found, err := evalJS[[]string](p, check)
				assert.OK(p.t, err)
				for _, f := range found {
					p.t.Errorf("page %q, %s, %d pixels wide: %s", name, scheme, width, f)
				}
			}
		}
	}
}

// testValueComesFirst opens a key on a phone, without and with siblings.
func (s *suite) testValueComesFirst(t *testing.T) {
	s.createKeyspace(t, "phone", `{"conflict":"siblings"}`)
	s.writeConcurrent(t, "phone", "ann", `{"items":{"tea":1}}`)
	p := open(t, s.browser, s.page("key", "phone", "ann"))
	p.setViewport(380, 700, 1)
	const headings = `() => [...document.querySelectorAll('main h2')].sort((a, b) => a.getBoundingClientRect().y - b.getBoundingClientRect().y).map((e) => e.textContent).join(', ')`
	p.waitForValue(headings, "Value returned to clients, Versions, Replicas")
	s.put(t, "phone", "ann", `{"items":{"jam":1}}`, client.CallOptions{})
	p.waitForValue(headings, "Value returned to clients, Versions, Siblings, Replicas")
}

// testRingOfOneZone checks that a zone's arc is centered if it is a full circle.
func (s *suite) testRingOfOneZone(t *testing.T) {
	p := open(t, s.browser, s.page())
	p.waitForValue(`async () => {
		const {ring} = await import('./graph.js');
		const members = ['n1', 'n2', 'n3'].map((id) => ({id, zone: 'default', reachable: true}));
		const picture = document.body.appendChild(ring({primaries: [['n1', 'n2', 'n3']], members, chosen: '', choose() {}}));
		const boxes = [...picture.querySelectorAll('path')].map((path) => path.getBBox());
		picture.remove();
		return boxes.map((b) => Math.round(Math.hypot(b.x + b.width / 2, b.y + b.height / 2)) + '/' + Math.round(b.width)).join(' ');
	}`, "0/272 0/236 0/200 0/300") // the offset and the diameter of each replica's circle, and then of the zone's
}

// testKeyboard uses the console without a mouse.
func (s *suite) testKeyboard(t *testing.T) {
	s.createKeyspace(t, "keyboard", `{"conflict":"siblings"}`)
	s.createKeyspace(t, "keyboard2", `{"conflict":"siblings"}`)
	s.put(t, "keyboard", "ann", `{"items":{"tea":1}}`, client.CallOptions{ContentType: "application/json"})
	p := open(t, s.browser, s.page("keys", "keyboard"))
	p.waitForText("1 key")

	// The Tab key reaches every control, and the focus is always visible.
	for page, text := range map[string]string{
		"": "replicas reachable", "keyspaces": "New keyspace", "keys/keyboard": "1 key", "key/keyboard/ann": "Replicas", "resolvers/keyboard": "No conflicts",
		"members": "Show the plan", "members/n2": "Decommission", "start": "Create a cart",
	} {
		p.visit(s.page(page))
		p.waitForText(text)
		controls, err := evalJS[int](p, `() => { document.activeElement.blur(); return [...document.querySelectorAll('a, button, input, select, textarea, summary')].filter((e) => e.checkVisibility() && !e.disabled).length; }`)
		assert.OK(t, err)
		seen := make(map[string]bool)
		for range 3 * controls {
			p.press(kb.Tab)
			at, err := evalJS[string](p, focusJS)
			assert.OK(t, err)
			if strings.HasPrefix(at, "invisible") {
				t.Errorf("page %q: %s", page, at)
			}
			if seen[at] {
				break
			}
			seen[at] = true
		}
		if len(seen) < controls {
			t.Errorf("page %q: Tab reaches %d of %d controls: %q", page, len(seen), controls, slices.Sorted(maps.Keys(seen)))
		}
	}

	// The link at the top skips the navigation and stays on the page.
	p.visit(s.page("keys", "keyboard"))
	p.waitForText("1 key")
	p.apply(link("Skip to content"), `function() { this.focus(); return ''; }`)
	p.press(kb.Enter)
	p.waitForText("1 key")
	p.press(kb.Tab)
	p.waitForFocus(element{"combobox", "Keyspace"})

	// Selecting another keyspace loads a new page, and the selector keeps the focus.
	p.press(kb.ArrowDown)
	p.waitForText("keyboard2 is empty")
	p.waitForFocus(element{"combobox", "Keyspace"})

	// Selecting a node redraws the ring without losing the focus.
	p.visit(s.page())
	n1 := button("n1 z1: show its partitions")
	p.apply(n1, `function() { this.focus(); return ''; }`)
	p.press(kb.Enter)
	p.waitForText("n1 stores")
	p.waitForFocus(n1)
}

// focusJS describes the focused element by its position in the document, and reports whether the
// focus is invisible.
const focusJS = `() => {
	const e = document.activeElement, box = e.closest('.drop') ?? e, style = getComputedStyle(box);
	const place = [...document.querySelectorAll('*')].indexOf(e) + ' ' + e.cloneNode(false).outerHTML?.slice(0, 120);
	const r = box.getBoundingClientRect();
	const isIn = r.bottom > 0 && r.top < innerHeight && r.right > 0 && r.left < innerWidth;
	return e === document.body || (isIn && (style.outlineStyle !== 'none' || box !== e)) ? place : 'invisible focus: ' + place;
}`

// overflowJS lists elements that are wider than the window, and controls that overflow their panel
// or the navigation bar.
const overflowJS = `() => {
	const width = document.documentElement.clientWidth, nav = document.querySelector('nav');
	if (nav.scrollWidth > nav.clientWidth) return ['the navigation is cut off'];
	const leaves = (e) => e.checkVisibility() && e.getBoundingClientRect().right > (e.closest('.panel, dialog')?.getBoundingClientRect().right ?? width) - 8;
	const controls = [...document.querySelectorAll('main button, main input, main select, main textarea, dialog *')].filter(leaves);
	if (controls.length) return controls.map((e) => 'outside of its panel: ' + e.outerHTML.slice(0, 160));
	if (document.documentElement.scrollWidth <= width) return [];
	const out = [...document.body.querySelectorAll('*')].filter((e) => e.getBoundingClientRect().right > width + 1);
	return out.slice(-3).map((e) => 'wider than the window: ' + e.outerHTML.slice(0, 160));
}`

// overlapJS lists texts and fields that overlap. It ignores notifications, which cover the page
// temporarily.
const overlapJS = `() => {
	const root = document.querySelector('dialog[open]') ?? document.body; // a dialog covers the page
	const boxes = [];
	const add = ({left, top, right, bottom}, e) => { // the part that is not cut off
		for (let at = e; at !== document.body; at = at.parentElement) {
			if (getComputedStyle(at).overflow === 'visible') continue;
			const r = at.getBoundingClientRect();
			[left, top, right, bottom] = [Math.max(left, r.left), Math.max(top, r.top), Math.min(right, r.right), Math.min(bottom, r.bottom)];
		}
		boxes.push([{left, top, right, bottom}, e]);
	};
	const walker = document.createTreeWalker(root, NodeFilter.SHOW_TEXT);
	while (walker.nextNode()) {
		const text = walker.currentNode, e = text.parentElement;
		if (!text.data.trim() || e.closest('option, noscript, caption, .skip, textarea, #said') || !e.checkVisibility()) continue;
		const range = document.createRange();
		range.selectNodeContents(text);
		for (const r of range.getClientRects()) add(r, e);
	}
	for (const e of root.querySelectorAll('input, select, textarea, button')) if (e.checkVisibility({opacityProperty: true})) add(e.getBoundingClientRect(), e);
	const found = [];
	for (const [i, [a, e]] of boxes.entries())
		for (const [b, f] of boxes.slice(i + 1)) {
			if (e.contains(f) || f.contains(e)) continue;
			const wide = Math.min(a.right, b.right) - Math.max(a.left, b.left), high = Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top);
			if (wide > 2 && high > 3) found.push('"' + e.outerHTML.slice(0, 100) + '" covers "' + f.outerHTML.slice(0, 100) + '"');
		}
	return found.slice(0, 5);
}`

// labelsJS lists table headers without text, and controls whose accessible name lacks their visible words, which voice
// control needs (WCAG 2.2, 2.5.3). In axe-core, these rules are empty-table-header and label-content-name-mismatch.
const labelsJS = `() => {
	const words = (text) => (text.toLowerCase().match(/[\p{L}\p{N}]+/gu) ?? []).join(' ');
	const empty = [...document.querySelectorAll('th')].filter((e) => !e.textContent);
	const controls = [...document.querySelectorAll(':is(a, button, [role=button])[aria-label]')];
	const misnamed = controls.filter((e) => !words(e.getAttribute('aria-label')).includes(words(e.textContent)));
	return [...empty, ...misnamed].map((e) => 'wrong label: ' + e.outerHTML.slice(0, 200));
}`

// contrastJS lists texts whose contrast with their background is below 4.5:1 (WCAG 2.2, 1.4.3). The
// standard exempts disabled controls.
const contrastJS = `() => {
	const context = new OffscreenCanvas(1, 1).getContext('2d', {willReadFrequently: true});
	const parse = (colour) => { // any CSS colour as red, green, blue and alpha from 0 to 1
		context.clearRect(0, 0, 1, 1);
		context.fillStyle = colour;
		context.fillRect(0, 0, 1, 1);
		return [...context.getImageData(0, 0, 1, 1).data].map((v) => v / 255);
	};
	const over = ([r, g, b, a], under) => [r, g, b].map((v, i) => v * a + under[i] * (1 - a));
	const luminance = (rgb) => rgb.map((v) => (v <= 0.04045 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4)).reduce((sum, v, i) => sum + v * [0.2126, 0.7152, 0.0722][i], 0);
	const found = new Set();
	const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
	while (walker.nextNode()) {
		const text = walker.currentNode, e = text.parentElement, style = getComputedStyle(e);
		if (!text.data.trim() || e.closest(':disabled, title, option, noscript') || !e.checkVisibility({visibilityProperty: true, opacityProperty: true})) continue;
		const range = document.createRange();
		range.selectNodeContents(text);
		const box = range.getClientRects()[0];
		if (!box || box.width < 2) continue;
		const stack = document.elementsFromPoint(box.x + box.width / 2, box.y + box.height / 2);
		const from = stack.indexOf(e);
		if (from < 0) continue; // scrolled out of its box, or cut off
		let behind = parse(getComputedStyle(document.documentElement).backgroundColor);
		behind = over(behind, matchMedia('(prefers-color-scheme: dark)').matches ? [0, 0, 0] : [1, 1, 1]);
		for (const layer of stack.slice(from).reverse()) {
			const own = getComputedStyle(layer), shape = layer instanceof SVGGeometryElement;
			behind = over(parse(shape ? own.fill : own.backgroundColor), behind);
		}
		let alpha = 1;
		for (let at = e; at; at = at.parentElement) alpha *= getComputedStyle(at).opacity;
		const colour = parse(e instanceof SVGElement ? style.fill : style.color);
		colour[3] *= alpha;
		const [high, low] = [luminance(over(colour, behind)), luminance(behind)].sort((a, b) => b - a);
		const ratio = (high + 0.05) / (low + 0.05);
		if (ratio < 4.5) found.add('contrast ' + ratio.toFixed(2) + ' of "' + text.data.trim().slice(0, 40) + '" in ' + e.cloneNode(false).outerHTML.slice(0, 100));
	}
	return [...found].slice(0, 5);
}`
