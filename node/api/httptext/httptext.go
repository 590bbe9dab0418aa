// Package httptext parses and formats media types, entity tags, dates, cursors and
// multipart uploads. Its functions have no side effects and are safe for arbitrary input.
package httptext

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// Prefers reports whether an Accept header ranks media type a above b (RFC 9110, section 12.5.1).
// The more specific match breaks a tie. Otherwise b, the default, wins.
func Prefers(accept, a, b string) bool {
	qa, sa := quality(accept, a)
	qb, sb := quality(accept, b)
	if qa != qb {
		return qa > qb
	}
	return qa > 0 && sa > sb
}

// quality returns the weight of a media type in an Accept header, and the specificity of the match:
// 2 for the exact type, 1 for type/* and 0 for */*.
func quality(accept, media string) (q float64, specificity int) {
	if strings.TrimSpace(accept) == "" {
		return 1, 0
	}
	kind, _, _ := strings.Cut(media, "/")
	specificity = -1
	for item := range strings.SplitSeq(accept, ",") {
		name, params, _ := strings.Cut(item, ";")
		n := -1
		switch name = strings.ToLower(strings.TrimSpace(name)); name {
		case media:
			n = 2
		case kind + "/*":
			n = 1
		case "*/*":
			n = 0
		}
		if n > specificity {
			q, specificity = weight(params), n
		}
	}
	return q, specificity
}

func weight(params string) float64 {
	for p := range strings.SplitSeq(params, ";") {
		name, value, ok := strings.Cut(strings.TrimSpace(p), "=")
		if !ok || !strings.EqualFold(strings.TrimSpace(name), "q") {
			continue
		}
		q, err := strconv.ParseFloat(strings.TrimSpace(value), 64)
		if err != nil || !(q >= 0 && q <= 1) {
			return 0
		}
		return q
	}
	return 1
}

// MatchesETag reports whether an If-None-Match header matches a current ETag: "*", or one of a list,
// compared weakly (RFC 9110, section 13.1.2). It ignores the suffix of a compressing proxy.
func MatchesETag(header, etag string) bool {
	if etag == "" {
		return false
	}
	if strings.TrimSpace(header) == "*" {
		return true
	}
	etag = strings.TrimPrefix(etag, "W/")
	for rest := header; rest != ""; {
		rest = strings.TrimLeft(rest, " \t,")
		tag := strings.TrimPrefix(rest, "W/")
		if !strings.HasPrefix(tag, `"`) {
			// Skip an item that is not an entity tag.
			_, rest, _ = strings.Cut(rest, ",")
			continue
		}
		end := strings.IndexByte(tag[1:], '"')
		if end < 0 {
			return false
		}
		if `"`+withoutCoding(tag[1:end+1])+`"` == etag {
			return true
		}
		rest = tag[end+2:]
	}
	return false
}

// withoutCoding removes what proxies append to the text of an entity tag when they compress a response: Caddy
// and Apache turn "5822" into "5822-gzip". A node's own tags never end in the name of a content coding.
func withoutCoding(text string) string {
	for {
		hyphen := strings.LastIndexByte(text, '-')
		if hyphen < 0 {
			return text
		}
		switch text[hyphen+1:] {
		case "gzip", "deflate", "br", "zstd":
			text = text[:hyphen]
		default:
			return text
		}
	}
}

// IsETag reports whether s is one strong entity tag, quotes included.
func IsETag(s string) bool {
	return len(s) >= 2 && s[0] == '"' && strings.IndexByte(s[1:], '"') == len(s)-2
}

// ParseETags returns the entity tags of a list, with their quotes, and without the "W/" or the suffix that a
// compressing proxy adds. It reports false if the list has none, or has anything else. Empty elements are
// allowed (RFC 9110, section 5.6.1).
func ParseETags(list string) (tags []string, ok bool) {
	for {
		list = strings.TrimLeft(list, " \t,")
		if list == "" {
			return tags, len(tags) > 0
		}
		opened, isTag := strings.CutPrefix(strings.TrimPrefix(list, "W/"), `"`)
		text, rest, isClosed := strings.Cut(opened, `"`)
		list = strings.TrimLeft(rest, " \t")
		if !isTag || !isClosed || (list != "" && list[0] != ',') {
			return nil, false
		}
		tags = append(tags, `"`+withoutCoding(text)+`"`)
	}
}

// MaxContentTypeBytes limits a stored content type, which every read returns in a header.
const MaxContentTypeBytes = 255

// IsContentType reports whether s is printable ASCII of at most MaxContentTypeBytes. This prevents
// header injection by clients and resolvers.
func IsContentType(s string) bool {
	return len(s) <= MaxContentTypeBytes && IsPrintable(s)
}

// IsPrintable reports whether s is printable ASCII.
func IsPrintable(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return false
		}
	}
	return true
}

// MediaType returns a Content-Type without its parameters, in lower case.
func MediaType(contentType string) string {
	name, _, _ := strings.Cut(contentType, ";")
	return strings.ToLower(strings.TrimSpace(name))
}

// base64Prefix marks a base64 cursor. JSON strings cannot carry invalid UTF-8.
const base64Prefix = "base64:"

// EncodeCursor returns the pagination cursor for a key: the key itself, or its base64 form if the
// key is invalid UTF-8 or starts with base64Prefix.
func EncodeCursor(key []byte) string {
	if isPlainCursor(key) {
		return string(key)
	}
	return base64Prefix + base64.StdEncoding.EncodeToString(key)
}

// DecodeCursor reverses EncodeCursor. It treats any other string as a literal key.
func DecodeCursor(s string) []byte {
	rest, ok := strings.CutPrefix(s, base64Prefix)
	if !ok {
		return []byte(s)
	}
	key, err := base64.StdEncoding.Strict().DecodeString(rest)
	if err != nil || isPlainCursor(key) {
		return []byte(s)
	}
	return key
}

func isPlainCursor(key []byte) bool {
	return utf8.Valid(key) && !strings.HasPrefix(string(key), base64Prefix)
}

// ParseDate parses any of the three HTTP date formats (RFC 9110, section 5.6.7).
func ParseDate(s string) (time.Time, error) {
	t, err := http.ParseTime(s)
	if err != nil {
		return t, fmt.Errorf("%q is not an HTTP date such as Sun, 06 Nov 1994 08:49:37 GMT", s)
	}
	return t.UTC(), nil
}
