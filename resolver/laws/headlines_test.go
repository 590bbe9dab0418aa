package laws

import (
	"strings"
	"testing"
)

// The texts are spelled out, because the metadata of existing clusters has them.
func TestRedactFinding(t *testing.T) {
	const example = "\n  base    SECRET\n"
	for _, c := range []struct{ headline, rest string }{
		{"the merge changes a field that neither side has changed: PATH", ` was "SECRET" and is gone` + example},
		{"the merge repeats elements of PATH that neither side has added", example},
		{"changes are lost if the other side changes something else: a change of PATH", example},
		{"the merge drops fields that it does not know, such as PATH", example},
		{"PATH wraps around if both sides together take more than it has", example},
		{"two changes of PATH add up, but two equal changes count only once", example},
		{"the result of merge3 has another shape than its arguments", example},
		{"the merge depends on the spelling of JSON: PATH", example},
		{"the result depends on a text that JSON.stringify has taken from an equal object", example},
		{"validate accepts a value on which merge3 fails", example},
		{searchTimedOut, ""},
	} {
		headline, kind := RedactFinding(c.headline + c.rest)
		if headline != c.headline || kind == unknownFinding || strings.Contains(kind, "PATH") {
			t.Errorf("%s: got the headline %q and the kind %q", c.headline, headline, kind)
		}
		for _, stored := range []string{headline, kind} {
			if gotHeadline, gotKind := RedactFinding(stored); gotHeadline != stored || gotKind != kind {
				t.Errorf("%s: a second redaction gives %q and %q", stored, gotHeadline, gotKind)
			}
		}
	}
}

func TestRedactUnknownFinding(t *testing.T) {
	for _, finding := range []string{
		"",
		"the merge turns SECRET into null",
		"the merge repeats elements of PATH that neither side has added, such as SECRET",
		"validate accepts a value on which merge3 fails: SECRET",
	} {
		if headline, kind := RedactFinding(finding); headline != unknownFinding || kind != unknownFinding {
			t.Errorf("%s: got %q and %q", finding, headline, kind)
		}
	}
}
