package config

import (
	"net/netip"
	"net/url"
	"strings"
)

// origins reads a list of web origins and returns them as browsers write them in the Origin header.
func (f *fields) origins(key string) []string {
	origins := f.texts(key, func(s string) string {
		if canonicalOrigin(s) == "" {
			return "expected an origin such as https://app.example.com, without a path or wildcard"
		}
		return ""
	})
	for i, s := range origins {
		origins[i] = canonicalOrigin(s)
	}
	return origins
}

// canonicalOrigin returns s in lower case, without a default port or trailing slash. It returns ""
// if s is not a web origin.
func canonicalOrigin(s string) string {
	s = strings.ToLower(strings.TrimSuffix(s, "/"))
	u, err := url.Parse(s)
	if err != nil || s != u.Scheme+"://"+u.Host || !IsHost(u.Hostname()) {
		return ""
	}
	switch u.Scheme {
	case "http":
		return strings.TrimSuffix(s, ":80")
	case "https":
		return strings.TrimSuffix(s, ":443")
	}
	return s
}

// IsHost reports whether s is a DNS name or an IP address.
func IsHost(s string) bool {
	_, err := netip.ParseAddr(s)
	return err == nil || isHostName(s)
}

func checkHost(s string) string {
	if !IsHost(s) {
		return "expected a host name without a scheme or port"
	}
	return ""
}
