package conflict

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/problem"
	"dynamo/resolver"
)

// CodeQuarantined means that the resolver was not called because it failed too often on this node, or
// broke a merge law.
const CodeQuarantined = "quarantined"

// CodeUnlawful is the code of a merge on whose values the resolver breaks a merge law, and the
// Quarantine.Code of a version that is not known to keep the laws on any values.
const CodeUnlawful = string(problem.ResolverUnlawful)

// A resolver version is retested (see [Merger.retestKnownGood]), and quarantined if that fails too,
// after any of:
//   - maxConsecutiveFailures consecutive failures
//   - maxConsecutiveCostly consecutive merges that exhausted their time or fuel
//   - failures in over half of the last quarantineWindow merges, given at least minWindow merges
//
// Each key counts once, so a single bad key cannot cause a quarantine.
const (
	maxConsecutiveFailures = 20
	maxConsecutiveCostly   = 5
	minWindow              = 50
	quarantineWindow       = 100
)

// QuarantineStore persists the quarantine of each keyspace. It must be safe for concurrent use.
type QuarantineStore interface {
	LoadQuarantine(keyspace string) ([]byte, bool, error)
	// SaveQuarantine returns once b is durable. An empty b clears the quarantine.
	SaveQuarantine(keyspace string, b []byte) error
}

// Quarantine records why this node has stopped calling a resolver version.
type Quarantine struct {
	SHA256 [32]byte
	Epoch  uint64
	Since  time.Time
	// Reason is a human-readable explanation. Code is the code of the last failure.
	Reason, Code string
	// Releases is the value of Policy.Releases when the quarantine began. The quarantine ends once
	// Policy.Releases exceeds it.
	Releases uint64
}

// lastFailurePrefix separates the resolver's last message from the rest of Quarantine.Reason.
const lastFailurePrefix = "; the last: "

// message returns the explanation for a client whose siblings were not merged. It leaves out the last
// failure, which may quote the value of a key that the client must not read.
func (q *Quarantine) message() string {
	if q.Code == CodeUnlawful {
		return "the resolver is in quarantine: " + q.Reason
	}
	reason, _, _ := strings.Cut(q.Reason, lastFailurePrefix)
	return "the resolver is in quarantine on this node: " + reason
}

// quarantineV1 is the first byte of a stored quarantine. JSON follows.
const quarantineV1 = 1

type storedQuarantine struct {
	SHA256  string `json:"sha256"`
	Epoch   uint64 `json:"epoch"`
	SinceMs int64  `json:"since_ms"`
	Reason  string `json:"reason"`
	Code    string `json:"code"`
	// Releases is absent from older records.
	Releases uint64 `json:"releases,omitempty"`
}

func appendQuarantine(dst []byte, q Quarantine) ([]byte, error) {
	b, err := json.Marshal(storedQuarantine{hex.EncodeToString(q.SHA256[:]), q.Epoch, q.Since.UnixMilli(), q.Reason, q.Code, q.Releases})
	return append(append(dst, quarantineV1), b...), err
}

var errStoredQuarantine = errors.New("conflict: malformed quarantine")

func decodeQuarantine(b []byte) (Quarantine, error) {
	if len(b) == 0 || b[0] != quarantineV1 {
		return Quarantine{}, errStoredQuarantine
	}
	var s storedQuarantine
	if err := json.Unmarshal(b[1:], &s); err != nil {
		return Quarantine{}, fmt.Errorf("%w: %w", errStoredQuarantine, err)
	}
	sha, err := hex.DecodeString(s.SHA256)
	if err != nil || len(sha) != 32 {
		return Quarantine{}, errStoredQuarantine
	}
	return Quarantine{SHA256: [32]byte(sha), Epoch: s.Epoch, Since: time.UnixMilli(s.SinceMs).UTC(), Reason: s.Reason, Code: s.Code, Releases: s.Releases}, nil
}

// breaker is the circuit breaker for the active resolver version of a keyspace.
type breaker struct {
	module [32]byte
	epoch  uint64
	// failedKeys holds the keys that failed since the last success, and costly those among them
	// that exhausted their time or fuel. window holds the outcomes of the most recent keys.
	failedKeys []uint64
	costly     []uint64
	window     []keyOutcome
	// knownGood holds recent successful merges. retesting is true while they are being rerun.
	knownGood []Conflicted
	retesting bool
	// fuelBackoff holds the keys that exhausted the fuel, by hash.
	fuelBackoff map[uint64]fuelBackoff
	// timedOut is set by the first timeout, and enables the measurement of CPU time.
	timedOut bool
	// keyViolation is nil unless this node has recorded one. It does not stop calls of the version.
	keyViolation *Quarantine
	// quarantine is nil unless the version is quarantined.
	quarantine *Quarantine
}

type keyOutcome struct {
	key    uint64
	failed bool
}

// breakers holds the breaker of each keyspace. It is safe for concurrent use.
type breakers struct {
	keeper QuarantineStore
	now    func() time.Time
	log    *slog.Logger
	seed   maphash.Seed
	// saving serializes writes to the keeper, so that the latest state is written last.
	saving concurrent.DiskMutex
	// mu guards byKeyspace. Each breaker belongs to the highest epoch seen for its keyspace, and
	// was initialized from the stored quarantine of that version.
	mu struct {
		sync.Mutex
		byKeyspace map[string]*breaker
	}
}

func newBreakers(o Options) *breakers {
	w := &breakers{keeper: o.Keeper, now: o.Now, log: o.Logger, seed: maphash.MakeSeed()}
	w.mu.byKeyspace = make(map[string]*breaker)
	return w
}

// getLocked returns the breaker for p's version, or nil if p is stale or has no resolver. w.mu must
// be held.
func (w *breakers) getLocked(p Policy) *breaker {
	now := w.mu.byKeyspace[p.Keyspace]
	if now != nil && now.module == p.Module && now.epoch == p.Epoch {
		return now
	}
	stale := now != nil && p.Epoch < now.epoch
	if p.Module == ([32]byte{}) || p.Keyspace == "" || stale {
		return nil
	}
	next := &breaker{module: p.Module, epoch: p.Epoch}
	if q := w.load(p.Keyspace); q != nil && q.SHA256 == p.Module && q.Epoch == p.Epoch {
		if q.Reason == keyViolationReason {
			next.keyViolation = q
		} else {
			next.quarantine = q
		}
	}
	w.mu.byKeyspace[p.Keyspace] = next
	return next
}

func (w *breakers) load(keyspace string) *Quarantine {
	if w.keeper == nil {
		return nil
	}
	b, ok, err := w.keeper.LoadQuarantine(keyspace)
	if err != nil || !ok || len(b) == 0 {
		if err != nil {
			w.log.Error("failed to read resolver quarantine", "keyspace", keyspace, "err", err)
		}
		return nil
	}
	q, err := decodeQuarantine(b)
	if err != nil {
		w.log.Error("failed to read resolver quarantine", "keyspace", keyspace, "err", err)
		return nil
	}
	return &q
}

// quarantine returns the quarantine of p's version, or nil. It ends a quarantine that p shows to
// have been released, and begins one if p has a violation.
func (w *breakers) quarantine(p Policy) *Quarantine {
	q := w.localQuarantine(p)
	if q != nil || p.Violation == "" {
		return q
	}
	// The cluster metadata keeps the violation, so this quarantine need not be saved.
	q = &Quarantine{SHA256: p.Module, Epoch: p.Epoch, Since: w.now().UTC(), Code: CodeUnlawful, Reason: p.Violation, Releases: p.Releases}
	w.mu.Lock()
	defer w.mu.Unlock()
	if d := w.getLocked(p); d != nil {
		d.quarantine = q
	}
	return q
}

// localQuarantine is like quarantine, but ignores p.Violation.
func (w *breakers) localQuarantine(p Policy) *Quarantine {
	w.mu.Lock()
	d := w.getLocked(p)
	if d == nil || d.quarantine == nil {
		w.mu.Unlock()
		return nil
	}
	q := d.quarantine
	w.mu.Unlock()
	if q.Releases >= p.Releases {
		return q
	}
	if _, err := w.release(p); err != nil {
		w.log.Error("failed to persist the release of a resolver", "keyspace", p.Keyspace, "err", err)
	}
	return nil
}

// verdict classifies a merge for the breaker.
type verdict int

const (
	// neutral does not count: the caller cancelled, or the module rejected its input, as it must
	// for values of the wrong format.
	neutral verdict = iota
	good
	bad
)

// classify returns the verdict for a merge's error code.
func classify(code string) verdict {
	switch resolver.Code(code) {
	case "":
		return good
	case resolver.CodeGuestError, resolver.CodeKeep, resolver.CodeCanceled, resolver.CodeClosed, resolver.CodeUnavailable, CodePending:
		return neutral
	}
	return bad
}

// report records the outcome of a merge. If that crosses a failure threshold, retest decides
// whether the version is quarantined.
func (w *breakers) report(p Policy, key []byte, v mergeResult, retest func() verdict) {
	verdict := classify(v.code)
	if verdict == neutral {
		return
	}
	q := w.count(p, maphash.Bytes(w.seed, key), v, verdict)
	if q == nil {
		return
	}
	switch w.finishRetest(p, q, retest()) {
	case good:
		w.log.Warn("resolver fails on some keys and merges others: the siblings of those keys are kept",
			"keyspace", p.Keyspace, "resolver", hex.EncodeToString(p.Module[:8]), "epoch", p.Epoch, "reason", q.Reason)
	case bad:
		w.log.Error("resolver quarantined on this node: siblings are kept until it is released or another version is activated",
			"keyspace", p.Keyspace, "resolver", hex.EncodeToString(p.Module[:8]), "epoch", p.Epoch, "reason", q.Reason)
		if err := w.save(p.Keyspace); err != nil {
			w.log.Error("failed to persist resolver quarantine", "keyspace", p.Keyspace, "err", err)
		}
	}
}

// finishRetest applies and returns the verdict of a retest. It returns neutral if another version
// has been activated in the meantime.
func (w *breakers) finishRetest(p Policy, q *Quarantine, result verdict) verdict {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.getLocked(p)
	if d == nil || !d.retesting {
		return neutral
	}
	d.retesting = false
	switch result {
	case good:
		d.failedKeys, d.costly, d.window = nil, nil, nil
	case bad:
		d.quarantine = q
	}
	return result
}

// count updates the failure counts. If they cross a threshold, it returns a proposed quarantine,
// and the caller must run a retest.
func (w *breakers) count(p Policy, key uint64, v mergeResult, verdict verdict) *Quarantine {
	w.mu.Lock()
	defer w.mu.Unlock()
	d := w.getLocked(p)
	switch {
	case d == nil || d.quarantine != nil || d.retesting:
		return nil
	case verdict == good:
		d.failedKeys, d.costly = d.failedKeys[:0], d.costly[:0]
	case !slices.Contains(d.failedKeys, key):
		d.failedKeys = append(d.failedKeys, key)
	}
	if (v.code == string(resolver.CodeTimeout) || v.code == string(resolver.CodeFuel)) && !slices.Contains(d.costly, key) {
		d.costly = append(d.costly, key)
	}
	d.window = slices.DeleteFunc(d.window, func(o keyOutcome) bool { return o.key == key })
	if d.window = append(d.window, keyOutcome{key, verdict == bad}); len(d.window) > quarantineWindow {
		d.window = d.window[1:]
	}
	reason := d.tripReason()
	if reason == "" {
		return nil
	}
	d.retesting = true
	return &Quarantine{
		SHA256: p.Module, Epoch: p.Epoch, Since: w.now().UTC(), Code: v.code, Releases: p.Releases,
		Reason: reason + lastFailurePrefix + strings.ToValidUTF8(v.detail[:min(len(v.detail), 500)], ""),
	}
}

// tripReason describes the failure threshold that was crossed, or returns "".
func (d *breaker) tripReason() string {
	failed := 0
	for _, o := range d.window {
		if o.failed {
			failed++
		}
	}
	switch {
	case len(d.costly) >= maxConsecutiveCostly:
		return fmt.Sprintf("%d merges in a row exhausted their time or fuel, each on a different key", len(d.costly))
	case len(d.failedKeys) >= maxConsecutiveFailures:
		return fmt.Sprintf("%d merges in a row failed, each on a different key", len(d.failedKeys))
	case len(d.window) >= minWindow && failed*2 > len(d.window):
		return fmt.Sprintf("%d of the last %d merges failed, each on a different key", failed, len(d.window))
	}
	return ""
}

// save persists the current quarantine state of a keyspace.
func (w *breakers) save(keyspace string) error {
	if w.keeper == nil {
		return nil
	}
	w.saving.Lock()
	defer w.saving.Unlock()
	w.mu.Lock()
	var q *Quarantine
	if d := w.mu.byKeyspace[keyspace]; d != nil {
		q = cmp.Or(d.quarantine, d.keyViolation)
	}
	w.mu.Unlock()
	var b []byte
	if q != nil {
		var err error
		if b, err = appendQuarantine(nil, *q); err != nil {
			return err
		}
	}
	return w.keeper.SaveQuarantine(keyspace, b)
}

// release ends the quarantine of p's version and resets its failure counts.
func (w *breakers) release(p Policy) (was bool, err error) {
	w.mu.Lock()
	d := w.getLocked(p)
	if d != nil && d.quarantine != nil {
		was = true
		*d = breaker{module: d.module, epoch: d.epoch, knownGood: d.knownGood}
	}
	w.mu.Unlock()
	if !was {
		return false, nil
	}
	if err := w.save(p.Keyspace); err != nil {
		return true, fmt.Errorf("release the resolver of keyspace %s: %w", p.Keyspace, err)
	}
	w.log.Info("resolver released from quarantine", "keyspace", p.Keyspace, "resolver", hex.EncodeToString(p.Module[:8]), "epoch", p.Epoch)
	return true, nil
}

// Quarantined returns the quarantine of p's version on this node, or nil.
func (s *Merger) Quarantined(p Policy) *Quarantine { return s.breakers.quarantine(p) }

// Release ends the quarantine of p's version on this node, and reports whether there was one. After
// an error the version is released, but the quarantine may return after a restart.
func (s *Merger) Release(p Policy) (was bool, err error) { return s.breakers.release(p) }

// ForceQuarantine quarantines p's version regardless of its failure counts.
func (s *Merger) ForceQuarantine(p Policy, code, reason string) error {
	return s.breakers.forceQuarantine(p, code, reason)
}

func (w *breakers) forceQuarantine(p Policy, code, reason string) error {
	w.mu.Lock()
	d := w.getLocked(p)
	if d == nil || d.quarantine != nil {
		w.mu.Unlock()
		return nil
	}
	d.quarantine = &Quarantine{SHA256: p.Module, Epoch: p.Epoch, Since: w.now().UTC(), Code: code, Reason: reason, Releases: p.Releases}
	w.mu.Unlock()
	return w.save(p.Keyspace)
}
