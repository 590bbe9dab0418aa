package terminal

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode"

	"dynamo/internal/assert"
)

func escape(t *testing.T, parts ...string) string {
	var out strings.Builder
	e := NewEscaper(&out)
	for _, part := range parts {
		_, err := e.Write([]byte(part))
		assert.OK(t, err)
	}
	assert.OK(t, e.Flush())
	return out.String()
}

func TestEscapesAndQuotes(t *testing.T) {
	const same = ""
	for _, tc := range []struct{ text, escaped, value, key string }{
		{`"Zoë" \n 日本 ` + "\u200c\u00a0\ufffd", same, same, same},
		{"caf\xe9", same, same, same},
		{"a\tb", same, same, `"a\tb"`},
		{"a\r\nb\n", same, same, `"a\r\nb\n"`},
		{"a\rb\r", `a\x0db\x0d`, `"a\rb\r"`, `"a\rb\r"`},
		{"\x1b]0;x\a", `\x1b]0;x\x07`, `"\x1b]0;x\a"`, `"\x1b]0;x\a"`},
		{"\u009b2J\x9b", `\u009b2J\x9b`, `"\u009b2J\x9b"`, `"\u009b2J\x9b"`},
	} {
		check := func(what, got, want string) {
			if want == same {
				want = tc.text
			}
			if got != want {
				t.Errorf("%q as %s: got %q, want %q", tc.text, what, got, want)
			}
		}
		check("message", escape(t, tc.text), tc.escaped)
		check("value", string(QuoteValue([]byte(tc.text))), tc.value)
		check("key", QuoteKey(tc.text), tc.key)
	}
}

func FuzzEscaper(f *testing.F) {
	f.Add("é\r\n\u009b\x7f日\x1b\r\xe6\x97")
	f.Fuzz(func(t *testing.T, text string) {
		whole := escape(t, text)
		if rest := strings.NewReplacer("\r\n", "", "\n", "", "\t", "").Replace(whole); strings.ContainsFunc(rest, unicode.IsControl) {
			t.Errorf("%q has a control character", whole)
		}
		var singleBytes []string
		for i := range len(text) {
			singleBytes = append(singleBytes, text[i:i+1])
		}
		if got := escape(t, singleBytes...); got != whole {
			t.Errorf("byte by byte: got %q, want %q", got, whole)
		}
		encoded, _ := json.Marshal(text)
		var before, after string
		assert.OK(t, json.Unmarshal(encoded, &before))
		assert.OK(t, json.Unmarshal([]byte(escape(t, string(encoded))), &after))
		if after != before {
			t.Errorf("the JSON of %q has become that of %q", before, after)
		}
	})
}
