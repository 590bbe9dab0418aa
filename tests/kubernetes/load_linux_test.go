package kubernetes

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// load is a plain HTTP client behind the Service. It writes new keys and reads them back, and never retries.
type load struct {
	// token is the clients' token. requests is held for reading until a request's result is recorded.
	token    atomic.Pointer[string]
	requests sync.RWMutex
	mu       struct {
		sync.Mutex
		acknowledged []string
		// failed has the requests that got no answer, a 5xx or a 404, and wrong the reads of other values.
		failed, wrong []string
	}
}

// start runs a worker that keeps its connection, and one that connects for each request.
func (l *load) start(ctx context.Context, wg *sync.WaitGroup, trust *tls.Config) {
	for worker := range 2 {
		c := &http.Client{Transport: &http.Transport{TLSClientConfig: trust, DisableKeepAlives: worker == 1}, Timeout: 10 * time.Second}
		wg.Go(func() {
			for i := 0; pause(ctx, 300*time.Millisecond); i++ {
				l.writeAndRead(c, fmt.Sprintf("key-%d-%d", worker, i))
			}
		})
	}
}

func (l *load) writeAndRead(c *http.Client, key string) {
	l.requests.RLock()
	defer l.requests.RUnlock()
	status, body := l.request(c, "PUT", "/v1/kv/default/"+key, key)
	if status != http.StatusNoContent {
		l.record(&l.mu.failed, fmt.Sprintf("PUT %s: %d %s", key, status, body))
		return
	}
	l.record(&l.mu.acknowledged, key)
	switch status, body = l.request(c, "GET", "/v1/kv/default/"+key, ""); {
	case status == 0 || status >= 500 || status == http.StatusNotFound: // with fallbacks, a read may miss a recent write
		l.record(&l.mu.failed, fmt.Sprintf("GET %s: %d %s", key, status, body))
	case status != http.StatusOK || body != key:
		l.record(&l.mu.wrong, fmt.Sprintf("GET %s: %d %s", key, status, body))
	}
}

func (l *load) record(list *[]string, entry string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	*list = append(*list, entry)
}

// request sends a request to the Service. The status is 0 if there is no answer.
func (l *load) request(c *http.Client, method, path, body string) (status int, response string) {
	req, err := http.NewRequest(method, serviceURL+path, strings.NewReader(body))
	if err != nil {
		return 0, err.Error()
	}
	req.Header.Set("Authorization", "Bearer "+*l.token.Load())
	resp, err := c.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err.Error()
	}
	return resp.StatusCode, string(b)
}

// useToken switches to another token. When it returns, no request uses the previous one.
func (l *load) useToken(token string) {
	l.requests.Lock()
	defer l.requests.Unlock()
	l.token.Store(&token)
}

// results returns all acknowledged keys, and the failed and wrong answers since the last call.
func (l *load) results() (acknowledged, failed, wrong []string) {
	l.requests.Lock() // a request in progress belongs to the step that is ending
	defer l.requests.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	failed, wrong, l.mu.failed, l.mu.wrong = l.mu.failed, l.mu.wrong, nil, nil
	return slices.Clone(l.mu.acknowledged), failed, wrong
}
