package upgrade_test

import (
	"errors"
	"io"
	"net/http"
	"strconv"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/schema"
	"dynamo/tests/testcluster"
)

// losingTransport drops the first response after it has arrived.
type losingTransport struct{ lost bool }

func (l *losingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := http.DefaultTransport.RoundTrip(r)
	if err != nil || l.lost {
		return resp, err
	}
	l.lost = true
	return nil, errors.Join(io.ErrUnexpectedEOF, resp.Body.Close())
}

// The client's batches work with every release, and are repeated only where that stores nothing twice.
func TestClientBatchesWithEachRelease(t *testing.T) {
	for _, tc := range []struct {
		name, commit string
		flags        []string
		repeats      bool
	}{
		{name: "0.2", commit: release02},
		{name: "0.3", commit: release03},
		{name: "0.4", commit: release04},
		{name: "0.5", commit: release05, repeats: true},
		{name: "0.6", commit: release06, repeats: true},
		{name: "0.7", commit: release07, repeats: true},
		{name: "0.8", commit: release08, repeats: true},
		{name: "0.9", commit: release09, repeats: true},
		{name: "0.10", commit: release10, repeats: true},
		{name: "0.11", commit: release11, repeats: true},
		{name: "0.12", commit: release12, repeats: true},
		{name: "0.13", commit: release13, repeats: true},
		{name: "format 3", flags: []string{"--max-format", "3"}},
		{name: "current", repeats: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			binary := builder.Binary(t)
			if tc.commit != "" {
				binary = releaseBinary(t, tc.commit)
			}
			c := testcluster.New(t, testcluster.Config{Binary: binary, Nodes: testcluster.Nodes(t, 1), Limits: map[string]string{"batch_lines": "3"}})
			assert.OK(t, c.Node("n1").Start(tc.flags...))
			c.WaitReady()
			ctx, direct := t.Context(), c.Client("n1")
			_, err := direct.CreateKeyspace(ctx, "ks", schema.KeyspaceChange{N: new(1), R: new(1), W: new(1)})
			assert.OK(t, err)
			var puts, gets []client.BatchItem
			for i := range 10 {
				key := strconv.Itoa(i)
				puts = append(puts, client.BatchItem{Op: client.BatchPut, Key: key, Value: []byte(key)})
				gets = append(gets, client.BatchItem{Op: client.BatchGet, Key: key})
			}
			options := client.BatchOptions{Timeout: 30 * time.Second}

			losing, err := client.New(client.Options{
				Endpoints:    []string{c.Node("n1").URL()},
				HTTP:         &http.Client{Transport: &losingTransport{}},
				RetryTimeout: testcluster.Timeout,
			})
			assert.OK(t, err)
			results, err := losing.Batch(ctx, "ks", puts[:2], options)
			if results[0].Replayed != tc.repeats || client.MaybeStored(err) == tc.repeats {
				t.Errorf("after a lost response: %+v, %v", results, err)
			}

			_, err = direct.Batch(ctx, "ks", puts[2:], options)
			assert.OK(t, err)
			results, err = direct.Batch(ctx, "ks", gets, options)
			assert.OK(t, err)
			for i, r := range results {
				if string(r.Value.Bytes) != gets[i].Key || r.Value.Count > 1 {
					t.Errorf("key %d has %+v", i, r.Value)
				}
			}
		})
	}
}
