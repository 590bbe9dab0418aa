package api

import (
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// Browser security headers. HTML stored as a value shares its origin with the web console and must
// not gain the console's privileges. Pages on other sites must not be able to write.
const (
	// valuePolicy gives a value opened as a document a unique origin, and disables its scripts.
	valuePolicy = "sandbox"

	// nosniff stops browsers from guessing the content type from stored bytes.
	headerSniff = "X-Content-Type-Options"
	noSniff     = "nosniff"

	headerFetchSite = "Sec-Fetch-Site"
	headerOrigin    = "Origin"
)

// checkOrigin rejects cross-origin writes from browsers. Forms and text/plain POSTs need no
// preflight, so this is the only CSRF protection on a cluster without tokens. Other clients send
// neither Sec-Fetch-Site nor Origin.
func (c *request) checkOrigin() error {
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
func (c *request) checkHost(path string) error {
	if c.call != nil {
		return nil // its coalesced request has passed, and a proxy rewrites only the Host of that
	}
	if len(c.server.opts.Hosts) == 0 || c.server.requiresToken() || path == "/healthz" || path == "/readyz" {
		return nil
	}
	host := (&url.URL{Host: string(c.header.Host())}).Hostname()
	if _, err := netip.ParseAddr(host); err == nil {
		return nil
	}
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	matches := func(name string) bool { return strings.EqualFold(strings.TrimSuffix(name, "."), host) }
	if !strings.Contains(host, ".") || strings.HasSuffix(host, ".localhost") || slices.ContainsFunc(c.server.opts.Hosts, matches) {
		return nil
	}
	return forbidden("this node has no tokens and does not serve the host name %.256q; use localhost, or add the name to allowed_hosts", host)
}
