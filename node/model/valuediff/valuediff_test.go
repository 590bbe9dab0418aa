package valuediff

import (
	"fmt"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"dynamo/node/model/causal"
)

const tombstone = "(deleted)"

func value(s string) causal.Value {
	if s == tombstone {
		return causal.Value{Deleted: true}
	}
	return causal.Value{Bytes: []byte(s)}
}

// yjsText returns a Yjs document in which a client has inserted three characters into the text t.
func yjsText(client, text string) string {
	return "\x01\x01" + client + "\x00\x04\x01\x01t\x03" + text + "\x00"
}

func TestDiff(t *testing.T) {
	long, near := strings.Repeat("ü", 200), strings.Repeat("ü", contextBytes/2)
	huge := strings.Repeat("ü", maxJSONBytes)
	excerpts := fmt.Sprintf(`|…"%[1]s1%[1]s"…|…"%[1]s2%[1]s"…`, near)
	for _, c := range []struct{ name, before, after, want string }{
		{"fields", `{"items":{"tea":1,"mug":1},"x":1}`, `{"items":{"tea":2,"jam":1},"x":1}`, "items.jam||1; items.mug|1|; items.tea|1|2"},
		{"large numbers", `{"n":9007199254740992}`, `{"n":9007199254740993}`, "n|9007199254740992|9007199254740993"},
		{"formatting", "\ufeff{ \"b\": 1,\r\n\"a\": [2] }", `{"a":[2],"b":1}`, ""},
		{"null and empty", `{"a":null}`, `{"b":{},"c":""}`, `a|null|; b||{}; c||""`},
		{"field names", `{}`, `{"a.b":{"":"<\u202e>"}}`, `"a.b".""||"<\u202e>"`},
		{"elements", `{"t":["a","b","b"]}`, `{"t":["c","a","b"]}`, `t[]|"b"|; t[]||"c"`},
		{"entries", `{"l":[{"sku":"a","qty":1},{"sku":"b","qty":2}]}`, `{"l":[{"sku":"c","qty":1},{"sku":"b","qty":3}]}`, `l[]|{"qty":1,"sku":"a"}|; l[sku="b"].qty|2|3; l[]||{"qty":1,"sku":"c"}`},
		{"entries with another id", `[{"ean":7,"n":1},{"ean":8,"n":2}]`, `[{"ean":7,"n":5},{"ean":8,"n":2}]`, `[ean=7].n|1|5`},
		{"entries with a nested id", `[{"p":{"name":"a"},"x":1}]`, `[{"p":{"name":"a"},"x":2}]`, `[p.name="a"].x|1|2`},
		{"entries without an id", `[{"n":1},{"n":1}]`, `[{"n":1},{"n":2}]`, `[]|{"n":1}|; []||{"n":2}`},
		{"order of entries", `[{"id":1},{"id":2}]`, `[{"id":2},{"id":1}]`, `|[{"id":1},{"id":2}]|[{"id":2},{"id":1}]`},
		{"Yjs", yjsText("\x01", "tea"), yjsText("\x01", "jam"), `t|"tea"|"jam"`},
		{"new Yjs document", tombstone, yjsText("\x01", "tea"), `t||"tea"`},
		{"Yjs with equal content", yjsText("\x01", "tea"), yjsText("\x02", "tea"), `offset 2|0x01|0x02`},
		{"order", `[1,2]`, `[2,1]`, "|[1,2]|[2,1]"},
		{"other type", `{"a":[1]}`, `{"a":{"b":1}}`, `a|[1]|{"b":1}`},
		{"counter", "5", "6", "|5|6"},
		{"created", tombstone, `{"a":{"b":1}}`, "a.b||1"},
		{"created empty", tombstone, "", `||""`},
		{"deleted", `{"a": 1}`, tombstone, `|{"a":1}|`},
		{"deleted twice", tombstone, tombstone, ""},
		{"text", "a\nb", "a\nc", `line 2|"a\nb"|"a\nc"`},
		{"long string", `{"s":"` + long + "1" + long + `"}`, `{"s":"` + long + "2" + long + `"}`, "s" + excerpts},
		{"large JSON", `["` + huge + "1" + long + `"]`, `["` + huge + "2" + long + `"]`, "line 1" + excerpts},
		{"binary", "\x00\x01\x02", "\x00\xff\xfe\x02", "offset 1|0x01|0xfffe"},
		{"appended bytes", "\x00", "\x00\x00", "offset 1||0x00"},
	} {
		found, omitted := Diff(value(c.before), value(c.after))
		var rows []string
		for _, d := range found {
			rows = append(rows, d.Path+"|"+d.Before+"|"+d.After)
		}
		if got := strings.Join(rows, "; "); got != c.want || omitted != 0 {
			t.Errorf("%s: %s and %d more, want %s", c.name, got, omitted, c.want)
		}
	}
	if found, omitted := Diff(value("[]"), value("["+strings.Repeat("1,", 99)+"1]")); len(found) != maxDifferences || omitted != 100-maxDifferences {
		t.Errorf("100 insertions gave %d differences and %d more", len(found), omitted)
	}
	if found, _ := Diff(causal.Value{ContentType: "a/b"}, causal.Value{ContentType: "a/c"}); len(found) != 1 || found[0].After != "a/c" {
		t.Errorf("another content type gave %v", found)
	}
	changed := causal.Value{Bytes: []byte(`{"n":2}`), ContentType: "a/c"}
	if found, _ := Diff(value(`{"n":1}`), changed); len(found) != 2 || found[0].Path != "n" {
		t.Errorf("got %v, want the change of the value first", found)
	}
}

func FuzzOutputIsBoundedAndPrintable(f *testing.F) {
	f.Add("\x1b[31m\u202e", strings.Repeat("\U000e0001", 1000))
	f.Add("\xff", strings.Repeat("\x00", 1000))
	f.Add("{}", strings.Repeat(`{"\n":`, 5000)+"1"+strings.Repeat("}", 5000))
	f.Fuzz(func(t *testing.T, before, after string) {
		check := func(s string, limit int) {
			const slack = 20 // one escape sequence and the ellipses
			if len(s) > limit+slack || !utf8.ValidString(s) || strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) {
				t.Errorf("output %q", s)
			}
		}
		check(Preview(value(after)), previewBytes)
		found, _ := Diff(value(before), value(after))
		for _, d := range found {
			for _, s := range []string{d.Path, d.Before, d.After} {
				check(s, excerptBytes)
			}
		}
	})
}
