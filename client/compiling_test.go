package client

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/schema"
)

func TestUploadWaitsForCompilation(t *testing.T) {
	for _, tc := range []struct {
		detail   string
		lasts    time.Duration
		succeeds bool
	}{
		{"node n2: " + schema.StillCompiling, 4 * time.Minute, true},
		{schema.StillCompiling, time.Hour, false},
		{"the node is stopping", 4 * time.Minute, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			c := memoryClient(t, 2, func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodGet || time.Since(start) > tc.lasts {
					fmt.Fprint(w, `{"version":1}`)
					return
				}
				time.Sleep(30 * time.Second) // a node's max_timeout
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(http.StatusServiceUnavailable)
				fmt.Fprintf(w, `{"status":503,"code":"not_ready","retryable":true,"detail":%q}`, tc.detail)
			})
			_, err := c.UploadResolver(t.Context(), "ks", Upload{Builtin: "cart"})
			if (err == nil) != tc.succeeds || (err != nil && MaybeStored(err)) {
				t.Errorf("%+v: got %v after %v", tc, err, time.Since(start))
			}

			start = time.Now()
			restore := Request{Method: http.MethodPost, Path: Path("restore", "ks"), Sequential: true}
			if err := c.JSONIdempotent(t.Context(), restore, nil, nil); (err == nil) != tc.succeeds {
				t.Errorf("restore, %+v: got %v after %v", tc, err, time.Since(start))
			}
		})
	}
}
