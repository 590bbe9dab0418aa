package httptext

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// HeaderText encodes s as a header value of at most maxBytes. Printable ASCII stays readable and
// the rest is percent-encoded. Truncated text ends in "...".
func HeaderText(s string, maxBytes int) string {
	s = strings.Join(strings.Fields(strings.ToValidUTF8(s, "\ufffd")), " ")
	const cut = "..."
	var b strings.Builder
	end := 0 // length of the longest prefix that leaves room for cut
	for _, r := range s {
		if r >= ' ' && r < 0x7f && r != '%' {
			b.WriteRune(r)
		} else {
			for _, c := range utf8.AppendRune(nil, r) {
				fmt.Fprintf(&b, "%%%02X", c)
			}
		}
		if b.Len() > maxBytes {
			return b.String()[:end] + cut
		}
		if b.Len() <= maxBytes-len(cut) {
			end = b.Len()
		}
	}
	return b.String()
}

// Unquote decodes a structured field string (RFC 9651, section 3.3.3). Text that does not start
// with a quote is returned unchanged.
func Unquote(s string) (text string, ok bool) {
	if !strings.HasPrefix(s, `"`) {
		return s, true
	}
	var b strings.Builder
	for i := 1; i < len(s); i++ {
		switch s[i] {
		case '"':
			return b.String(), i == len(s)-1
		case '\\':
			i++
			if i == len(s) || (s[i] != '"' && s[i] != '\\') {
				return "", false
			}
		}
		b.WriteByte(s[i])
	}
	return "", false
}
