package bulk

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/clustertest"
)

// markListings returns a client whose listings have the mark partial.
func markListings(c *clustertest.Cluster, beforePage func()) *client.Client {
	return c.Retrying(func(r *http.Request) (*http.Response, error) {
		resp, err := c.RoundTrip(r)
		if err == nil && r.URL.Path == "/v1/kv/ks" {
			beforePage()
			var page []byte
			page, err = io.ReadAll(resp.Body)
			page = bytes.Replace(page, []byte("{"), []byte(`{"inexact":"partial",`), 1)
			resp.Body, resp.ContentLength = io.NopCloser(bytes.NewReader(page)), int64(len(page))
		}
		return resp, err
	})
}

func TestIncompleteExportKeepsPreviousFile(t *testing.T) {
	withCluster(t, "lww", func(t *testing.T, c *clustertest.Cluster) {
		c.Set("ks", "a", "1")
		name := filepath.Join(t.TempDir(), "export")
		c.Must(os.WriteFile(name, []byte("previous"), 0o600))
		e := exporter(c, "")
		e.Client = markListings(c, func() {})
		err := e.ExportFile(t.Context(), name, false)
		previous, _ := os.ReadFile(name)
		incomplete, _ := os.ReadFile(name + ".incomplete")
		if !errors.Is(err, ErrIncomplete) || string(previous) != "previous" || !bytes.Contains(incomplete, []byte(`"key":"a"`)) {
			t.Errorf("got %v, and the files %q and %q", err, previous, incomplete)
		}
	})
}

func TestIncompleteExportIsNotResumed(t *testing.T) {
	withCluster(t, "lww", func(t *testing.T, c *clustertest.Cluster) {
		c.Set("ks", "b", "1")
		c.Set("ks", "c", "1")
		name := filepath.Join(t.TempDir(), "export")
		e := exporter(c, "")
		e.Client = markListings(c, func() { c.Must(os.MkdirAll(name+".incomplete", 0o700)) }) // the rename fails
		if err := e.ExportFile(t.Context(), name, false); err == nil || errors.Is(err, ErrIncomplete) {
			t.Fatalf("the first export returned %v", err)
		}
		c.Set("ks", "a", "the key that was missing")
		c.Must(exporter(c, "").ExportFile(t.Context(), name, true))
		if got, _ := os.ReadFile(name); bytes.Count(got, []byte("\n")) != 3 {
			t.Errorf("the second export has:\n%s", got)
		}
	})
}

func TestImportReportsPartialReads(t *testing.T) {
	withCluster(t, "lww", func(t *testing.T, c *clustertest.Cluster) {
		importText(t, c.Client("n1"), "ks", "key,n\na,1\n")
		marking := c.Retrying(func(r *http.Request) (*http.Response, error) {
			resp, err := c.RoundTrip(r)
			if err != nil || !r.URL.Query().Has("sloppy") {
				return resp, err
			}
			body, err := io.ReadAll(resp.Body)
			body = bytes.ReplaceAll(body, []byte(`"status":`), []byte(`"inexact":"partial","status":`))
			resp.Body, resp.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
			return resp, err
		})
		if got := importText(t, marking, "ks", "key,n\na,1\nb,2\n"); got.Counts != (Counts{Written: 1, Unchanged: 1, Inexact: 2}) {
			t.Errorf("got %s", got)
		}
	})
}
