// Package redact removes secrets from text that is printed.
package redact

import (
	"net/url"
	"strings"
)

// Password replaces the password in the URL of an endpoint with xxxxx. It also accepts an invalid URL, such as one
// whose password has an unescaped slash.
func Password(endpoint string) string {
	if u, err := url.Parse(endpoint); err == nil && u.Host != "" && u.Fragment == "" && u.RawQuery == "" {
		if _, hasPassword := u.User.Password(); hasPassword {
			return u.Redacted()
		}
		return endpoint
	}
	start := 0
	if i := strings.Index(endpoint, "://"); i >= 0 && !strings.Contains(endpoint[:i], ":") {
		start = i + len("://")
	}
	colon, at := start+strings.IndexByte(endpoint[start:], ':'), strings.LastIndexByte(endpoint, '@')
	if colon < start || at < colon {
		return endpoint
	}
	return endpoint[:colon] + ":xxxxx" + endpoint[at:]
}
