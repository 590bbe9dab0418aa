package api

import (
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// What browsers are told, and what is believed of them. Pages that were stored as values have the same origin as the web
// console and must not act in its name; pages of other sites must not change anything.
const (
	// valuePolicy gives a value that is opened as a document an origin of its own, and runs no script in it.
	valuePolicy = "sandbox"

	// Without nosniff a browser takes a value, or JSON that contains one, for whatever its bytes look like.
	headerSniff = "X-Content-Type-Options"
	noSniff     = "nosniff"

	headerFetchSite = "Sec-Fetch-Site"
	headerOrigin    = "Origin"
)

// checkOrigin refuses a change that a browser requests for a page of another origin. A form, or a POST of text/plain, needs no
// permission of the server, and nothing else would stop it where there are no tokens. Programs send neither header.
func (c *call) checkOrigin() error {
	if c.header.IsGet() || c.header.IsHead() || c.hasListedOrigin() {
		return nil
	}
	switch site := string(c.header.Peek(headerFetchSite)); site {
	case "cross-site", "same-site":
		return forbidden("a browser sent this request for a page of another origin (%s: %s), which is not in cors_origins", headerFetchSite, site)
	case "":
		// Browsers omit the header for plain HTTP to any host but localhost and loopback addresses.
		origin := string(c.header.Peek(headerOrigin))
		if _, host, ok := strings.Cut(origin, "://"); origin != "" && (!ok || !strings.EqualFold(host, string(c.header.Host()))) {
			return forbidden("a browser sent this request for a page of origin %.256q, which differs from the Host header and is not in cors_origins", origin)
		}
	}
	return nil
}

// checkHost protects a node without tokens from DNS rebinding, where a web site points its own name
// at the node's address. IP addresses and names without a dot cannot be registered, so they pass.
func (c *call) checkHost(path string) error {
	if len(c.s.o.Hosts) == 0 || c.s.requiresToken() || path == "/healthz" || path == "/readyz" {
		return nil
	}
	host := (&url.URL{Host: string(c.header.Host())}).Hostname()
	if _, err := netip.ParseAddr(host); err == nil {
		return nil
	}
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	matches := func(name string) bool { return strings.EqualFold(strings.TrimSuffix(name, "."), host) }
	if !strings.Contains(host, ".") || strings.HasSuffix(host, ".localhost") || slices.ContainsFunc(c.s.o.Hosts, matches) {
		return nil
	}
	return forbidden("this node has no tokens and does not serve the host name %.256q; use localhost, or add the name to allowed_hosts", host)
}
