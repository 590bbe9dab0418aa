package api

import (
	"bytes"
	"net/url"
	"slices"
	"strings"

	"dynamo/node/base/excerpt"
	"dynamo/node/problem"
)

// maxKeyspaceName is the length of the longest keyspace name.
const maxKeyspaceName = 63

func badRequest(format string, args ...any) error {
	return &problem.Error{Code: problem.BadRequest, Detail: excerpt.Sprintf(format, args...)}
}

func badKey(format string, args ...any) error {
	return &problem.Error{Code: problem.BadKey, Detail: excerpt.Sprintf(format, args...)}
}

// splitTarget splits a request target into path and query, both raw. It takes the origin form ("/v1/…")
// and the absolute form ("http://host/v1/…", RFC 9112, section 3.2.2), and normalises nothing.
func splitTarget(target []byte) (path, query string, err error) {
	if bytes.IndexByte(target, '#') >= 0 {
		return "", "", badRequest("the request target has a raw '#'; encode it as %%23 in a key")
	}
	s := string(target)
	if !strings.HasPrefix(s, "/") {
		scheme, rest, ok := strings.Cut(s, "://")
		if !ok || !(strings.EqualFold(scheme, "http") || strings.EqualFold(scheme, "https")) {
			return "", "", badRequest("the request target is neither a path nor an http URL")
		}
		end := strings.IndexAny(rest, "/?")
		if end < 0 {
			return "/", "", nil
		}
		s = rest[end:]
		if s[0] == '?' {
			s = "/" + s
		}
	}
	path, query, _ = strings.Cut(s, "?")
	return path, query, nil
}

// parseKey decodes a key from a path. Slashes are part of the key.
func parseKey(raw string, maxBytes int) ([]byte, error) {
	text, err := url.PathUnescape(raw)
	if err != nil {
		return nil, badKey("%s", err)
	}
	key := []byte(text)
	return key, checkKey(key, maxBytes)
}

func checkKey[T string | []byte](key T, maxBytes int) error {
	if n := len(key); n == 0 || n > maxBytes {
		return badKey("a key must have 1 to %d bytes, not %d", maxBytes, n)
	}
	return nil
}

// query holds the decoded parameters of a request.
type query []param

type param struct{ name, value string }

func (q query) get(name string) (string, bool) {
	i := slices.IndexFunc(q, func(p param) bool { return p.name == name })
	if i < 0 {
		return "", false
	}
	return q[i].value, true
}

// all returns every value of a repeatable parameter.
func (q query) all(name string) (values []string) {
	for _, p := range q {
		if p.name == name {
			values = append(values, p.value)
		}
	}
	return values
}

// parseQuery decodes a query string. It rejects unknown parameters, and repeated ones that are not
// repeatable, so that a typo does not silently select the default quorum.
func parseQuery(raw string, known []string, repeatable ...string) (query, error) {
	var q query
	for piece := range strings.SplitSeq(raw, "&") {
		if piece == "" {
			continue
		}
		n, v, _ := strings.Cut(piece, "=")
		name, err := url.QueryUnescape(n)
		if err != nil {
			return nil, badRequest("query: %s", err)
		}
		value, err := url.QueryUnescape(v)
		if err != nil {
			return nil, badRequest("query parameter %q: %s", name, err)
		}
		p := param{name, value}
		if !slices.Contains(known, p.name) {
			return nil, badRequest("unknown query parameter %q; valid parameters: %s", p.name, orNone(known))
		}
		if _, twice := q.get(p.name); twice && !slices.Contains(repeatable, p.name) {
			return nil, badRequest("query parameter %q is given twice", p.name)
		}
		q = append(q, p)
	}
	return q, nil
}

func orNone(names []string) string {
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, ", ")
}
