package authors

import (
	"slices"
	"strings"
	"testing"
)

func TestUploadWarnsOfOtherShape(t *testing.T) {
	const (
		warning = "the result of merge3 has another shape than its arguments"
		pages   = `{title:"home",width:10}, {title:"help",width:20}`
	)
	r, code := newRuntime(t), engine(t)
	for _, c := range []struct {
		name, body, samples string
		warns               bool
	}{
		{"report", "return { merged: all(), conflicts: [] }", pages, true},
		{"report with a text", "return { ok: true, value: JSON.stringify(all()) }", pages, true},
		{"report of known fields", "return { merged: { title: pick('title', base, older, newer), width: pick('width', base, older, newer) } }", pages, true},
		{"report only of a conflict", twoEarlyReturns + "return { merged: all(), conflicts: ['title'] }", pages, true},
		{"report that is refused", "if (!older.title) throw new Error('no title'); return { merged: all() }", pages, true},
		{"pair", "return [all(), []]", pages, true},
		{"JSON text", "return JSON.stringify(all())", pages, true},
		{"JSON text that is read again", "const read = v => typeof v === 'string' ? JSON.parse(v) : v\n" +
			"return JSON.stringify(mergeFields([older, newer].map(read), read(base)))", pages, true},
		{"report of a list", "return { merged: [...new Set([...older, ...newer])] }", `["a"], ["a","b"]`, true},
		{"report of a number", "return { merged: newer }", `1, 2`, true},
		{"value", "return all()", pages, false},
		{"further field", "return { ...all(), conflicts: [] }", pages, false},
		{"conversion into an object", "const convert = d => d.page ? d : { page: d }\nreturn mergeFields([older, newer].map(convert), convert(base))", pages, false},
		{"conversion of a list", "const read = d => d.tags ?? d\nreturn { tags: [...new Set([...read(older), ...read(newer)])] }", `["a"], ["a","b"]`, false},
	} {
		if testing.Short() && !slices.Contains([]string{"report", "JSON text", "conversion into an object"}, c.name) {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			refusal, warnings := load(t, r, code, script("", c.body, c.samples)).checkUpload()
			if refusal != "" || strings.Contains(warnings, warning) != c.warns {
				t.Errorf("got the refusal %q and the warnings %q", refusal, warnings)
			}
		})
	}
}

// A script that takes its values as text sees their spelling.
func TestUploadWarnsOfSpelling(t *testing.T) {
	const script = `
		export const valueType = 'text'
		export const samples = [
			'{"editor":{"font":"mono","size":12},"window":{"height":3,"width":4}}',
			'{"editor":{"font":"sans","size":14},"window":{"height":5,"width":6}}',
		]
		const sections = text => Object.fromEntries([...text.matchAll(/"(\w+)": ?(\{.*?\})/g)].map(match => match.slice(1)))
		const withoutSpaces = text => text.replaceAll(' ', '')
		const sorted = text => withoutSpaces(text).slice(1, -1).split(',').sort().join()
		const decoded = text => JSON.stringify(Object.entries(JSON.parse(text)).sort())
		export function merge3(...texts) {
			const [base, older, newer] = texts.map(text => sections(text ?? '{}'))
			const isChanged = (side, name) => !base[name] || !side[name] || FORM(side[name]) !== FORM(base[name])
			const merged = Object.keys({ ...older, ...newer }).sort().map(name => {
				if (REFUSES && isChanged(older, name) && isChanged(newer, name) && base[name]) throw new Error('both have changed ' + name)
				return [name, isChanged(older, name) ? older[name] : newer[name]]
			})
			return '{' + merged.filter(([, text]) => text).map(([name, text]) => '"' + name + '":' + text) + '}'
		}`
	const warning = "the merge depends on the spelling of JSON: "
	r, code := newRuntime(t), engine(t)
	for _, c := range []struct{ form, refuses, want string }{
		{"String", "false", "spaces\n" +
			`  base    {"editor": {"font": "mono", "size": 12}, "window": {"height": 3, "width": 4}}`},
		{"String", "true", "spaces\n"},
		{"withoutSpaces", "false", "order of fields\n"},
		{"sorted", "false", "escapes\n"},
		{"decoded", "false", ""},
	} {
		if testing.Short() && c.refuses == "false" && c.form != "decoded" {
			continue
		}
		refusal, warnings := load(t, r, code, strings.NewReplacer("FORM", c.form, "REFUSES", c.refuses).Replace(script)).checkUpload()
		if refusal != "" || strings.Contains(warnings, warning+c.want) != (c.want != "") {
			t.Errorf("%s: got the refusal %q and the warnings %s\nwant %q", c.form, refusal, warnings, c.want)
		}
	}
}

// Without an ancestor, bytes may break a tie, but two spellings of one element are still one element.
func TestUploadWarnsOfSpellingWithoutAncestor(t *testing.T) {
	const script = `
		export const valueType = 'text'
		export const samples = ['[{"a":1,"b":2}]', '[{"a":3,"b":4}]', '[{"a":5,"b":6}]']
		export const merge = texts => RESULT`
	r, code := newRuntime(t), engine(t)
	for result, want := range map[string]string{
		`'[' + [...new Set(texts.flatMap(text => text.match(/\{.*?\}/g)))].sort() + ']'`: "the merge depends on the spelling of JSON",
		"greatest(texts)": "",
	} {
		s := load(t, r, code, strings.Replace(script, "RESULT", result, 1))
		refusal, warnings := s.checkUpload()
		s.expect("upload", refusal, "")
		s.expect("warnings", warnings, want)
	}
}
