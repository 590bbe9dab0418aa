package api

import (
	"encoding/base64"
	"slices"
	"testing"

	"dynamo/node/config"
)

func TestTokenAsPassword(t *testing.T) {
	h := start(t, func(o *Options) {
		o.Tokens = []config.Token{{Name: "eye", Token: "eye:secret", Role: config.RoleRead}}
	})
	basic := func(pair string) string { return "Basic " + base64.StdEncoding.EncodeToString([]byte(pair)) }
	for _, good := range []string{basic("ci:eye:secret"), basic(":eye:secret"), basic("ü:eye:secret\r\n"), "basic  " + basic("ci:eye:secret")[6:]} {
		h.do(t, "GET", "/v1/kv/ks", "", "Authorization: "+good).want(t, 200)
		h.do(t, "PUT", "/v1/kv/ks/k", "v", "Authorization: "+good).problem(t, 403, "forbidden")
	}
	for _, bad := range []string{"Basic", basic("ci:"), basic("ci:other"), basic("eye:secret"), basic("ci:eye:secret") + "!", "Digest " + basic("ci:eye:secret")[6:]} {
		a := h.do(t, "GET", "/v1/kv/ks", "", "Authorization: "+bad)
		a.problem(t, 401, "unauthorized")
		if got := a.Header.Values("WWW-Authenticate"); !slices.Equal(got, []string{`Bearer realm="dynamo"`}) {
			t.Errorf("%s: got the challenges %q", bad, got)
		}
	}
}
