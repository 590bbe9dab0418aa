package backup

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// limitBodies makes the next job go through a proxy that refuses requests of more than limit bytes.
func (f *fixture) limitBodies(limit int) {
	f.intercept = func(r *http.Request) (*http.Response, error) {
		if len(peekBody(r)) > limit {
			return &http.Response{StatusCode: http.StatusRequestEntityTooLarge, Body: http.NoBody}, nil
		}
		return f.RoundTrip(r)
	}
}

func TestBackupAndRestoreSplitLargeRequests(t *testing.T) {
	const limit = 1500
	withFixture(t, "siblings", func(t *testing.T, f *fixture) {
		f.fill(60)
		f.backup()
		for i := range 60 {
			f.Set("ks", fmt.Sprint(strings.Repeat("k", 600), i), "v")
		}
		f.limitBodies(limit)
		point := f.backup().Manifest.ID
		f.limitBodies(limit)
		f.expectPoint(point, f.Dump("ks"))
	})
}

func TestRestoreNamesTheLimitOfAProxy(t *testing.T) {
	withFixture(t, "siblings", func(t *testing.T, f *fixture) {
		f.Set("ks", "large", strings.Repeat("v", 3000))
		f.backup()
		for _, o := range []RestoreOptions{{As: "exact"}, {As: "written", Replace: true}} {
			o.Keyspaces = []string{"ks"}
			f.limitBodies(2000)
			summary, err := f.job().Restore(t.Context(), o)
			messages := fmt.Sprint(err, &f.log)
			isNamed := strings.Contains(messages, `key "large"`) && strings.Contains(messages, "client_max_body_size")
			if !isNamed || (err == nil && summary.Err() == nil) {
				t.Errorf("%s: got %s", o.As, messages)
			}
		}
	})
}
