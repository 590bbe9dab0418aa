package resolvercmd_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"dynamo/cmd/dynamo/internal/clitest"
)

func TestActivationOfLWWAsks(t *testing.T) {
	for _, c := range []struct{ command, route, wantQuery string }{
		{"upload ks builtin:lww", "PUT /v1/keyspaces/ks/resolver", "builtin=lww"},
		{"promote ks --check warn", "POST /v1/keyspaces/ks/resolver/promote", "check=warn"},
		{"rollback ks --version 1", "POST /v1/keyspaces/ks/resolver/rollback", ""},
	} {
		hasDropped := false
		node := clitest.NewFakeNode(t, map[string]http.HandlerFunc{c.route: func(w http.ResponseWriter, r *http.Request) {
			if !strings.Contains(r.URL.RawQuery, c.wantQuery) {
				t.Errorf("%s: got the query %s, want %s", c.command, r.URL.RawQuery, c.wantQuery)
			}
			hasDropped = r.URL.Query().Get("siblings") == "drop"
			if hasDropped {
				fmt.Fprint(w, `{}`)
				return
			}
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusConflict)
			fmt.Fprint(w, `{"status":409,"code":"conflict","conflicts":{"keys":1,"unmerged":1,"stored":1}}`)
		}})
		args := strings.Fields("resolver " + c.command)
		if code, _, errs := node.Run(t, args...); code != 2 || hasDropped || !strings.Contains(errs, "siblings of 1 key are not merged") {
			t.Errorf("%s: got exit code %d and %s", c.command, code, errs)
		}
		if code, _, errs := node.Run(t, append(args, "--yes")...); code != 0 || !hasDropped {
			t.Errorf("%s --yes: got exit code %d and %s", c.command, code, errs)
		}
	}
}

// A switch to lww needs all members, unless the keyspace already has that policy.
func TestNewKeyspaceNeedsNoSwitchToLWW(t *testing.T) {
	for args, want := range map[string]string{
		"builtin:lww":               `{"strict":true,"conflict":"lww"}`,
		"builtin:lww --no-activate": `{"strict":true}`,
		"builtin:cart":              `{"strict":true}`,
	} {
		var options string
		var node *clitest.FakeNode
		node = clitest.NewFakeNode(t, map[string]http.HandlerFunc{
			"PUT /v1/keyspaces/ks":          func(http.ResponseWriter, *http.Request) { options = node.Body },
			"PUT /v1/keyspaces/ks/resolver": clitest.RespondWith(`{}`),
		})
		code, _, errs := node.Run(t, strings.Fields("resolver upload ks --create "+args)...)
		if code != 0 || options != want {
			t.Errorf("%s: got exit code %d, %s and the options %s, want %s", args, code, errs, options, want)
		}
	}
}
