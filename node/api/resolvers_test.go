package api

import (
	"strings"
	"testing"
)

func TestFileName(t *testing.T) {
	for header, want := range map[string]string{
		``:                                "",
		`attachment; filename=rules.yaml`: "rules.yaml",
		`attachment; filename="C:\\work\\merge.js"`:        "merge.js",
		`attachment; filename*=utf-8''k%C3%B6rbe.yml`:      "körbe.yml",
		`attachment; filename*=utf-8''a%1B%5B2J.js`:        "",
		`attachment; filename*=utf-8''a%FF.js`:             "",
		`attachment; filename=` + strings.Repeat("x", 129): "",
	} {
		if got := fileName(header); got != want {
			t.Errorf("%s: got %q, want %q", header, got, want)
		}
	}
}
