// Package resolvers manages the lifecycle of resolver versions: upload, law checks, distribution to
// the members, activation, shadowing, rollback and garbage collection.
//
// [Resolvers] implements the administrative operations. [Laws] checks the merge laws on samples and
// on local data, and [LawCheckingMerger] checks them before siblings are collapsed. Start reading at
// [Resolvers.Upload].
package resolvers

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"dynamo/node/base/concurrent"
	"dynamo/node/base/excerpt"
	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/config"
	"dynamo/node/merging/conflict"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/replication/replica"
	"dynamo/node/schema"
	"dynamo/resolver"
)

// Bindings updates the resolver versions in the cluster metadata.
type Bindings interface {
	Bind(ctx context.Context, b cluster.Binding) (cluster.Binding, error)
	Install(ctx context.Context, b cluster.Binding, ancestors bool) (cluster.Binding, error)
	InstallOnTrial(ctx context.Context, b cluster.Binding) (cluster.Binding, error)
	TryAncestors(ctx context.Context, b cluster.Binding, on bool) error
	Activate(ctx context.Context, keyspace string, version int) error
	Renew(ctx context.Context, was [32]byte, b cluster.Binding) error
	Uninstall(ctx context.Context, keyspace string) error
	Shadow(ctx context.Context, keyspace string, candidate [32]byte) error
	Nominate(ctx context.Context, keyspace string, c cluster.Candidate) error
	Recheck(ctx context.Context, keyspace string, sha256 [32]byte, check json.RawMessage) error
	Release(ctx context.Context, keyspace string) error
	Certify(ctx context.Context, b cluster.Binding) error
	CertifyWithAncestors(ctx context.Context, b cluster.Binding) error
	RecordViolation(ctx context.Context, b cluster.Binding, releases uint64, reason string) error
	RecordSource(ctx context.Context, k cluster.Keyspace, source cluster.Source) error
}

// ModuleStore stores modules locally by hash.
type ModuleStore interface {
	PutModule(sha [32]byte, b []byte) error
	Module(sha [32]byte) ([]byte, bool, error)
}

// Settings configures Resolvers. All fields except BuiltinNames, JavaScript, Example, RecordFindings, RewriteChecks,
// Answers, CountHistoryMissing, SwitchToLWW and one of CertificateIn and Certificate are required.
type Settings struct {
	Self      string
	Catalog   interface{ View() *cluster.View }
	Bindings  Bindings
	Members   coordinator.Members
	Transport coordinator.Transport
	Modules   ModuleStorage
	Merger    *conflict.Merger
	Limits    config.Limits
	Builtins  func(name string) ([]byte, bool)
	// Answers is [cluster.State.Answers].
	Answers func(member string) bool
	// JavaScript returns the JavaScript engine. If it is nil, scripts are unsupported.
	JavaScript func() ([]byte, error)
	// BuiltinNames lists the names that Builtins accepts.
	BuiltinNames []string
	// Laws checks the merge laws of a module; see [Laws.Check].
	Laws func(ctx context.Context, ks cluster.Keyspace, m *resolver.Module, module []byte, more Samples) schema.ResolverCheck
	// Conflicts returns a few keys of a keyspace that have siblings on this node.
	Conflicts func(v *cluster.View, ks cluster.Keyspace) []conflict.Conflicted
	// TryStored merges the siblings of a key with a module; see [coordinator.Coordinator.TryStored].
	TryStored func(ctx context.Context, keyspace string, key []byte, module [32]byte) (conflict.Result, []causal.Version, error)
	// CountHistoryMissing counts the keys whose readers get that error, until ctx ends.
	CountHistoryMissing func(ctx context.Context, keyspace string) schema.ConflictCounts
	// SwitchToLWW calls commit, which activates the built-in resolver lww, only while no key has siblings.
	SwitchToLWW func(ctx context.Context, keyspace string, remedy schema.SiblingRemedy, commit func() error) error
	// Values returns a sample of the values of a keyspace on this node.
	Values func(ks cluster.Keyspace) [][]byte
	// CertificateIn is [Laws.CertificateIn].
	CertificateIn func(ks cluster.Keyspace, id [32]byte) json.RawMessage
	// RecordFindings shows the findings of a law check on all nodes; see [cluster.State.RecordFindings].
	RecordFindings func(ctx context.Context, ks cluster.Keyspace, id [32]byte, findings []string) error
	// RewriteChecks is [cluster.State.RewriteChecks].
	RewriteChecks func(ctx context.Context, keyspace string, finding func(string) string, check func(json.RawMessage) (json.RawMessage, error)) error
	// Example is [Laws.Example].
	Example func(keyspace string, id [32]byte) (schema.ResolverCheck, bool)
	Logger  *slog.Logger
	Now     func() time.Time
	// LocalNow reads the clock by which unused modules age. The default is Now.
	LocalNow func() time.Time
}

// Resolvers administers the resolver of each keyspace.
type Resolvers struct {
	ignored atomic.Pointer[[]ignoredResolver]

	settings       Settings
	moduleGC       moduleGC
	kept           keptVersions
	retestSchedule retestSchedule
	renewals       renewals
	bindErr        atomic.Pointer[error] // see BindError
	// lastSource is the member that has sent the last fetched module.
	lastSource atomic.Pointer[string]
	// contents caches the results of contentsOf.
	contents sync.Map
	// twoWay maps a keyspace to the hash of a version that this node has found not to need ancestors.
	twoWay sync.Map
}

// New returns the resolver manager of a node.
func New(s Settings) *Resolvers {
	if s.LocalNow == nil {
		s.LocalNow = s.Now
	}
	return &Resolvers{settings: s, moduleGC: moduleGC{disk: s.Modules, now: s.LocalNow}, renewals: renewals{wanted: concurrent.NewSignal()}}
}

// builtin sets u.Module if u names a built-in resolver.
func (r *Resolvers) builtin(u *schema.Upload) error {
	if u.Builtin == "" {
		return nil
	}
	var ok bool
	if u.Module, ok = r.settings.Builtins(u.Builtin); ok {
		return nil
	}
	known := "this node has no built-in resolvers"
	if names := r.settings.BuiltinNames; len(names) > 0 {
		known = "choose one of " + strings.Join(names, ", ")
	}
	return &problem.Error{Code: problem.ResolverInvalid, Detail: excerpt.Sprintf("there is no builtin resolver %q: %s", u.Builtin, known)}
}

// Upload checks a module, distributes it to all reachable members and activates it. The upload
// fails if a member cannot compile it. An unreachable member fetches and compiles it later, and
// returns siblings until then.
func (r *Resolvers) Upload(ctx context.Context, keyspace string, u schema.Upload) (schema.ResolverUpload, error) {
	ks, ok := r.settings.Catalog.View().Keyspace(keyspace)
	if !ok {
		return schema.ResolverUpload{}, coordinator.UnknownKeyspace(keyspace)
	}
	// A starting node must bind the resolvers of its cluster file in any case, or it would not become ready.
	if err := r.settings.Catalog.View().CheckSpace(); err != nil && !u.Alone {
		return schema.ResolverUpload{}, coordinator.MetadataError(err)
	}
	if err := r.builtin(&u); err != nil {
		return schema.ResolverUpload{}, err
	}
	source := sourceOf(u)
	if err := r.translate(&u); err != nil {
		return schema.ResolverUpload{}, err
	}
	replaced := r.replaceOldBuiltin(&u)
	id := resolver.Identity(u.Module, u.Config)
	m, err := r.storeAndCompile(ctx, id, u.Module, u.Config, u.Retry)
	if err != nil {
		return schema.ResolverUpload{}, withContentTypeHint(resolverError(err), u.Module)
	}
	if err := checkAncestorsFor(m, ks); err != nil {
		return schema.ResolverUpload{}, err
	}
	verdict, err := r.checkUpload(ctx, ks, id, m, u)
	if err != nil {
		return schema.ResolverUpload{}, err
	}
	up := schema.ResolverUpload{
		SHA256: hex.EncodeToString(id[:]), ABI: string(m.Info().ABI), Size: len(u.Module), ConfigSize: len(u.Config),
		Kind: r.kind(cluster.Binding{SHA256: id, Builtin: u.Builtin}), Check: verdict.check, Warnings: verdict.warnings,
	}
	if replaced != "" {
		up.Warnings = append(up.Warnings, replaced)
	}
	if !u.Alone {
		missed, err := r.distribute(ctx, &wire.ModulePut{Module: u.Module, Config: u.Config})
		if err != nil {
			return schema.ResolverUpload{}, err
		}
		if len(missed) > 0 {
			up.Warnings = append(up.Warnings, "the upload has not reached "+strings.Join(missed, ", ")+
				": a member that is cut off goes on without it, and fetches it once it is connected")
		}
	}
	r.publishFindings(ctx, ks, id, up.Check.Findings)
	source.SHA256 = id
	if u.Inactive {
		r.recordSource(ctx, ks, source)
		return up, r.recordCandidate(ctx, keyspace, id, up)
	}
	b := verdict.binding
	b.Keyspace, b.Generation = keyspace, ks.Generation
	b.SHA256, b.Builtin = id, u.Builtin
	b.Size, b.ABI = up.Size, up.ABI
	hasRequiredBase := r.requiresBase(r.settings.Catalog.View(), keyspace)
	commit := func() error { return r.bind(ctx, b, m, &up) }
	if u.Alone { // a starting node gives a keyspace its first resolver, and cannot wait for all members
		err = commit()
	} else {
		err = r.activate(ctx, b, u.Siblings, commit)
	}
	if err != nil {
		return schema.ResolverUpload{}, err
	}
	if active, _ := r.settings.Catalog.View().Active(keyspace); u.FromClusterFile && active.SHA256 == id {
		source.FileEpoch = active.Epoch
	}
	r.recordSource(ctx, ks, source)
	if !hasRequiredBase && !u.Alone {
		r.reportBaseless(ctx, keyspace, &up)
	}
	r.settings.Logger.Info("resolver activated", "keyspace", keyspace, "version", up.Version, "sha256", up.SHA256, "check", up.Check.Outcome,
		"ancestors", up.Ancestors, "reason", up.AncestorsReason)
	return up, nil
}

// resolverError converts a load error to a client error.
func resolverError(err error) error {
	switch re, ok := errors.AsType[*resolver.Error](err); {
	case !ok:
		return coordinator.AsError(err)
	case isTransient(re.Code):
		return &problem.Error{Code: problem.NotReady, Detail: re.Error(), Retryable: true, Err: err}
	default:
		return &problem.Error{Code: problem.ResolverInvalid, Detail: re.Error(), Err: err}
	}
}

// isTransient reports whether compilation stopped for a reason unrelated to the module.
func isTransient(code resolver.Code) bool {
	switch code {
	case resolver.CodeUnavailable, resolver.CodeCanceled, resolver.CodeClosed, resolver.CodeTimeout:
		return true
	}
	return false
}

// Status returns a keyspace's resolver, its history and this node's merge statistics.
func (r *Resolvers) Status(keyspace string) (schema.ResolverStatus, error) {
	v := r.settings.Catalog.View()
	ks, ok := v.Keyspace(keyspace)
	if !ok {
		return schema.ResolverStatus{}, coordinator.UnknownKeyspace(keyspace)
	}
	active, bound := v.Active(keyspace)
	bound = bound && ks.Conflict == config.PolicyResolver
	st := schema.ResolverStatus{History: []schema.ResolverVersion{}, Candidates: r.candidates(v, keyspace), Paths: r.settings.Merger.Totals().Paths}
	st.Node = r.settings.Self
	if shadow, ok := v.Shadow(keyspace); ok {
		st.Shadow = hex.EncodeToString(shadow[:])
	}
	sources := v.Sources(ks)
	for _, b := range v.Bindings(keyspace) {
		rv := r.describe(b, sources)
		if rv.Check != nil {
			rv.Check.Findings = redactFindings(v.Findings(ks, b.SHA256), findingWithoutValues) // release 0.8 records values
		}
		ms := r.settings.Merger.ModuleIn(keyspace, b.SHA256)
		rv.Calls, rv.Failures, rv.Errors = ms.Calls, ms.Failures, ms.Errors
		rv.Active = bound && b.Epoch == active.Epoch && b.SHA256 == active.SHA256
		if rv.Active {
			st.Active = &rv
		}
		st.History = append(st.History, rv)
	}
	if bound {
		ms := r.settings.Merger.ModuleIn(keyspace, active.SHA256)
		st.Calls, st.Failures, st.Errors, st.Loaded = ms.Calls, ms.Failures, ms.Errors, r.settings.Merger.Loaded(active.SHA256)
		st.Micros.Max, st.Fuel.Max = micros(ms.Max), ms.MaxFuel
		if ms.Calls > 0 {
			st.Purposes = callsByPurpose(ms)
			st.Micros.Mean = micros(ms.Total) / float64(ms.Calls)
			st.Fuel.Mean = float64(ms.Fuel) / float64(ms.Calls)
		}
		st.Certificate = r.settings.CertificateIn(ks, active.SHA256)
		if q := r.settings.Merger.Quarantined(replica.PolicyOf(v, ks)); q != nil {
			st.Quarantine = &schema.ResolverQuarantine{Since: q.Since, Code: q.Code, Reason: q.Reason}
		}
	}
	return st, nil
}

func callsByPurpose(ms conflict.ModuleStats) map[string]schema.ResolverCalls {
	out := make(map[string]schema.ResolverCalls)
	for purpose := range resolver.NumPurposes {
		if c := ms.ByPurpose[purpose]; c.Calls > 0 {
			out[purpose.String()] = schema.ResolverCalls{Calls: c.Calls, Failures: c.Failures, Micros: micros(c.Time), Fuel: c.Fuel}
		}
	}
	return out
}

func (r *Resolvers) describe(b cluster.Binding, sources map[[32]byte]cluster.Source) schema.ResolverVersion {
	rv := schema.ResolverVersion{
		Version: b.Version, Epoch: b.Epoch, SHA256: hex.EncodeToString(b.SHA256[:]), Size: b.Size, ABI: b.ABI,
		Builtin: b.Builtin, Time: time.UnixMilli(int64(b.Time)).UTC(), Kind: r.kind(b), Name: nameOf(b, sources),
		ConfigSize: r.contentsOf(b.SHA256).configBytes,
		OldEngine:  r.hasOldEngine(b.SHA256),
		FromFile:   sources[b.SHA256].FromFile(b),
	}
	if outcome := b.Verdict(); outcome != "" {
		rv.Check = &schema.ResolverCheck{Outcome: outcome}
	}
	if b.HasKeyViolation() {
		rv.Check.Detail = "nodes check each merge, because " + cluster.KeyViolation
	}
	return rv
}

// Module returns the bytes of the active module.
func (r *Resolvers) Module(ctx context.Context, keyspace string) ([]byte, error) {
	v := r.settings.Catalog.View()
	if _, ok := v.Keyspace(keyspace); !ok {
		return nil, coordinator.UnknownKeyspace(keyspace)
	}
	b, ok := v.Active(keyspace)
	if !ok {
		return nil, &problem.Error{Code: problem.NotFound, Detail: "the keyspace has no resolver"}
	}
	module, _, err := conflict.Parts(ctx, r.Fetch, b.SHA256)
	return module, err
}

// Handlers returns the handlers of the messages about modules and resolvers.
func (r *Resolvers) Handlers() peer.Mux {
	mux := peer.Mux{}
	peer.RegisterLocal(mux, r.applyAction)
	peer.RegisterLocal(mux, r.serveModule)
	peer.Register(mux, r.acceptModule)
	peer.Register(mux, func(ctx context.Context, m *wire.ModuleFetch) (*wire.Ack, error) {
		_, err := r.Fetch(ctx, m.SHA256)
		return &wire.Ack{}, err
	})
	return mux
}

func (r *Resolvers) serveModule(m *wire.ModuleGet) (*wire.ModuleReply, error) {
	r.markUsed(m.SHA256)
	b, ok, err := r.settings.Modules.Module(m.SHA256)
	return &wire.ModuleReply{Found: ok, Module: b}, err
}

func (r *Resolvers) acceptModule(ctx context.Context, m *wire.ModulePut) (*wire.Ack, error) {
	if _, err := r.storeAndCompile(ctx, resolver.Identity(m.Module, m.Config), m.Module, m.Config, true); err != nil {
		return nil, modulePutError(err)
	}
	return &wire.Ack{}, nil
}

// Rollback distributes an earlier version as Upload does, and reactivates it under a new epoch.
func (r *Resolvers) Rollback(ctx context.Context, keyspace string, version int, remedy schema.SiblingRemedy) (schema.ResolverVersion, error) {
	v := r.settings.Catalog.View()
	ks, ok := v.Keyspace(keyspace)
	if !ok {
		return schema.ResolverVersion{}, coordinator.UnknownKeyspace(keyspace)
	}
	errNoVersion := &problem.Error{Code: problem.NotFound, Detail: fmt.Sprintf("keyspace %s has no resolver version %d", keyspace, version)}
	history := v.Bindings(keyspace)
	if version < 1 || version > len(history) {
		return schema.ResolverVersion{}, errNoVersion
	}
	earlier := history[version-1]
	if err := r.prepareVersion(ctx, ks, earlier.SHA256); err != nil {
		return schema.ResolverVersion{}, err
	}
	err := r.activate(ctx, earlier, remedy, func() error {
		err := r.settings.Bindings.Activate(ctx, keyspace, version)
		if errors.Is(err, cluster.ErrUnknown) {
			return errNoVersion
		}
		return coordinator.MetadataError(err)
	})
	if err != nil {
		return schema.ResolverVersion{}, err
	}
	v = r.settings.Catalog.View()
	ks, _ = v.Keyspace(keyspace)
	b, _ := v.Active(keyspace)
	r.enableAncestors(ctx, b, schema.ResolverCheck{})
	r.updateTrial(ctx, keyspace)
	r.renewals.wanted.Notify()
	rv := r.describe(b, v.Sources(ks))
	rv.Active = true
	return rv, nil
}

// Remove unbinds the resolver and sets the conflict policy to siblings. The history is kept.
func (r *Resolvers) Remove(ctx context.Context, keyspace string) error {
	if _, ok := r.settings.Catalog.View().Keyspace(keyspace); !ok {
		return coordinator.UnknownKeyspace(keyspace)
	}
	return coordinator.MetadataError(r.settings.Bindings.Uninstall(ctx, keyspace))
}

// Try merges the given values without storing anything. It uses the active version, or the uploaded
// version whose hex SHA-256 is candidate.
func (r *Resolvers) Try(ctx context.Context, keyspace, candidate string, req schema.TryRequest) (schema.TryResult, error) {
	v := r.settings.Catalog.View()
	ks, ok := v.Keyspace(keyspace)
	if !ok {
		return schema.TryResult{}, coordinator.UnknownKeyspace(keyspace)
	}
	p := replica.PolicyOf(v, ks)
	if candidate != "" {
		id, err := parseSHA256("candidate", candidate)
		if err != nil {
			return schema.TryResult{}, err
		}
		r.markUsed(id)
		p = p.WithModule(id)
	}
	if p.Module == ([32]byte{}) {
		return schema.TryResult{}, &problem.Error{Code: problem.NotFound, Detail: "the keyspace has no resolver"}
	}
	if req.Stored {
		return r.tryStored(ctx, keyspace, req.KeyBytes(), p.Module)
	}
	values := make([]causal.Value, len(req.Siblings))
	for i, s := range req.Siblings {
		values[i] = causal.Value{Bytes: s.Value, ContentType: s.ContentType, TimeMs: s.TimeMs, Deleted: s.Deleted}
	}
	var ancestor causal.Ancestor
	if a := req.Ancestor; a != nil {
		ancestor.Known = true // a deleted ancestor means that the key had no value
		if !a.Deleted {
			ancestor.Value = &causal.Value{Bytes: a.Value, ContentType: a.ContentType, TimeMs: a.TimeMs}
		}
	}
	res, err := r.settings.Merger.Try(ctx, p, req.KeyBytes(), ancestor, values)
	if err != nil {
		return schema.TryResult{}, &problem.Error{Code: problem.NotFound, Detail: err.Error(), Err: err}
	}
	out := tryResult(res)
	out.Warning = r.tryWarning(ctx, p.Module, res, schema.TryInputs{Ancestor: req.Ancestor, Siblings: req.Siblings})
	return out, nil
}

func tryResult(res conflict.Result) schema.TryResult {
	out := schema.TryResult{Fuel: res.Fuel, Micros: micros(res.Duration), Error: res.Code, Detail: strings.TrimSpace(res.Detail), Output: res.Output}
	switch res.Kind {
	case conflict.Single:
		out.Status, out.Value, out.ContentType = "value", res.Value.Bytes, res.Value.ContentType
	case conflict.Deleted, conflict.Absent:
		out.Status = "deleted"
	case conflict.Conflict:
		out.Status = "error"
		if res.Code == "keep" {
			out.Status = "keep"
		}
	}
	return out
}

func micros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }
