package config

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"gopkg.in/yaml.v3"
)

// MinIssuerKeyBytes is the shortest HS256 key that RFC 7518 allows.
const MinIssuerKeyBytes = 32

// Issuer signs tokens (JWTs) that give access to some keys. It has either shared keys or a JWKS.
type Issuer struct {
	// Name identifies the issuer in logs. It is also the claim iss of its tokens, unless Issuer is set.
	Name string
	// Issuer is the claim iss of its tokens, or empty.
	Issuer string
	// Audience, if not empty, must be in the claim aud. A token without that claim must have it as azp or client_id.
	// It is required with a JWKS.
	Audience string
	// Keys are the HS256 keys. All are accepted, and "dynamo token create" signs with the first.
	Keys []string
	// KeyFile is the path from which ReadKeys reads Keys, or empty.
	KeyFile string
	// JWKSURL or JWKSFile locates the public keys, as a JSON Web Key Set.
	JWKSURL, JWKSFile string
	// Keyspaces are those in which the claim "dynamo" of a token may grant keys. Empty means none.
	Keyspaces []string
	// Grants apply to every token. Their keys may have placeholders; see Grant.Expand.
	Grants []Grant
}

// ID returns the claim iss of the issuer's tokens.
func (i Issuer) ID() string { return cmp.Or(i.Issuer, i.Name) }

// ReadKeys returns the HS256 keys, from KeyFile if there is one.
func (i Issuer) ReadKeys() ([]string, error) {
	if i.KeyFile == "" {
		return i.Keys, nil
	}
	first, others, err := readSecretFile(i.KeyFile, checkIssuerKey)
	if err != nil {
		return nil, fmt.Errorf("issuer %s: key_file: %w", i.Name, err)
	}
	return append([]string{first}, others...), nil
}

// Grant gives a role on one key, or on all keys with a prefix.
type Grant struct {
	Keyspace string
	// Key is a prefix if IsPrefix is set. The empty prefix covers the whole keyspace.
	Key      string
	IsPrefix bool
	// Role is one of GrantRoles.
	Role Role
}

// GrantRoles returns the roles that a grant can have.
func GrantRoles() []string { return []string{string(RoleRead), string(RoleUpdate), string(RoleWrite)} }

// Expand replaces each placeholder {NAME} in the key by claim(NAME). It fails if a value is empty or
// contains "/": the prefix "ann/x/" of the subject "ann/x" would lie within that of "ann".
func (g Grant) Expand(claim func(name string) string) (Grant, error) {
	var key strings.Builder
	rest := g.Key
	for {
		literal, name, tail, found := cutPlaceholder(rest)
		key.WriteString(literal)
		if !found {
			g.Key = key.String()
			return g, nil
		}
		value := claim(name)
		if value == "" || strings.Contains(value, "/") {
			return Grant{}, fmt.Errorf(`the claim %q must be a top-level string that is not empty and has no "/"`, name)
		}
		key.WriteString(value)
		rest = tail
	}
}

// cutPlaceholder splits s around its first {NAME}.
func cutPlaceholder(s string) (before, name, after string, found bool) {
	before, rest, opened := strings.Cut(s, "{")
	name, after, closed := strings.Cut(rest, "}")
	if !opened || !closed {
		return s, "", "", false
	}
	return before, name, after, true
}

// checkPlaceholders returns what is wrong with the key or prefix of a grant, or "".
func checkPlaceholders(s string, isPrefix bool) string {
	for {
		literal, name, tail, found := cutPlaceholder(s)
		switch {
		case strings.ContainsAny(literal+name, "{}"), found && name == "":
			return "braces must enclose the name of a claim, such as {sub}"
		case !found:
			return ""
		case isPrefix && !strings.HasPrefix(tail, "/"):
			return fmt.Sprintf(`"/" must follow {%s} in a prefix; otherwise the user "ann" could access the keys of "anna"`, shorten(name))
		}
		s = tail
	}
}

func checkIssuerKey(s string) string {
	switch {
	case len(s) < MinIssuerKeyBytes:
		return fmt.Sprintf(`the key must have at least %d bytes; "openssl rand -hex 32" prints one`, MinIssuerKeyBytes)
	case len(s) > maxSecretBytes:
		return fmt.Sprintf("the key is longer than %d bytes", maxSecretBytes)
	case strings.HasPrefix(s, "-----BEGIN"), strings.HasPrefix(s, `{"`):
		// Anyone who knows a public key could sign with it as a shared key.
		return "this looks like a PEM or JSON key, and not like a shared secret; use jwks for public keys"
	}
	return ""
}

func checkNotEmpty(s string) string {
	if s == "" {
		return "the value is empty"
	}
	return ""
}

// requireTokens reports settings that would have no effect, because a cluster without tokens allows
// every request.
func (f *fields) requireTokens(c *Cluster) {
	if f.has("tokens") {
		return
	}
	const suggestion = "add a token with the role admin"
	if len(c.Issuers) > 0 {
		f.fail("issuers", suggestion, "issuers require tokens, because a cluster without tokens allows every request")
	}
	if f.has("public_metrics") && !c.PublicMetrics && !f.broken["public_metrics"] {
		f.fail("public_metrics", suggestion, "false requires tokens, because a cluster without tokens allows every request")
	}
}

// requireSecret reports issuers in a cluster that signs its causal contexts with a key that everybody knows. A node
// on loopback needs no secret otherwise, but users may reach it through a proxy.
func (f *fields) requireSecret(c *Cluster) {
	if len(c.Issuers) > 0 && !f.has("secret") && !f.has("secret_file") {
		f.fail("issuers", "set secret_file; in a running cluster, stop all nodes before you start one with it",
			"issuers require a secret, because users could otherwise forge causal contexts")
	}
}

func (d *decoder) issuers(top *fields, c *Cluster) {
	known := []string{"name", "issuer", "audience", "key", "key_file", "jwks", "keyspaces", "grants"}
	names, ids := map[string]string{}, map[string]string{}
	for i, n := range top.list("issuers") {
		f := d.mapping(n, top.item("issuers", i), known, []string{"name"})
		issuer := Issuer{
			Name:      f.word("name", "", nameRule, IsName),
			Issuer:    f.text("issuer", "", checkNotEmpty),
			Audience:  f.text("audience", "", checkNotEmpty),
			Keyspaces: f.keyspaceNames(f.list("keyspaces")),
		}
		f.unique(names, issuer.Name, "name", "issuer name "+f.rawOrEmpty("name"))
		if issuer.Issuer != "" {
			f.unique(ids, issuer.Issuer, "issuer", "claim iss "+f.raw("issuer"))
		} else if !f.broken["name"] {
			f.unique(ids, issuer.Name, "name", "claim iss "+f.rawOrEmpty("name"))
		}
		f.issuerKeys(&issuer, c.Insecure)
		for j, item := range f.list("grants") {
			issuer.Grants = append(issuer.Grants, d.grant(item, f.item("grants", j)))
		}
		allowsNothing := len(issuer.Grants) == 0 && len(issuer.Keyspaces) == 0
		if allowsNothing && !f.broken["grants"] && !f.broken["keyspaces"] {
			d.fail(n, f.path, `list grants, or the keyspaces in which the claim "dynamo" may grant keys`, "the tokens of this issuer would allow nothing")
		}
		c.Issuers = append(c.Issuers, issuer)
	}
}

// issuerKeys reads key, key_file or jwks.
func (f *fields) issuerKeys(issuer *Issuer, insecure bool) {
	hasSharedKey := f.has("key") || f.has("key_file")
	switch {
	case f.value["jwks"] == nil && !hasSharedKey && !f.broken["jwks"]:
		f.d.fail(f.node, f.path, "", `missing required key "key_file", "key" or "jwks"`)
	case f.value["jwks"] != nil && (f.value["key"] != nil || f.value["key_file"] != nil):
		f.fail("jwks", "remove one of them", "jwks and a shared key are both given")
	case f.value["jwks"] != nil && !f.has("audience"):
		f.d.fail(f.node, f.path, "set it to the claim aud of your application's tokens; a reload applies it",
			`missing required key "audience": with jwks, the provider's tokens for other applications would be accepted too`)
	}

	first, others, file := f.secrets("key", checkIssuerKey)
	issuer.KeyFile = file
	if first != "" {
		issuer.Keys = slices.Concat([]string{first}, others)
	}

	location := f.file("jwks")
	if !strings.Contains(location, "://") {
		issuer.JWKSFile = f.d.absolute(location)
		return
	}
	u, err := url.Parse(location)
	switch {
	case err != nil || u.Hostname() == "" || (u.Scheme != "https" && u.Scheme != "http"):
		f.fail("jwks", "", "expected an https URL or the path of a file")
	case u.Scheme == "http" && !insecure && !IsLoopback(net.JoinHostPort(u.Hostname(), "80")):
		f.fail("jwks", "use https, or set insecure: true", "anyone on the network could replace keys that are fetched over http")
	}
	issuer.JWKSURL = location
}

func (d *decoder) grant(n *yaml.Node, path string) Grant {
	f := d.mapping(n, path, []string{"keyspace", "prefix", "key", "role"}, []string{"keyspace", "role"})
	g := Grant{
		Keyspace: f.word("keyspace", "", keyspaceNameRule, IsKeyspaceName),
		Role:     Role(f.enum("role", "", GrantRoles())),
		IsPrefix: f.has("prefix"),
	}
	switch {
	case f.value["prefix"] != nil && f.value["key"] != nil:
		f.fail("key", "remove one of them", "key and prefix are both given")
	case g.IsPrefix:
		g.Key = f.text("prefix", "", func(s string) string { return checkPlaceholders(s, true) })
	case f.has("key"):
		g.Key = f.text("key", "", func(s string) string { return cmp.Or(checkNotEmpty(s), checkPlaceholders(s, false)) })
	default:
		d.fail(n, path, `write prefix: "" for the whole keyspace`, `missing required key "prefix" or "key"`)
	}
	return g
}
