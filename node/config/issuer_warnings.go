package config

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// IssuerWarnings describes the settings of issuers that are valid, but probably unsafe or without effect.
// hasKeyspace reports whether a keyspace exists.
func IssuerWarnings(issuers []Issuer, hasKeyspace func(name string) bool) []string {
	var out []string
	var grants []issuerGrant
	for _, issuer := range issuers {
		keyspaces := slices.Clone(issuer.Keyspaces)
		for _, g := range issuer.Grants {
			keyspaces = append(keyspaces, g.Keyspace)
			grants = append(grants, issuerGrant{g, issuer.Name})
		}
		slices.Sort(keyspaces)
		for _, name := range slices.Compact(keyspaces) {
			if !hasKeyspace(name) {
				out = append(out, fmt.Sprintf("issuer %s grants keys in the unknown keyspace %s; correct the name, or create the keyspace", issuer.Name, name))
			}
		}
	}
	return append(out, overlapWarnings(issuers, grants)...)
}

// overlapWarnings describes the grants that can give one key to different users by accident.
func overlapWarnings(issuers []Issuer, grants []issuerGrant) (out []string) {
	const advice = `begin each grant with a name of its own, as in "users/{sub}/"`
	for i, g := range grants {
		if slices.ContainsFunc(g.segments(), segment.isAmbiguous) {
			out = append(out, fmt.Sprintf(`%s can give different users the same keys in keyspace %s; put "/" between the claims`, g, g.Keyspace))
		}
		for _, other := range grants[i+1:] {
			if g.overlapsByAccident(other) {
				out = append(out, fmt.Sprintf("%s and %s can give different users the same keys in keyspace %s; %s", g, other, g.Keyspace, advice))
			}
		}
		for _, issuer := range issuers {
			if strings.HasPrefix(g.Key, "{") && slices.Contains(issuer.Keyspaces, g.Keyspace) {
				out = append(out, fmt.Sprintf(`%s can give a user the keys that issuer %s grants to others by the claim "dynamo" in keyspace %s; %s`,
					g, issuer.Name, g.Keyspace, advice))
			}
		}
	}
	return out
}

// issuerGrant is a grant and the name of its issuer.
type issuerGrant struct {
	Grant
	issuer string
}

func (g issuerGrant) String() string {
	return fmt.Sprintf("the grant %q of issuer %s", g.Key, g.issuer)
}

// segment is the part of a grant's key between two slashes. The value of a placeholder has no slash, so two
// grants can be compared segment by segment. The last segment of a prefix has no placeholder.
type segment string

// segments splits the key. It escapes the names of claims first, because they may be URLs.
func (g issuerGrant) segments() (out []segment) {
	escaped, _ := g.Expand(func(name string) string { return "{" + url.PathEscape(name) + "}" }) // fails only for a slash
	for part := range strings.SplitSeq(escaped.Key, "/") {
		out = append(out, segment(part))
	}
	return out
}

// overlapsByAccident reports whether two grants can cover the same key because a placeholder takes the value
// of a literal, of another claim, or of another issuer's claim. A prefix that ends before the other grant's
// placeholder, such as "published/" beside "published/{sub}/", covers all users on purpose.
func (g issuerGrant) overlapsByAccident(other issuerGrant) bool {
	if g.Keyspace != other.Keyspace {
		return false
	}
	a, b := g.segments(), other.segments()
	isAccident := false
	for i := range min(len(a), len(b)) {
		aIsOpen, bIsOpen := g.IsPrefix && i == len(a)-1, other.IsPrefix && i == len(b)-1
		switch {
		case aIsOpen && strings.HasPrefix(b[i].head(), a[i].head()), bIsOpen && strings.HasPrefix(a[i].head(), b[i].head()):
			return isAccident
		case aIsOpen:
			return b[i].hasPlaceholder() && strings.HasPrefix(a[i].head(), b[i].head())
		case bIsOpen:
			return a[i].hasPlaceholder() && strings.HasPrefix(b[i].head(), a[i].head())
		case a[i] == b[i] && g.issuer == other.issuer && strings.Contains(string(a[i]), "{sub}"):
			return false // both grants are those of one user
		case a[i] == b[i] && (g.issuer == other.issuer || !a[i].hasPlaceholder()):
		case a[i].mayEqual(b[i]):
			isAccident = true
		default:
			return false
		}
	}
	return isAccident && len(a) == len(b)
}

func (s segment) hasPlaceholder() bool { return strings.Contains(string(s), "{") }

// isAmbiguous reports whether different claims can give the same text, as "a-b" and "c" do with "a" and "b-c".
func (s segment) isAmbiguous() bool { return strings.Count(string(s), "{") > 1 }

// head returns the text before the first placeholder.
func (s segment) head() string {
	head, _, _ := strings.Cut(string(s), "{")
	return head
}

// tail returns the text after the last placeholder.
func (s segment) tail() string { return string(s[strings.LastIndexByte(string(s), '}')+1:]) }

// mayEqual reports whether some claims give two segments the same text.
func (s segment) mayEqual(t segment) bool {
	if !s.hasPlaceholder() {
		s, t = t, s
	}
	switch {
	case !s.hasPlaceholder():
		return s == t
	case !t.hasPlaceholder():
		text := string(t)
		return len(text) > len(s.head())+len(s.tail()) && strings.HasPrefix(text, s.head()) && strings.HasSuffix(text, s.tail())
	}
	headsFit := strings.HasPrefix(s.head(), t.head()) || strings.HasPrefix(t.head(), s.head())
	tailsFit := strings.HasSuffix(s.tail(), t.tail()) || strings.HasSuffix(t.tail(), s.tail())
	return headsFit && tailsFit
}
