package httptext

import (
	"net/url"
	"strings"
	"testing"
)

func TestHeaderText(t *testing.T) {
	for in, want := range map[string]string{
		"not a cart: [1]":                 "not a cart: [1]",
		" no\r\nX-Injected: 1\t\x00\x7f ": "no X-Injected: 1 %00%7F",
		"100 % für":                       "100 %25 f%C3%BCr",
		"\xff":                            "%EF%BF%BD",
		strings.Repeat("a", 40):           strings.Repeat("a", 40),
		strings.Repeat("a", 41):           strings.Repeat("a", 37) + "...",
		strings.Repeat("ü", 7):            strings.Repeat("%C3%BC", 6) + "...",
		"":                                "",
	} {
		if got := HeaderText(in, 40); got != want {
			t.Errorf("%q: %q, want %q", in, got, want)
		}
	}
}

func FuzzHeaderText(f *testing.F) {
	f.Add("50% für \xff\r\n", 10)
	f.Fuzz(func(t *testing.T, s string, limit int) {
		limit = 3 + limit&0xff
		got := HeaderText(s, limit)
		if len(got) > limit || (!IsPrintable(got) && got != "") {
			t.Fatalf("got %q, want printable text of at most %d bytes", got, limit)
		}
		if _, err := url.PathUnescape(got); err != nil {
			t.Fatal(err)
		}
	})
}
