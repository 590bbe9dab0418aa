package grants

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"dynamo/node/config"
)

const (
	// ClockTolerance is how far the clocks of an issuer and a node may differ.
	ClockTolerance = time.Minute

	// grantsClaim is the claim in which a token lists grants of its own.
	grantsClaim = "dynamo"
	// maxSeconds is the end of the year 9999. A later time was given in milliseconds by mistake, and
	// such a token would never expire.
	maxSeconds = 253402300799
	// maxIgnored limits Token.Ignored.
	maxIgnored = 4
)

// claims is the payload of a token.
type claims map[string]any

// text returns a claim, or "" if it is missing or not a string.
func (c claims) text(name string) string {
	s, _ := textOf(c[name])
	return s
}

// textOf returns v if it is a string without U+FFFD. The JSON decoder replaces invalid UTF-8 and unpaired
// surrogates by that character, which would give different users the same name.
func textOf(v any) (string, bool) {
	s, ok := v.(string)
	if !ok || strings.ContainsRune(s, utf8.RuneError) {
		return "", false
	}
	return s, true
}

// time returns a claim that is in seconds since 1970.
func (c claims) time(name string) (time.Time, error) {
	seconds, ok := c[name].(float64)
	if !ok || seconds < 0 || seconds > maxSeconds {
		return time.Time{}, unauthorized("the token's claim %s must be a number of seconds since 1970", name)
	}
	return time.UnixMilli(int64(seconds * 1000)).UTC(), nil
}

// hasAudience reports whether aud, a string or a list of strings, has the given value. Some providers
// send no aud, and name the application in azp or client_id. Those do not count beside an aud, which says
// that the application has asked for the token in order to call another service.
func (c claims) hasAudience(audience string) bool {
	if c["aud"] == nil {
		return c.text("azp") == audience || c.text("client_id") == audience
	}
	list, ok := c["aud"].([]any)
	if !ok {
		list = []any{c["aud"]}
	}
	return slices.ContainsFunc(list, func(v any) bool { return v == audience })
}

// token checks the claims of a token whose signature is valid. It leaves the expiry to the caller.
func (c claims) token(issuer config.Issuer, now time.Time) (*Token, error) {
	t := &Token{Issuer: issuer.Name, Subject: c.text("sub")}
	if t.Subject == "" {
		return nil, unauthorized("the token's claim sub must be a string of valid UTF-8 that is not empty")
	}
	var err error
	t.Expires, err = c.time("exp")
	if err != nil {
		return nil, err
	}
	if _, ok := c["nbf"]; ok {
		notBefore, err := c.time("nbf")
		if err != nil {
			return nil, err
		}
		if now.Add(ClockTolerance).Before(notBefore) {
			return nil, unauthorized("the token is not valid before %s", notBefore.Format(time.RFC3339))
		}
	}
	if issuer.Audience != "" && !c.hasAudience(issuer.Audience) {
		return nil, unauthorized("the token's claim aud must include %q; without aud, azp or client_id must have that value", issuer.Audience)
	}

	t.userID = userID(issuer.ID(), t.Subject)
	c.addIssuerGrants(t, issuer)
	c.addOwnGrants(t, issuer)
	return t, nil
}

func (c claims) addIssuerGrants(t *Token, issuer config.Issuer) {
	for _, template := range issuer.Grants {
		g, err := template.Expand(c.text)
		if err != nil {
			t.ignore("the issuer's grant for %q in keyspace %s: %v", template.Key, template.Keyspace, err)
			continue
		}
		t.Grants = append(t.Grants, g)
	}
}

// addOwnGrants adds the grants of the claim "dynamo". Their keys are literal: an application builds them
// from names that its users chose, and a user named "{iss}" must not get the keys of another.
func (c claims) addOwnGrants(t *Token, issuer config.Issuer) {
	if c[grantsClaim] == nil {
		return
	}
	entries, ok := c[grantsClaim].([]any)
	if !ok {
		t.ignore("the claim %s: it must be a list", grantsClaim)
		return
	}
	for i, entry := range entries {
		g, err := parseGrant(entry)
		if err == nil && !slices.Contains(issuer.Keyspaces, g.Keyspace) {
			err = fmt.Errorf("%.64q is not one of the keyspaces of issuer %s", g.Keyspace, issuer.Name)
		}
		if err != nil {
			t.ignore("the claim %s[%d]: %v", grantsClaim, i, err)
			continue
		}
		t.Grants = append(t.Grants, g)
	}
}

var errGrantFields = errors.New("it must have exactly the strings keyspace, role, and either prefix or key")

// parseGrant decodes an entry of the claim "dynamo". It rejects unknown fields, because the issuer may
// have meant them as restrictions.
func parseGrant(entry any) (config.Grant, error) {
	fields, _ := entry.(map[string]any)
	keyspace, hasKeyspace := textOf(fields["keyspace"])
	role, hasRole := textOf(fields["role"])
	key, hasKey := textOf(fields["key"])
	prefix, hasPrefix := textOf(fields["prefix"])
	if len(fields) != 3 || !hasKeyspace || !hasRole || hasKey == hasPrefix {
		return config.Grant{}, errGrantFields
	}
	if !slices.Contains(config.GrantRoles(), role) {
		return config.Grant{}, fmt.Errorf("the role must be read, update or write, not %.64q", role)
	}
	if hasPrefix {
		key = prefix
	}
	return config.Grant{Keyspace: keyspace, Key: key, IsPrefix: hasPrefix, Role: config.Role(role)}, nil
}

func (t *Token) ignore(format string, args ...any) {
	if len(t.Ignored) < maxIgnored {
		t.Ignored = append(t.Ignored, fmt.Sprintf(format, args...))
	}
}
