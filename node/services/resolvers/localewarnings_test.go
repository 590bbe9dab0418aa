package resolvers

import (
	"strings"
	"testing"
)

func TestLocaleWarnings(t *testing.T) {
	for script, want := range map[string]string{
		`a.localeCompare(b, 'en', {numeric: true})`:             "localeCompare",
		"a?.localeCompare(\r\n f(b, ')'),\r\n undefined, o)":    "localeCompare",
		`d.toLocaleDateString(undefined, {timeZone: zone})`:     "toLocaleDateString",
		`a.toLocaleString("de") + b.toLocaleString("de")`:       "toLocaleString",
		`d.toLocaleTimeString?.("tr").toLocaleUpperCase ("tr")`: "toLocaleTimeString toLocaleUpperCase",
		`f(a.localeCompare(b), c)`:                              "",
		"a.localeCompare(b.slice(0, 2) + `,`,\n)":               "",
		`a.toLocaleLowerCase( )`:                                "",
		`a.localeCompare("`:                                     "",
		`a.toLocaleString(`:                                     "",
	} {
		var methods []string
		for _, warning := range localeWarnings([]byte(script)) {
			methods = append(methods, strings.Fields(warning)[0])
		}
		if got := strings.Join(methods, " "); got != want {
			t.Errorf("%q: got warnings of %q, want %q", script, got, want)
		}
	}
}
