// Package grants verifies signed tokens (JWTs) and decides which keys they may access.
//
// A [Verifier] turns the text of a token into a [Token], with the keys of the issuers in the cluster file.
// It needs no other node and stores nothing. [Token.Allows] then decides each access.
package grants

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/json"

	"dynamo/node/base/concurrent"
	"dynamo/node/base/jobs"
	"dynamo/node/config"
	"dynamo/node/problem"
)

// ErrNotSigned means that a token is not meant for a Verifier: it is not a JWT, or there are no issuers.
var ErrNotSigned = errors.New("not a signed token")

// Options configure a Verifier. All fields are required.
type Options struct {
	Now func() time.Time
	// Transport fetches key sets from URLs, and Open opens those in files.
	Transport http.RoundTripper
	Open      func(path string) (io.ReadCloser, error)
	Logger    *slog.Logger
	// CacheBytes limits the cache of verified tokens. Each MiB keeps about 750 tokens with two grants.
	CacheBytes int64
}

// Verifier verifies tokens. It is safe for concurrent use. The caller must close it.
type Verifier struct {
	opts Options
	// issuers maps the claim iss to its issuer. The map is replaced, and never changed.
	issuers atomic.Pointer[map[string]*issuer]
	// generation increases after each change of the issuers or their keys.
	generation atomic.Uint64
	cache      cache

	// configuring serializes SetIssuers, and guards configured, the argument of its last call.
	configuring sync.Mutex
	configured  []config.Issuer

	ctx  context.Context
	stop context.CancelFunc
	// background runs poll and the loads of key sets.
	background concurrent.Group
	polling    sync.Once
}

// issuer has either shared keys or a key set.
type issuer struct {
	config.Issuer
	shared []key
	set    *keySet
}

// New returns a Verifier without issuers.
func New(o Options) *Verifier {
	v := &Verifier{opts: o}
	v.cache.mu.tokens.MaxBytes = o.CacheBytes
	v.issuers.Store(&map[string]*issuer{})
	v.ctx, v.stop = context.WithCancel(context.Background())
	return v
}

// Close stops loading key sets.
func (v *Verifier) Close() {
	v.stop()
	v.background.Close()
	v.background.Wait()
}

// SetIssuers replaces the issuers, whose key files the caller must have read. A key set whose location
// is unchanged keeps its keys. A new URL is fetched in the background, so that a node can start while a
// provider is down. If a new file is invalid, SetIssuers fails and nothing changes.
func (v *Verifier) SetIssuers(configured []config.Issuer) error {
	v.configuring.Lock()
	defer v.configuring.Unlock()
	if reflect.DeepEqual(configured, v.configured) {
		return nil
	}
	issuers := make(map[string]*issuer, len(configured))
	for _, c := range configured {
		set, err := v.keySetOf(c)
		if err != nil {
			return fmt.Errorf("issuer %s: jwks: %w", c.Name, err)
		}
		issuers[c.ID()] = &issuer{Issuer: c, shared: sharedKeys(c.Keys), set: set}
	}
	v.configured = configured
	v.issuers.Store(&issuers)
	v.generation.Add(1)

	v.loadDueKeySets()
	v.polling.Do(func() { v.background.Go(v.poll) })
	return nil
}

// keySetOf returns the key set of an issuer, or nil if it has shared keys.
func (v *Verifier) keySetOf(c config.Issuer) (*keySet, error) {
	if c.JWKSURL == "" && c.JWKSFile == "" {
		return nil, nil
	}
	location := keySetLocation{issuer: c.Name, url: c.JWKSURL, file: c.JWKSFile}
	for _, existing := range *v.issuers.Load() {
		if existing.set != nil && existing.set.location == location {
			return existing.set, nil
		}
	}
	set := &keySet{verifier: v, location: location}
	if location.file == "" {
		return set, nil
	}
	return set, set.load()
}

// poll keeps the key sets up to date until the Verifier is closed.
func (v *Verifier) poll() {
	for jobs.Pause(v.ctx, fileInterval) {
		v.loadDueKeySets()
	}
}

func (v *Verifier) loadDueKeySets() {
	for _, i := range *v.issuers.Load() {
		if i.set != nil {
			i.set.loadIfDue()
		}
	}
}

// Generation returns a number that changes whenever a verified token may have become invalid for
// another reason than its expiry.
func (v *Verifier) Generation() uint64 { return v.generation.Load() }

// IssuerStatus describes the keys of an issuer.
type IssuerStatus struct {
	Name string
	Keys int
	// Failing is true if the last load of the issuer's key set has failed.
	Failing bool
}

// Status returns the state of each issuer, in no particular order.
func (v *Verifier) Status() []IssuerStatus {
	var all []IssuerStatus
	for _, i := range *v.issuers.Load() {
		status := IssuerStatus{Name: i.Name, Keys: len(i.shared)}
		if i.set != nil {
			status.Keys, status.Failing = len(i.set.current()), i.set.failing()
		}
		all = append(all, status)
	}
	return all
}

// Issuers returns the argument of the last successful call of SetIssuers.
func (v *Verifier) Issuers() []config.Issuer {
	v.configuring.Lock()
	defer v.configuring.Unlock()
	return v.configured
}

// MissingKeys returns the names of the issuers that have no keys after an attempt to load them, sorted.
func (v *Verifier) MissingKeys() (names []string) {
	for _, i := range *v.issuers.Load() {
		if i.set == nil || len(i.set.current()) > 0 {
			continue
		}
		if i.set.keys.Load() != nil || i.set.failing() {
			names = append(names, i.Name)
		}
	}
	slices.Sort(names)
	return names
}

// Verify returns the token with the given text and digest. It may wait up to maxFetchWait for a provider.
// The error is ErrNotSigned or a *problem.Error.
func (v *Verifier) Verify(text string, digest Digest) (*Token, error) {
	generation := v.generation.Load()
	t := v.cache.get(digest, generation)
	isCached := t != nil
	if !isCached {
		var err error
		t, err = v.verify(text)
		if err != nil {
			return nil, err
		}
	}
	if err := t.CheckExpiry(v.opts.Now().Add(-ClockTolerance)); err != nil {
		return nil, err
	}
	if !isCached {
		v.cache.put(digest, cacheEntry{token: t, generation: generation})
	}
	return t, nil
}

// CheckExpiry returns an error if the token has expired at the given time.
func (t *Token) CheckExpiry(now time.Time) error {
	if now.Before(t.Expires) {
		return nil
	}
	return unauthorized("the token expired at %s; get a new one", t.Expires.Format(time.RFC3339))
}

// verify checks everything about a token except its expiry.
func (v *Verifier) verify(text string) (*Token, error) {
	issuers := *v.issuers.Load()
	if len(issuers) == 0 {
		return nil, ErrNotSigned
	}
	signed, err := jose.ParseSignedCompact(text, algorithms())
	if unexpected, ok := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); ok {
		return nil, unauthorized("the token's algorithm must be one of %s, not %.16q", algorithms(), unexpected.Got)
	}
	if err != nil {
		return nil, ErrNotSigned
	}
	// The claim iss selects the keys, so it is read before the signature is checked. This decoder rejects
	// duplicate names, on whose meaning the issuer and this node could disagree.
	var c claims
	if err := json.Unmarshal(signed.UnsafePayloadWithoutVerification(), &c); err != nil {
		return nil, unauthorized("the token's claims must be a JSON object without duplicate names")
	}
	issuer := issuers[c.text("iss")]
	if issuer == nil {
		return nil, unauthorized("the token's claim iss, %.256q, matches no issuer in the cluster file", c.text("iss"))
	}
	if err := issuer.checkSignature(signed); err != nil {
		return nil, err
	}
	return c.token(issuer.Issuer, v.opts.Now())
}

func (i *issuer) checkSignature(signed *jose.JSONWebSignature) error {
	verify := func(keys []key) bool { return verifySignature(signed, keys) }
	var matched, isCurrent bool
	if i.set == nil {
		matched, isCurrent = verify(i.shared), true
	} else {
		matched, isCurrent = i.set.match(verify)
	}
	if matched {
		return nil
	}
	id := signed.Signatures[0].Header.KeyID
	namesKnownKey := func(k key) bool { return id != "" && k.id == id }
	if !isCurrent && !slices.ContainsFunc(i.set.current(), namesKnownKey) {
		// The token may have a new key, which another node may have loaded.
		detail := fmt.Sprintf("this node has not been able to load the keys of issuer %s; retry later or use another node", i.Name)
		return &problem.Error{Code: problem.NotReady, Detail: detail, Retryable: true}
	}
	return unauthorized("the token's signature matches no key of issuer %s", i.Name)
}

func unauthorized(format string, args ...any) error {
	return &problem.Error{Code: problem.Unauthorized, Detail: fmt.Sprintf(format, args...)}
}
