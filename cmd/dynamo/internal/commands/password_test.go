package commands_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"dynamo/cmd/dynamo/internal/clitest"
)

func TestCommandsPrintNoPassword(t *testing.T) {
	const password = "SECRET,SECRET"
	node := clitest.AsNode(func(w http.ResponseWriter, r *http.Request) {
		if user, got, _ := r.BasicAuth(); user != "ci" || got != password {
			t.Errorf("%s has the user %q and the password %q", r.URL, user, got)
		}
		fmt.Fprint(w, "{}")
	})
	var endpoints []string
	for _, handler := range []http.Handler{
		node,
		http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), // not a node
		http.RedirectHandler("ftp://127.0.0.1/", http.StatusFound),
	} {
		s := httptest.NewServer(handler)
		defer s.Close()
		endpoints = append(endpoints, strings.Replace(s.URL, "//", "//ci:"+password+"@", 1))
	}
	valid := endpoints[0]
	endpoints = append(endpoints, valid+","+valid, valid+"?x", strings.TrimPrefix(valid, "http://"), strings.Replace(valid, ",", "/", 1))
	commands := []string{"health", "health -o json", "cluster status"}
	if !testing.Short() {
		commands = append(commands, "keyspace list", "kv get ks k", "resolver show ks")
	}
	for _, endpoint := range endpoints {
		for _, command := range commands {
			code, out, errs := clitest.Run(t, append(strings.Fields(command), "--endpoint", endpoint)...)
			if strings.Contains(out+errs, "SECRET") || (endpoint == valid && code != 0) {
				t.Errorf("%s --endpoint %s: exit %d\n%s%s", command, endpoint, code, out, errs)
			}
		}
	}
}
