package bulk

import (
	"net/http"
	"sync/atomic"
	"testing"

	"dynamo/cmd/dynamo/internal/clustertest"
)

func TestImportReportsMergedKeys(t *testing.T) {
	withCluster(t, "sum", func(t *testing.T, c *clustertest.Cluster) {
		c.Set("ks", "old", `{"n":1000}`)
		for _, test := range []struct {
			key, other string
			inexact    int64
		}{{"old", "200", 1}, {"new", "200", 1}, {"equal", "100", 0}} {
			row := "key,n\n" + test.key + ","
			var overtaken atomic.Bool
			got := importText(t, c.Retrying(func(r *http.Request) (*http.Response, error) {
				if holdWrite(c, r) != nil && !overtaken.Swap(true) {
					importText(t, c.Client("n2"), "ks", row+test.other)
				}
				return c.RoundTrip(r)
			}), "ks", row+"100")
			if got.Counts != (Counts{Written: 1, Inexact: test.inexact}) {
				t.Errorf("%+v: got %s", test, got)
			}
			if again := importText(t, c.Client("n1"), "ks", row+"100"); again.Inexact != 0 {
				t.Errorf("%+v: the second run has %s", test, again)
			}
		}
		c.Expect("ks", map[string]string{"old": `{"n":100}`, "new": `{"n":100}`, "equal": `{"n":100}`})
	})
}
