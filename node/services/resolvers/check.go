package resolvers

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"dynamo/node/cluster"
	"dynamo/node/merging/conflict"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/replication/replica"
	"dynamo/node/schema"
	"dynamo/resolver"
)

// checkUpload runs all checks of a translated upload. It returns their verdict, or the reason to refuse the upload.
func (r *Resolvers) checkUpload(ctx context.Context, ks cluster.Keyspace, id [32]byte, m *resolver.Module, u schema.Upload) (v verdict, err error) {
	check := schema.ResolverCheck{Outcome: schema.OutcomeUntested, Detail: "check=off"}
	if u.Check != schema.CheckOff {
		if check, err = r.runLawCheck(ctx, ks, m, u.Module, Samples{Values: u.Samples, Operations: u.Operations}); err != nil {
			return verdict{}, err
		}
	}
	v, err = judge(u, m, check)
	if refusal, ok := errors.AsType[*problem.Error](err); ok && refusal.Check != nil {
		r.updateCandidateCheck(ctx, ks.Name, id, *refusal.Check)
	}
	if err != nil {
		return verdict{}, err
	}
	v.warnings = slices.Concat(ModuleWarnings(m), v.warnings)
	if isRules(u.Media) {
		v.warnings = append(v.warnings, RuleWarnings(u.Config, slices.Concat(u.Samples, r.settings.Values(ks)))...)
	}
	warning, err := r.checkReplacement(ctx, ks, id, m, u)
	if warning != "" {
		v.warnings = append(v.warnings, warning)
	}
	return v, err
}

// runLawCheck runs the law check. It returns an error if shutdown interrupted the check, or if it got no memory.
func (r *Resolvers) runLawCheck(ctx context.Context, ks cluster.Keyspace, m *resolver.Module, module []byte, more Samples) (schema.ResolverCheck, error) {
	check := r.settings.Laws(ctx, ks, m, module, more)
	if m.Closed() {
		return schema.ResolverCheck{}, &problem.Error{Code: problem.NotReady, Detail: "the node is stopping", Retryable: true}
	}
	if check.Detail == noMemoryDetail {
		return schema.ResolverCheck{}, &problem.Error{Code: problem.NotReady, Detail: check.Detail, Retryable: true}
	}
	return check, nil
}

// Check reruns the law check with additional samples. It tests the active version, or the uploaded
// version whose hex SHA-256 is candidate. It changes no binding, but all nodes show its findings.
func (r *Resolvers) Check(ctx context.Context, keyspace, candidate string, samples [][]byte) (schema.ResolverCheck, error) {
	v := r.settings.Catalog.View()
	ks, ok := v.Keyspace(keyspace)
	if !ok {
		return schema.ResolverCheck{}, coordinator.UnknownKeyspace(keyspace)
	}
	for i, s := range samples {
		if len(s) > ks.MaxValueBytes {
			return schema.ResolverCheck{}, &problem.Error{
				Code:   problem.TooLarge,
				Detail: fmt.Sprintf("sample %d has %d bytes; max_value_bytes of keyspace %s is %d", i+1, len(s), keyspace, ks.MaxValueBytes),
			}
		}
	}
	id := replica.PolicyOf(v, ks).Module
	if candidate != "" {
		var err error
		if id, err = parseSHA256("candidate", candidate); err != nil {
			return schema.ResolverCheck{}, err
		}
		r.markUsed(id)
	}
	if id == ([32]byte{}) {
		return schema.ResolverCheck{}, &problem.Error{Code: problem.NotFound, Detail: "the keyspace has no resolver"}
	}
	module, _, err := conflict.Parts(ctx, r.Fetch, id)
	if err != nil {
		return schema.ResolverCheck{}, fetchError(err)
	}
	m, err := r.settings.Merger.Load(ctx, id)
	if err != nil {
		return schema.ResolverCheck{}, resolverError(err)
	}
	check, err := r.runLawCheck(ctx, ks, m, module, Samples{Values: samples})
	r.publishFindings(ctx, ks, id, check.Findings)
	return check, err
}

// fetchError converts the failure to fetch a module to a client error.
func fetchError(err error) error {
	if errors.Is(err, errModuleNotFound) {
		return &problem.Error{Code: problem.NotFound, Detail: err.Error(), Err: err}
	}
	return &problem.Error{Code: problem.NotReady, Detail: err.Error(), Retryable: true, Err: err}
}

// regression describes a local conflict that the active version merges and version id fails on, or
// returns "". The law check misses this, because a module that always traps breaks no law.
func (r *Resolvers) regression(ctx context.Context, ks cluster.Keyspace, id [32]byte) string {
	v := r.settings.Catalog.View()
	worse, ok := r.settings.Merger.Regression(ctx, replica.PolicyOf(v, ks), id, r.settings.Conflicts(v, ks))
	if !ok {
		return ""
	}
	return fmt.Sprintf("the module fails on conflicts that the active version merges: key %.64q with %d siblings: %s", worse.Key, worse.Siblings, worse.Detail)
}
