package grants

import (
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/problem"
	"dynamo/tests/testissuer"
)

// mockProvider imitates the tokens and the key set of a login provider.
type mockProvider struct {
	key       testissuer.Key
	iss, path string
	subject   string
	// application returns the claims that name the application for which a token was issued.
	application func(name string) object
}

func mockProviders() map[string]mockProvider {
	rsaKey := testissuer.RSA("r", minRSABits)
	claim := func(name string) func(string) object { return func(app string) object { return object{name: app} } }
	const uuid, wellKnown = "5f1c0a52-6f0e-4d58-9a55-0f6f3c1c7a10", "/.well-known/jwks.json"
	return map[string]mockProvider{
		"Auth0": {rsaKey, "https://TENANT.auth0.com/", wellKnown, "auth0|17", func(app string) object {
			return object{"aud": []string{app, "https://TENANT.auth0.com/userinfo"}, "azp": "page"}
		}},
		"Clerk":    {rsaKey, "https://APP.clerk.accounts.dev", wellKnown, "user_17", claim("azp")},
		"Cognito":  {rsaKey, "https://cognito-idp.REGION.amazonaws.com/POOL", "/POOL" + wellKnown, uuid, claim("client_id")},
		"Entra ID": {rsaKey, "https://login.microsoftonline.com/TENANT/v2.0", "/TENANT/discovery/v2.0/keys", "AAAAAIkz-_17", claim("aud")},
		"Firebase": {rsaKey, "https://securetoken.google.com/PROJECT", "/service_accounts/v1/jwk/securetoken@system.gserviceaccount.com", "u17", claim("aud")},
		"Keycloak": {rsaKey, "https://HOST/realms/REALM", "/realms/REALM/protocol/openid-connect/certs", uuid, func(app string) object {
			return object{"aud": []string{app, "account"}, "azp": "page"}
		}},
		"Logto":    {testissuer.ECDSAWith("c", "ES384"), "https://TENANT.logto.app/oidc", "/oidc/jwks", "u17", claim("aud")},
		"Supabase": {testissuer.ECDSA("c"), "https://PROJECT.supabase.co/auth/v1", "/auth/v1" + wellKnown, uuid, claim("aud")},
	}
}

// Each row of the table in the docs is tried with a mock on loopback, which takes the place of the host in jwks.
func TestDocumentedProviders(t *testing.T) {
	page, err := os.ReadFile("../../../docs/security.md")
	assert.OK(t, err)
	_, table, _ := strings.Cut(string(page), "| provider | `issuer` | `jwks` | `audience` |")
	table, _, _ = strings.Cut(table, "\n\n")
	rows, mocks := strings.Split(table, "\n"), mockProviders()
	if len(rows) != 2+len(mocks) {
		t.Fatalf("the table has %d lines, want a header and %d providers", len(rows), len(mocks))
	}
	for _, row := range rows[2:] {
		cells := strings.Split(strings.ReplaceAll(row, "`", ""), " | ")
		name, iss, jwks := strings.TrimPrefix(cells[0], "| "), cells[1], cells[2]
		t.Run(name, func(t *testing.T) {
			mock, ok := mocks[name]
			if !ok {
				t.Fatal("there is no mock")
			}
			mux := http.NewServeMux()
			mux.HandleFunc(mock.path, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, testissuer.KeySet(mock.key)) })
			server := httptest.NewServer(mux)
			defer server.Close()
			documented, err := url.Parse(jwks)
			assert.OK(t, err)

			v := New(Options{Now: time.Now, Transport: server.Client().Transport, Logger: slog.New(slog.DiscardHandler)})
			defer v.Close()
			assert.OK(t, v.SetIssuers([]config.Issuer{{
				Name: "login", Issuer: iss, JWKSURL: server.URL + documented.Path, Audience: "shop",
				Grants: []config.Grant{{Keyspace: "carts", Key: "users/{sub}/", IsPrefix: true, Role: config.RoleWrite}},
			}}))
			sign := func(application string) string {
				claims := testissuer.Claims(mock.iss, mock.subject, time.Now().Add(time.Hour))
				maps.Copy(claims, mock.application(application))
				return mock.key.Sign(claims)
			}
			for deadline := time.Now().Add(time.Minute); v.Status()[0].Keys == 0 && time.Now().Before(deadline); {
				<-time.After(time.Millisecond)
			}
			token, err := verify(v, sign("shop"))
			assert.OK(t, err)
			if !token.Allows(Access{Role: config.RoleWrite, Keyspace: "carts", Key: []byte("users/" + mock.subject + "/cart")}) {
				t.Errorf("the user cannot write their key: %+v", token)
			}
			expect(t, v, "token for another application", sign("bank"), problem.Unauthorized)
		})
	}
}
