package grants

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

const (
	// fileInterval and urlInterval are how often a key set is loaded again. This is how a node learns that
	// a key was withdrawn.
	fileInterval = time.Second
	urlInterval  = time.Minute
	// A token that no known key has signed causes a fetch, because the provider may have a new key. Anyone
	// can send such tokens, so after a burst of fetchBurst there is at most one fetch in each fetchInterval.
	// A failed fetch is repeated at the same interval.
	fetchBurst    = 3
	fetchInterval = 5 * time.Second

	fetchTimeout = 10 * time.Second
	// maxFetchWait is how long after the start of a fetch requests wait for it. A provider that hangs
	// then delays few requests.
	maxFetchWait = 2 * time.Second

	maxKeySetBytes = 1 << 20
	maxRedirects   = 5
)

// keySet caches the JSON Web Key Set of an issuer. After a failure it keeps the keys that it has.
type keySet struct {
	verifier *Verifier
	location keySetLocation
	// keys is nil until the first load has succeeded.
	keys atomic.Pointer[[]key]

	mu struct {
		sync.Mutex
		// loading is done when requests should stop waiting for the running load. It is nil if none runs.
		loading context.Context
		// due is when the next periodic load starts.
		due time.Time
		// budgetFull is when the whole burst of fetches is available again.
		budgetFull time.Time
		// document is the source of keys.
		document  []byte
		lastError string
	}
}

// keySetLocation identifies a key set across reloads of the cluster file. It has either a URL or a file.
type keySetLocation struct{ issuer, url, file string }

// current returns the keys, or nil if none have been loaded.
func (s *keySet) current() []key {
	if keys := s.keys.Load(); keys != nil {
		return *keys
	}
	return nil
}

// match reports whether verify accepts the keys. If it rejects the cached ones, match waits up to
// maxFetchWait for newer ones. isCurrent is false if the provider may have keys that this node lacks, because
// the last load has failed or is still running.
func (s *keySet) match(verify func([]key) bool) (matched, isCurrent bool) {
	var tried *[]key
	tryNewKeys := func() bool {
		keys := s.keys.Load()
		if keys == tried {
			return false
		}
		tried = keys
		return verify(*keys)
	}
	if tryNewKeys() {
		return true, true
	}

	ctx, cancel := context.WithTimeout(s.verifier.ctx, maxFetchWait)
	defer cancel()
	s.awaitLoad(ctx)
	if tryNewKeys() {
		return true, true
	}

	// A load that was already running may have read the key set before the provider added the key.
	s.refresh(tried)
	s.awaitLoad(ctx)
	// A load stores its keys before it ends, so the keys that are tried after this are at least as new.
	isCurrent = ctx.Err() == nil && s.isCurrent()
	return tryNewKeys(), isCurrent
}

// isCurrent reports whether the last load has succeeded, and no later one is overdue.
func (s *keySet) isCurrent() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	isOverdue := s.mu.loading != nil && s.mu.loading.Err() != nil
	return s.keys.Load() != nil && s.mu.lastError == "" && !isOverdue
}

// refresh starts a load if the keys are still those that were tried, and the rate limit allows it.
func (s *keySet) refresh(tried *[]key) {
	now := s.verifier.opts.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keys.Load() != tried {
		return
	}
	if s.mu.loading == nil && s.takeBudgetLocked(now) {
		s.startLoadLocked()
	} else if soon := now.Add(fetchInterval); soon.Before(s.mu.due) {
		// The token may be the only one with a new key that this node sees before the provider goes down.
		s.mu.due = soon
	}
}

// awaitLoad waits for the running load, if there is one.
func (s *keySet) awaitLoad(ctx context.Context) {
	s.mu.Lock()
	loading := s.mu.loading
	s.mu.Unlock()
	if loading == nil {
		return
	}
	select {
	case <-loading.Done():
	case <-ctx.Done():
	}
}

// takeBudgetLocked reports whether the rate limit allows a fetch now, and counts it.
func (s *keySet) takeBudgetLocked(now time.Time) bool {
	if s.mu.budgetFull.Before(now) {
		s.mu.budgetFull = now
	}
	if s.mu.budgetFull.Sub(now) > (fetchBurst-1)*fetchInterval {
		return false
	}
	s.mu.budgetFull = s.mu.budgetFull.Add(fetchInterval)
	return true
}

// loadIfDue starts the periodic load. It does not wait.
func (s *keySet) loadIfDue() {
	now := s.verifier.opts.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.loading != nil || now.Before(s.mu.due) {
		return
	}
	if s.location.file != "" || s.takeBudgetLocked(now) {
		s.startLoadLocked()
	}
}

func (s *keySet) startLoadLocked() {
	v := s.verifier
	loading, finish := context.WithTimeout(v.ctx, maxFetchWait)
	s.mu.loading = loading
	started := v.background.Go(func() {
		defer finish()
		s.finishLoad(s.load())
	})
	if !started {
		finish()
	}
}

// load reads the key set and puts it into use.
func (s *keySet) load() error {
	document, err := s.read()
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.document != nil && bytes.Equal(document, s.mu.document) {
		return nil
	}
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), document) // these decoders do not fail
	keys, skipped, err := parseKeySet(text)
	if err != nil {
		return err
	}
	s.mu.document = document
	s.keys.Store(&keys)
	s.verifier.generation.Add(1)
	if len(keys) == 0 {
		s.verifier.opts.Logger.Warn("issuer has no usable keys; all its tokens are refused", "issuer", s.location.issuer, "reason", cmp.Or(skipped, "the key set is empty"))
		return nil
	}
	s.verifier.opts.Logger.Info("keys of an issuer loaded", "issuer", s.location.issuer, "keys", len(keys))
	return nil
}

// finishLoad schedules the next load. It logs each problem once.
func (s *keySet) finishLoad(err error) {
	v := s.verifier
	s.mu.Lock()
	defer s.mu.Unlock()
	interval := urlInterval
	if s.location.file != "" {
		interval = fileInterval
	} else if err != nil {
		interval = fetchInterval
	}
	s.mu.loading = nil
	s.mu.due = v.opts.Now().Add(interval)

	switch {
	case err == nil && s.mu.lastError != "":
		s.mu.lastError = ""
		v.opts.Logger.Info("keys of an issuer are available again", "issuer", s.location.issuer)
	case err != nil && err.Error() != s.mu.lastError && v.ctx.Err() == nil:
		s.mu.lastError = err.Error()
		v.opts.Logger.Warn("failed to load the keys of an issuer; the previous keys stay in use",
			"issuer", s.location.issuer, "keys", len(s.current()), "err", err)
	}
}

// failing reports whether the last load has failed.
func (s *keySet) failing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.lastError != ""
}

func (s *keySet) read() ([]byte, error) {
	if s.location.file != "" {
		f, err := s.verifier.opts.Open(s.location.file)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		return readKeySet(f)
	}

	ctx, cancel := context.WithTimeout(s.verifier.ctx, fetchTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, s.location.url, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept", "application/jwk-set+json, application/json")
	client := http.Client{Transport: s.verifier.opts.Transport, CheckRedirect: checkRedirect}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answered with status %d", request.URL.Redacted(), response.StatusCode)
	}
	return readKeySet(response.Body)
}

func readKeySet(r io.Reader) ([]byte, error) {
	document, err := io.ReadAll(io.LimitReader(r, maxKeySetBytes+1))
	if len(document) > maxKeySetBytes {
		return nil, fmt.Errorf("the key set is larger than %d bytes", maxKeySetBytes)
	}
	return document, err
}

// checkRedirect allows plain HTTP only to the host for which the cluster file allows it.
func checkRedirect(next *http.Request, earlier []*http.Request) error {
	first := earlier[0].URL
	staysOnHost := first.Scheme == "http" && next.URL.Host == first.Host
	switch {
	case len(earlier) > maxRedirects:
		return errors.New("too many redirects")
	case next.URL.Scheme != "https" && !staysOnHost:
		return errors.New("a redirect must lead to an https URL")
	}
	return nil
}
