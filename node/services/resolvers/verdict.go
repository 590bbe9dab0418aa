package resolvers

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"dynamo/node/cluster"
	"dynamo/node/merging/conflict"
	"dynamo/node/problem"
	"dynamo/node/schema"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// verdict is what follows from the law check of an upload.
type verdict struct {
	// check is the result as the upload reports it.
	check    schema.ResolverCheck
	warnings []string
	// binding has only the fields that say how far nodes trust the version.
	binding cluster.Binding
}

// storedValuesAdvice explains why an upload can refuse a resolver that passes offline, or that is already active.
const storedValuesAdvice = `The example may come from values stored in the keyspace. An upload tests them too, also with --renew, ` +
	`but "dynamo resolver check" tests only samples. To activate the resolver without a correction, ` +
	`repeat the upload with "--check warn" (in the API, check=warn); its merges can then lose data.`

// judge returns the verdict on an upload, or the reason to refuse it. It does not call the module.
func judge(u schema.Upload, m *resolver.Module, check schema.ResolverCheck) (verdict, error) {
	if check.Warning != "" && waivesCheck(u) {
		check = withOddKeys(check)
	}
	warnings := append([]string{check.Warning}, check.Findings...)
	if u.Check == schema.CheckSamples {
		check = check.Answered()
	}
	if check.Outcome == schema.OutcomeUnlawful && u.Check != schema.CheckWarn {
		explanation := strings.TrimSpace(cmp.Or(check.Explanation, check.Detail))
		if check.UsedStoredValues {
			explanation += "\n" + storedValuesAdvice
		}
		check.Detail = adviceFirst(check.Detail, m)
		return verdict{}, &problem.Error{Code: problem.ResolverUnlawful, Detail: adviceFirst(explanation, m), Check: &check}
	}
	// Such a script gives another result here than outside the store.
	if i := slices.IndexFunc(check.Findings, laws.IsReplacedText); i >= 0 && u.Check != schema.CheckWarn {
		return verdict{}, &problem.Error{Code: problem.ResolverInvalid, Detail: check.Findings[i]}
	}
	scriptWarning, err := checkScript(u, check)
	if refusal, ok := errors.AsType[*problem.Error](err); ok {
		refusal.Detail = adviceFirst(refusal.Detail, m)
	}
	if err != nil {
		return verdict{}, err
	}
	if !check.Sound() {
		warnings = append(warnings, SignatureAdvice(m))
	}
	warnings = slices.DeleteFunc(append(warnings, scriptWarning), func(w string) bool { return w == "" })
	return verdict{check: check, warnings: warnings, binding: bindingAfter(u, m, check)}, nil
}

// waivesCheck reports whether the uploader accepts that the version may break the merge laws.
func waivesCheck(u schema.Upload) bool {
	return (u.Check == schema.CheckWarn || u.Check == schema.CheckOff) && !u.FromClusterFile
}

// bindingAfter returns verdict.binding for an accepted upload.
func bindingAfter(u schema.Upload, m *resolver.Module, check schema.ResolverCheck) cluster.Binding {
	outcome := check.Outcome
	if u.Check == schema.CheckOff {
		outcome = schema.CheckOff // also disables retesting
	}
	b := cluster.Binding{
		Outcome: outcome,
		Lawful:  check.Sound() || lawfulByConstruction(m, outcome),
		Waived:  waivesCheck(u) && !check.Sound(),
	}
	if outcome == schema.OutcomeUnlawful && !b.Waived {
		b = b.WithViolation(violationReason(check.Law, m))
	}
	if check.Warning != "" {
		b = b.WithViolation(cluster.KeyViolation)
	}
	if i := slices.IndexFunc(check.Findings, laws.IsReplacedText); i >= 0 && !waivesCheck(u) {
		headline, _ := laws.RedactFinding(check.Findings[i])
		b = b.WithViolation(headline)
	}
	return b
}

// withTraits returns b with what other nodes must know of its module, m, to take puts before they have loaded it.
func (r *Resolvers) withTraits(b cluster.Binding, m *resolver.Module) cluster.Binding {
	needsBase, isKnown := r.settings.Merger.NeedsBase(conflict.Policy{Module: b.SHA256})
	b.LacksValidate, b.NeedsNoBase = !m.Validates(), isKnown && !needsBase
	return b
}
