package simulated

import (
	"errors"
	"net/http"
	"testing"

	"dynamo/client"
	"dynamo/internal/assert"
)

// Some proxies remove If-None-Match to prevent caching.
func TestImpossibleDeleteNeedsOnlyIfMatch(t *testing.T) {
	withQuotas(t, 3, func(q quotas) {
		q.MustDo(q.via("n1").Create(q.Ctx, "ks", "k", []byte(`{"left":1}`), client.CallOptions{}))
		deletes := 0
		proxy := roundTripper(func(r *http.Request) (*http.Response, error) {
			if r.Method == http.MethodDelete {
				deletes++
			}
			r.Header.Del("If-None-Match")
			return q.RoundTrip(r)
		})
		c, err := client.New(client.Options{Endpoints: []string{"http://n1"}, HTTP: &http.Client{Transport: proxy}})
		assert.OK(q.t, err)

		// After an error of the function, the client sends that delete to look for the receipt of an earlier call.
		soldOut := errors.New("sold out")
		refuse := func(client.Value) ([]byte, error) { return nil, soldOut }
		if _, err := c.UpdateWithOptions(q.Ctx, "ks", "k", refuse, client.UpdateOptions{IdempotencyKey: "job"}); !errors.Is(err, soldOut) || deletes == 0 {
			q.t.Errorf("got %v after %d deletes, want the function's error after a delete", err, deletes)
		}
		if v, err := c.Get(q.Ctx, "ks", "k", client.CallOptions{}); err != nil || !v.Found {
			q.t.Errorf("the value is gone: %v", err)
		}
	})
}
