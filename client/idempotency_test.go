package client

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

// idempotencyRecorder accepts all writes, and keeps their idempotency keys.
type idempotencyRecorder []string

func (keys *idempotencyRecorder) RoundTrip(r *http.Request) (*http.Response, error) {
	for name, values := range r.Header {
		if strings.EqualFold(name, HeaderIdempotencyKey) {
			*keys = append(*keys, values...)
		}
	}
	return &http.Response{StatusCode: http.StatusNoContent, Header: http.Header{HeaderNode: {"n1"}}, Body: http.NoBody}, nil
}

func TestOperationsOfAKeyHaveConsecutiveNumbers(t *testing.T) {
	var sent idempotencyRecorder
	c, err := New(Options{Endpoints: []string{"http://n1"}, HTTP: &http.Client{Transport: &sent}})
	assert.OK(t, err)
	for _, key := range []string{"a", "b", "a", "b"} {
		_, err := c.Apply(t.Context(), "ks", key, []byte("{}"), CallOptions{})
		assert.OK(t, err)
	}
	a, _, _ := strings.Cut(sent[0], "/")
	b, _, _ := strings.Cut(sent[1], "/")
	if a == b || !slices.Equal(sent, []string{a + "/1", b + "/1", a + "/2", b + "/2"}) {
		t.Errorf("idempotency keys: %q", sent)
	}
}

func TestBurstsOnDifferentKeysShareTheirNames(t *testing.T) {
	const pools, burst = 10, 50
	var keys operationKeys
	names := map[string]bool{}
	for pool := range namePool(pools) {
		var taken []operationKey
		for range burst {
			taken = append(taken, keys.take(pool))
		}
		for _, k := range taken {
			names[k.name] = true
			keys.release(k)
		}
	}
	if want := pools + burst - 1; len(names) != want {
		t.Errorf("%d names, want %d", len(names), want)
	}
}

func TestPoolReplacesARetiredName(t *testing.T) {
	var keys operationKeys
	retired := keys.take(1)
	keys.retire(retired)
	if next := keys.take(1); next.pool != 1 || next.name == retired.name {
		t.Errorf("got %+v after %+v", next, retired)
	}
}
