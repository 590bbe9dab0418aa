package bulk

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/clustertest"
	"dynamo/node/schema"
	"dynamo/sim"
)

// The zones are n1 and n4, n2 and n5, and n3 and n6.
func TestExportDuringAndAfterSplit(t *testing.T) {
	const keys = 20
	for name, options := range map[string]string{"default": `{}`, "local": `{"n":6,"r":"local","w":"local"}`} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := clustertest.Start(t, 1, sim.Config(6, 16))
				c.Do("PUT", "/v1/keyspaces/ks", options)
				time.Sleep(5 * time.Second)
				c.Cut([]string{"n3", "n6"}, []string{"n1", "n2", "n4", "n5"})
				time.Sleep(5 * time.Second)
				for i := range keys {
					_, err := c.Client("n3").Put(t.Context(), "ks", fmt.Sprint(i), []byte("v"), client.CallOptions{})
					c.Must(err)
				}
				var out strings.Builder
				if err := exporter(c, "").Export(t.Context(), &out); !errors.Is(err, ErrIncomplete) || !strings.Contains(err.Error(), "n3, n6") {
					t.Errorf("in the split: got %v, want an incomplete export that names n3 and n6", err)
				}

				c.Heal()
				for range 100 {
					e := exporter(c, "")
					if err := e.Export(t.Context(), &out); errors.Is(err, ErrIncomplete) {
						time.Sleep(50 * time.Millisecond)
						continue
					} else if err != nil || e.Summary.Keys != keys {
						t.Errorf("after the heal: got %d of %d keys and %v", e.Summary.Keys, keys, err)
					}
					return
				}
				t.Error("no export after the heal is complete")
			})
		})
	}
}

func TestExportToleratesOneUnreachableNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.Start(t, 1, sim.Config(5, 16))
		c.CreateKeyspace("ks", "lww")
		c.Cut([]string{"n5"}, []string{"n1", "n2", "n3", "n4"})
		time.Sleep(5 * time.Second)
		for i := range 20 { // some leave hints for n5
			_, err := c.Client("n1").Put(t.Context(), "ks", fmt.Sprint(i), []byte("v"), client.CallOptions{})
			c.Must(err)
		}
		e := exporter(c, "")
		if err := e.Export(t.Context(), new(strings.Builder)); err != nil || e.Summary.Keys != 20 {
			t.Errorf("got %d keys and %v", e.Summary.Keys, err)
		}
	})
}

func TestExportGivesUpOnUndeliveredHints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.Start(t, 1, sim.Config(4, 16))
		c.CreateKeyspace("ks", "lww")
		e := exporter(c, "")
		e.Client = c.Retrying(func(r *http.Request) (*http.Response, error) {
			resp, err := c.RoundTrip(r)
			if err != nil || r.URL.Path != "/v1/cluster/health" {
				return resp, err
			}
			var health schema.ClusterHealth
			c.Must(json.NewDecoder(resp.Body).Decode(&health))
			health.Nodes[3].Hints = []schema.HintsKept{{For: "n1", Count: 1, OldestSeconds: 3600}}
			body, err := json.Marshal(health)
			resp.Body, resp.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
			return resp, err
		})
		if err := e.Export(t.Context(), io.Discard); !errors.Is(err, ErrIncomplete) || !strings.Contains(err.Error(), "hints of n4") {
			t.Errorf("got %v, want an incomplete export that names n4", err)
		}
	})
}
