package growth

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/tests/testcluster"
)

var deletesDuration = flag.Duration("growth.deletes", 0, "duration of TestDeletes, which is skipped without it")

// TestDeletes writes and deletes new keys as fast as three nodes allow, and reports how far garbage
// collection lags behind.
func TestDeletes(t *testing.T) {
	if *deletesDuration == 0 {
		t.Skip("needs -growth.deletes")
	}
	var builder testcluster.Builder
	t.Cleanup(builder.Remove)
	c := testcluster.New(t, testcluster.Config{
		Binary: builder.Binary(t), Nodes: testcluster.Nodes(t, 3), DefaultTimeouts: true,
		Limits: map[string]string{"settle_after": "10s", "context_lifetime": "4s", "max_timeout": "5s", "request_timeout": "5s"},
	})
	c.Start()
	c.WaitReady()
	var batches, deleted atomic.Int64
	var wg sync.WaitGroup
	defer wg.Wait()
	start := time.Now()
	for i := range 6 {
		wg.Go(func() {
			for time.Since(start) < *deletesDuration {
				n, err := putAndDelete(c.Nodes[i%3].URL(), batches.Add(1))
				if err != nil {
					t.Error(err)
					return
				}
				deleted.Add(n)
			}
		})
	}
	collected := func() int64 { return int64(c.TotalMetric(`dynamo_settle_keys_total{what="tombstone"}`)) }
	for time.Since(start) < *deletesDuration {
		<-time.After(10 * time.Second) // the reporting interval
		t.Logf("%3.0f s: %d deleted, %d collected, backlog %d", time.Since(start).Seconds(), deleted.Load(), collected(),
			int64(c.TotalMetric(`dynamo_settle_backlog_keys{what="tombstone"}`)))
	}
	wg.Wait()
	testcluster.Eventually(t, "all tombstones are collected", func() error {
		if left := deleted.Load() - collected(); left > 0 || deleted.Load() == 0 {
			return fmt.Errorf("%d of %d are left", left, deleted.Load())
		}
		return nil
	})
	t.Logf("%3.0f s: all %d collected", time.Since(start).Seconds(), deleted.Load())
}

// putAndDelete writes a batch of keys, deletes them, and returns for how many both succeeded.
func putAndDelete(url string, batch int64) (int64, error) {
	const keys = 500
	failed := make(map[int]bool)
	for _, op := range []string{`"put","value_base64":"dg=="`, `"delete"`} {
		var body bytes.Buffer
		for i := range keys {
			fmt.Fprintf(&body, `{"key":"%d-%d","op":%s}`+"\n", batch, i, op)
		}
		resp, err := http.Post(url+"/v1/kv/default", "application/x-ndjson", &body)
		if err != nil {
			return 0, err
		}
		results := json.NewDecoder(resp.Body)
		for i := range keys {
			var r struct{ Status int }
			if results.Decode(&r) != nil || r.Status != http.StatusNoContent {
				failed[i] = true
			}
		}
		_ = resp.Body.Close()
	}
	return int64(keys - len(failed)), nil
}
