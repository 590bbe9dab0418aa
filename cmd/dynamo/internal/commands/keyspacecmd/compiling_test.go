package keyspacecmd_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/clitest"
	"dynamo/cmd/dynamo/internal/commands/keyspacecmd"
	"dynamo/internal/assert"
	"dynamo/node/services/resolvers"
)

func TestUploadWaitsForCompilation(t *testing.T) {
	for detail, waits := range map[string]bool{"node n2: " + resolvers.StillCompiling: true, "the node is stopping": false} {
		var attempts atomic.Int32
		n := clitest.NewFakeNode(t, map[string]http.HandlerFunc{"PUT /v1/keyspaces/ks/resolver": func(w http.ResponseWriter, r *http.Request) {
			if attempts.Add(1) > 2 {
				clitest.RespondWith(`{"sha256":"feed","version":1}`)(w, r)
				return
			}
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprintf(w, `{"status":503,"code":"not_ready","retryable":true,"detail":%q}`, detail)
		}})
		code, out, errs := n.Run(t, "resolver", "upload", "ks", "builtin:cart")
		if (code == 0) != waits || strings.Contains(errs, "waiting") != waits {
			t.Errorf("%s: exit %d, want success: %t\n%s%s", detail, code, waits, out, errs)
		}

		attempts.Store(0)
		cl, err := client.New(client.Options{Endpoints: []string{n.URL}})
		assert.OK(t, err)
		if _, err := keyspacecmd.UploadFileResolver(t.Context(), cl, "ks", client.Upload{Builtin: "cart"}); (err == nil) != waits {
			t.Errorf("%s: the upload of keyspace apply returned %v, want success: %t", detail, err, waits)
		}
	}
}
