package grants

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	"dynamo/node/config"
	"dynamo/node/model/causal"
)

func TestAllows(t *testing.T) {
	const read, update, write = config.RoleRead, config.RoleUpdate, config.RoleWrite
	token := &Token{Grants: []config.Grant{
		{Keyspace: "docs", Key: "ann/", IsPrefix: true, Role: write},
		{Keyspace: "docs", Key: "bob/plan", Role: update},
		{Keyspace: "prices", IsPrefix: true, Role: read},
	}}
	for _, test := range []struct {
		role           config.Role
		keyspace, key  string
		isPrefix, want bool
	}{
		{write, "docs", "ann/", false, true},
		{write, "docs", "ann/../bob/x", false, true}, // keys are never normalized
		{read, "docs", "ann/x", true, true},
		{read, "docs", "ann/", true, true},
		{read, "docs", "ann", true, false},
		{read, "docs", "ann", false, false},
		{read, "docs", "Ann/x", false, false},
		{read, "docs", "", true, false},
		{config.RoleAdmin, "docs", "ann/x", false, false},
		{read, "doc", "ann/x", false, false},
		{read, "docs", "bob/plan", false, true},
		{update, "docs", "bob/plan", false, true},
		{write, "docs", "bob/plan", false, false},
		{read, "docs", "bob/plan", true, false},
		{read, "docs", "bob/plan\x00", false, false},
		{read, "prices", "", true, true},
		{update, "prices", "tea", false, false},
	} {
		got := token.Allows(Access{Role: test.role, Keyspace: test.keyspace, Key: []byte(test.key), IsPrefix: test.isPrefix})
		if got != test.want {
			t.Errorf("%+v: got %t", test, got)
		}
	}
}

const maxIdempotencyKeyBytes = 128

func scope(issuer, subject, key string) string {
	return (&Token{userID: userID(issuer, subject)}).ScopeIdempotencyKey(key, maxIdempotencyKeyBytes)
}

// Stored receipts depend on these strings.
func TestScopedIdempotencyKeysAreStable(t *testing.T) {
	for key, want := range map[string]string{
		"":                              "",
		"till/1":                        "9TDS_zPNWykZI6wPWZqD:till/1",
		strings.Repeat("x", 100) + "/7": "9TDS_zPNWykZI6wPWZqD#Cey268i878cz9vLsRPeR/7",
	} {
		if got := scope("app", "ann", key); got != want {
			t.Errorf("%q: got %q, want %q", key, got, want)
		}
	}
}

// The store must take two scoped keys for the same operation, or for operations of the same client, only
// if they belong to one user and it would do so with the original keys.
func TestScopeIdempotencyKey(t *testing.T) {
	names := rapid.SampledFrom([]string{"a", "a/1", "b:", strings.Repeat("x", 86), strings.Repeat("x", 87), strings.Repeat("x", 100)})
	numbers := rapid.SampledFrom([]string{"", "/", "/1", "/01", "/2", "/x", "/1234567890123456789", "/" + strings.Repeat("9", 25)})
	users := rapid.SampledFrom([][2]string{{"app", "ann"}, {"app", "bob"}, {"ap", "pann"}})
	rapid.Check(t, func(t *rapid.T) {
		var user [2][2]string
		var plain, scoped [2]causal.OperationKey
		for i := range user {
			user[i] = users.Draw(t, "user")
			key := names.Draw(t, "name") + numbers.Draw(t, "number")
			text := scope(user[i][0], user[i][1], key)
			if len(text) > maxIdempotencyKeyBytes {
				t.Fatalf("%q has %d bytes", text, len(text))
			}
			plain[i], scoped[i] = causal.ParsePaddedOperationKey(key), causal.ParsePaddedOperationKey(text)
			if plain[i].Number != scoped[i].Number {
				t.Fatalf("%q and %q have different numbers", key, text)
			}
		}
		wantSameClient := user[0] == user[1] && plain[0].Client == plain[1].Client
		if sameClient := scoped[0].Client == scoped[1].Client; sameClient != wantSameClient {
			t.Fatalf("same client: %t, want %t", sameClient, wantSameClient)
		}
	})
}
