package config

import (
	"strings"
	"testing"
)

func TestRules(t *testing.T) {
	const want = `{"*":"changed","items.*":"sum","tags":"set","updated":"max"}`
	for name, text := range map[string]string{
		"as in the docs":       "items.*: sum   # quantities\ntags: set\nupdated: max\n\"*\": changed\n",
		"without quotes":       "items.*: sum\ntags: set\nupdated: max\n*: changed\n",
		"nested":               "items:\n  *: sum\ntags: set\nupdated: max\n* : changed\n",
		"JSON":                 `{"items.*":"sum","tags":"set","updated":"max","*":"changed"}`,
		"JSON with tabs":       "{\n\t\"items\": {\"*\": \"sum\"},\n\t\"tags\": \"set\",\n\t\"updated\": \"max\",\n\t\"*\": \"changed\"\n}\n",
		"letter case":          "Items.*: SUM\nTAGS: Set\nupdated: Max\n'*': Changed",
		"byte order mark":      "\ufeff*: changed\r\ntags: set\r\nitems.*: sum\r\nupdated: max\r\n",
		"quotes and a tab":     "'items.*':\t\"sum\"\n\"tags\": 'set'\nupdated: max\n*: changed",
		"UTF-16 from Windows":  utf16LE("*: changed\ntags: set\nitems.*: sum\nupdated: max\n"),
		"a no-break space":     "*: changed\ntags\u00a0: set\nitems.*: sum\nupdated: max",
		"old line ends":        "*: changed\rtags: set\ritems.*: sum\rupdated: max\r",
		"a document separator": "---\n*: changed\ntags: set\nitems.*: sum\nupdated: max\n",
	} {
		if got, err := Rules("", []byte(text)); err != nil || string(got) != want {
			t.Errorf("%s: %s, %v", name, got, err)
		}
	}
	for text, want := range map[string]string{
		"l: list by Properties.Name":      `{"l":"list by properties.name"}`,
		"latest by Highest v,LOWEST  m.n": `"latest by v, lowest m.n"`,
		`latest by ["a,b"], lowest\ a\,b`: `"latest by [\"a,b\"], lowest\\ a\\,b"`,
		"l: LIST  By SKU":                 `{"l":"list by sku"}`,
		"$: list\n*.a\\.b: sum":           `{"$":"list","*.a\\.b":"sum"}`,
		"l:\n  $: list\n  *: whole":       `{"l":"list","l.*":"whole"}`,
		"$ref: max\ntext/html: sum":       `{"$ref":"max","text/html":"sum"}`,
		`a["ID"][""].b: max`:              `{"a.[\"ID\"].[\"\"].b":"max"}`,
		"max":                             `"max"`, `"Set"`: `"set"`, `a\.b: min`: `{"a\\.b":"min"}`,
	} {
		if got, err := Rules("", []byte(text)); err != nil || string(got) != want {
			t.Errorf("%q: %s, %v", text, got, err)
		}
	}
}

func utf16LE(s string) string {
	var out strings.Builder
	out.WriteString("\xff\xfe")
	for _, c := range []byte(s) {
		out.WriteString(string([]byte{c, 0}))
	}
	return out.String()
}

// Each message names the line and the cause.
func TestRulesMessages(t *testing.T) {
	for text, want := range map[string]string{
		"":                               "r.yaml:1:1: the file is empty",
		"# nothing yet\n":                "r.yaml:1:1: the file is empty",
		"{}":                             `r.yaml:1:1: there are no rules (write "*": changed`,
		"tags: set\nitems: summ":         `r.yaml:2:8: items: unknown rule "summ" (did you mean "sum"?)`,
		"tags: union":                    `r.yaml:1:7: tags: unknown rule "union" (write set)`,
		"name: newest":                   "r.yaml:1:7: name: unknown rule \"newest\" (write latest)",
		"tags: set\nTags: sum":           "r.yaml:2:7: tags: duplicate rule, first given at line 1",
		"items:\n  a: sum\nitems.a: set": "r.yaml:3:10: items.a: duplicate rule, first given at line 2",
		"tags:":                          "r.yaml:1:6: tags: the rule is missing (write one of changed, latest, list,",
		"tags: [set]":                    "r.yaml:1:7: tags: expected a rule, got a list",
		"- tags: set":                    "r.yaml:1:1: expected a rule, got a list",
		"items[*]: sum":                  `r.yaml:1:1: "items[*]" is not a path: use dots`,
		"items..a: sum":                  `r.yaml:1:1: "items..a" is not a path: it has an empty name`,
		"$.items: sum":                   "must start with a field name",
		"/items/tea: sum":                "must start with a field name",
		"item*: sum":                     "use dots between names",
		"items.**: sum":                  "use dots between names",
		"items. qty: sum":                "starts or ends with a space",
		`a["b: sum`:                      "a quoted name must end",
		"l: list\nl.qty: sum":            "r.yaml:2:8: l.qty: l is a list, so * must stand for its entries (write l.*.qty)",
		"a: whole\na.n: sum":             "a has the rule whole",
		"l: list sku":                    "write list by FIELD",
		"l: list by a.*":                 "it must name one field",
		"l: list by lowest a":            "list takes one field",
		"l: latest by a,":                "it has an empty name",
		"l: latest by a+b":               "separate fields with commas",
		"l: latest by a, -b":             `put "lowest" before a field`,
		"l: latest by a DESC, b":         `put "lowest" before a field`,
		"l: list by a, b":                "write list by FIELD",
		"l: set by id":                   "only list and latest take a field",
		"a: sum\n\tb: set":               "r.yaml:2:1: a tab in the indentation (indent with spaces)",
		"$: list\nqty: sum":              "$ is a list, so * must stand for its entries (write *.qty)",
		"tags set":                       `r.yaml:1:1: unknown rule "tags set"`,
		"a: sum\nb: \xff":                "r.yaml:2:4: byte 0xff is not UTF-8",
		strings.Repeat("a", 30) + ": sum\n" + manyRules(): "more than 1000 rules (use *",
	} {
		if got, err := Rules("r.yaml", []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: %s, %v, want %s", text, got, err, want)
		}
	}
}

func TestRuleLimits(t *testing.T) {
	nested := func(depth int) string { return strings.Repeat(`{"a":`, depth) + `"sum"` + strings.Repeat("}", depth) }
	dotted := func(depth int) string { return strings.Repeat("a.", depth-1) + "a" }
	belowLongName := func(rules string) string { return "? " + strings.Repeat("a", 400<<10) + "\n: {" + rules + "}" }
	const tooDeep, tooLong = "the path has more than 64 names", "together are longer than 1MiB"
	for text, want := range map[string]string{
		nested(64):                              "",
		nested(65):                              tooDeep,
		nested(9000):                            tooDeep,
		dotted(64) + ": {$: sum}":               "",
		dotted(65) + ": sum":                    tooDeep,
		dotted(60) + ": " + nested(5):           tooDeep,
		"l: list by " + dotted(63):              "",
		"l: list by " + dotted(64):              tooDeep,
		"l: list by " + dotted(65):              tooDeep,
		belowLongName("a: sum, b: sum"):         "",
		belowLongName("a: sum, b: sum, c: sum"): tooLong,
		belowLongName("$: list, b: sum"):        "is a list",
	} {
		_, err := Rules("r.yaml", []byte(text))
		if (err == nil) != (want == "") || (err != nil && (!strings.Contains(err.Error(), want) || len(err.Error()) > 500)) {
			t.Errorf("%.60q (%d bytes): got %.600v, want %q", text, len(text), err, want)
		}
	}
}

func manyRules() string {
	var b strings.Builder
	for i := range maxRules {
		b.WriteString("f" + strings.Repeat("x", i%50) + string(rune('a'+i/50)) + ": max\n")
	}
	return b.String()
}

func FuzzRules(f *testing.F) {
	for _, s := range []string{"items.*: sum\n*: changed", `{"a":{"b":"max"}}`, "max", `a["B.\""].\$: list by ["Id"]`, "a: &b sum\nc: *b", `latest by a.b, lowest \-c\ asc`} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		got, err := Rules("", text)
		if err != nil {
			return
		}
		if again, err := Rules("", got); err != nil || string(again) != string(got) {
			t.Fatalf("%q normalizes to %s, which normalizes to %s, %v", text, got, again, err)
		}
	})
}
