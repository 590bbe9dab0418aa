package config

import (
	"strings"
	"testing"
)

func TestOverlappingGrants(t *testing.T) {
	// A final * marks a prefix.
	grant := func(text string) Grant {
		key, isPrefix := strings.CutSuffix(text, "*")
		return Grant{Keyspace: "docs", Key: key, IsPrefix: isPrefix, Role: RoleWrite}
	}
	warns := func(issuers ...Issuer) bool {
		return len(IssuerWarnings(issuers, func(string) bool { return true })) > 0
	}
	for _, test := range []struct {
		a, b                  string
		oneIssuer, twoIssuers bool
	}{
		{"{sub}/*", "{sub}/*", false, true},
		{"users/{sub}/*", "users/{sub}/notes", false, true},
		{"{sub}", "{sub}", false, true},
		{"{sub}/*", "{team}/*", true, true},
		{"{sub}/*", "{https://example.com/team}/*", true, true},
		{"{sub}/*", "shared/*", true, true},
		{"{sub}/*", "shared/plan", true, true},
		{"{sub}/*", "pub*", true, true},
		{"{sub}/*", "staff/{sub}/*", true, true},
		{"{sub}/*", "team-{team}/*", true, true},
		{"{sub}", "settings", true, true},
		{"{team}/{sub}/*", "{team}/shared/*", true, true},
		{"{sub}/{device}/*", "{sub}/all/*", false, true},
		{"{team}/users/{sub}/*", "{team}/shared/*", false, false},
		{"{team}-{sub}", "other/*", true, true},
		{"staff/{sub}/*", "customers/{sub}/*", false, false},
		{"user-{sub}/*", "team-{team}/*", false, false},
		{"user-{sub}/*", "user-/*", false, false},
		{"{sub}.cart", "{team}.list", false, false},
		{"{sub}/*", "settings", false, false},
		{"{sub}/cart", "shared/plan", false, false},
		{"published/{sub}/*", "published/*", false, false},
		{"{sub}/*", "*", false, false},
		{"shared/*", "shared/*", false, false},
	} {
		for _, pair := range [][]Grant{{grant(test.a), grant(test.b)}, {grant(test.b), grant(test.a)}} {
			if got := warns(Issuer{Name: "a", Grants: pair}); got != test.oneIssuer {
				t.Errorf("%v of one issuer: warns = %t, want %t", pair, got, test.oneIssuer)
			}
			if got := warns(Issuer{Name: "a", Grants: pair[:1]}, Issuer{Name: "b", Grants: pair[1:]}); got != test.twoIssuers {
				t.Errorf("%v of two issuers: warns = %t, want %t", pair, got, test.twoIssuers)
			}
		}
	}
}

func TestIssuerWarnings(t *testing.T) {
	prefix := func(keyspace, prefix string) []Grant {
		return []Grant{{Keyspace: keyspace, Key: prefix, IsPrefix: true}}
	}
	app := Issuer{Name: "app", Keyspaces: []string{"docs"}}
	for want, login := range map[string]Issuer{
		"":                      {JWKSURL: "https://login.test", Audience: "shop", Grants: prefix("docs", "users/{sub}/")},
		"unknown keyspace dcos": {Grants: prefix("dcos", "{sub}/")},
		"unknown keyspace doc;": {Keyspaces: []string{"doc"}},
		`by the claim "dynamo"`: {Grants: prefix("docs", "{sub}/")},
	} {
		login.Name = "login"
		got := strings.Join(IssuerWarnings([]Issuer{app, login}, func(name string) bool { return name == "docs" }), "\n")
		if !strings.Contains(got, want) || (got == "") != (want == "") || strings.Contains(got, "\n") {
			t.Errorf("%+v: got %q, want one warning with %q", login, got, want)
		}
	}
}
