package httptext

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func parts(named ...string) string {
	var b strings.Builder
	for i := 0; i < len(named); i += 2 {
		fmt.Fprintf(&b, "--x\r\nContent-Disposition: form-data; name=%q; filename=f\r\n\r\n%s\r\n", named[i], named[i+1])
	}
	return b.String() + "--x--\r\n"
}

func TestModuleParts(t *testing.T) {
	const form = `multipart/form-data; boundary=x`
	for _, c := range []struct {
		contentType, body, module, config string
		ok                                bool
	}{
		{form, parts("module", "\x00asm\r\n--", "config", "c"), "\x00asm\r\n--", "c", true},
		{form, parts("config", "c", "module", "m"), "m", "c", true},
		{"Multipart/Mixed; boundary=x", parts("module", "m"), "m", "", true},
		{form, parts("module", "m", "config", ""), "m", "", true},
		{form, parts("config", "c"), "", "", false},
		{form, parts("module", ""), "", "", false},
		{form, parts("module", "m", "module", "n"), "", "", false},
		{form, parts("module", "m", "other", "n"), "", "", false},
		{form, parts("module", "m")[:40], "", "", false},
		{form, "", "", "", false},
		{"multipart/form-data", parts("module", "m"), "", "", false},
		{"multipart/form-data; boundary", parts("module", "m"), "", "", false},
	} {
		p, err := ModuleParts(c.contentType, []byte(c.body), 2)
		if string(p.Module) != c.module || string(p.Config) != c.config || (err == nil) != c.ok {
			t.Errorf("%s %q: %q %v", c.contentType, c.body, p, err)
		}
	}
	for n, ok := range map[int]bool{0: true, 2: true, 3: false} {
		body := parts(append([]string{"module", "m"}, slices.Repeat([]string{"sample", "s"}, n)...)...)
		if p, err := ModuleParts(form, []byte(body), 2); (err == nil) != ok || (ok && len(p.Samples) != n) {
			t.Errorf("%d samples: %q, %v", n, p.Samples, err)
		}
	}
}

func FuzzModuleParts(f *testing.F) {
	f.Add("multipart/form-data; boundary=x", []byte(parts("module", "m", "config", "c")))
	f.Add("multipart/mixed; boundary=\"\"", []byte("--"))
	f.Fuzz(func(t *testing.T, contentType string, body []byte) {
		p, err := ModuleParts(contentType, body, 3)
		if err == nil && (len(p.Module) == 0 || !bytes.Contains(body, p.Module) || !bytes.Contains(body, p.Config) || len(p.Samples) > 3) {
			t.Fatalf("%q %q: %q", contentType, body, p)
		}
	})
}
