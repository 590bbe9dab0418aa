package resolvers

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"dynamo/node/base/excerpt"
	"dynamo/node/cluster"
	"dynamo/node/merging/conflict"
	"dynamo/node/problem"
	"dynamo/node/replication/replica"
	"dynamo/node/schema"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

// checkReplacement tests an upload against the active version. It returns a warning, or the reason to
// refuse the upload.
func (r *Resolvers) checkReplacement(ctx context.Context, ks cluster.Keyspace, id [32]byte, m *resolver.Module, u schema.Upload) (warning string, err error) {
	if u.Check == schema.CheckOff {
		return "", nil
	}
	if !u.Inactive {
		warning = r.regression(ctx, ks, id)
	}
	switch {
	case warning == "":
		return r.compare(ctx, ks, id, m, u)
	case u.Check == schema.CheckStrict || u.Check == schema.CheckSamples || u.Check == schema.CheckSame:
		return "", &problem.Error{Code: problem.ResolverInvalid, Detail: warning + notActivated}
	}
	return warning, nil
}

// compare returns a warning if an upload merges differently from the active version. Most such
// changes are intended, so it refuses the upload only for a misspelled rule or with CheckSame.
func (r *Resolvers) compare(ctx context.Context, ks cluster.Keyspace, id [32]byte, m *resolver.Module, u schema.Upload) (warning string, err error) {
	v := r.settings.Catalog.View()
	p := replica.PolicyOf(v, ks)
	if p.Module == ([32]byte{}) || p.Module == id {
		return "", nil
	}
	values, rules := slices.Concat(u.Samples, r.settings.Values(ks)), r.hasRules(u)
	samples := values
	if !rules { // the samples of the rules module are unrelated to the user's rules
		embedded, _ := laws.SamplesOf(u.Module, m) // the law check reports malformed samples
		samples = slices.Concat(values, embedded)
	}
	c := r.settings.Merger.Compare(ctx, p, id, r.settings.Conflicts(v, ks), samples)
	switch {
	case ctx.Err() != nil:
		return "", checksInterrupted(ctx)
	case c.Tested == 0 && u.Check == schema.CheckSame:
		return "the results were not compared, because this node has no values that the active version merges; add samples", nil
	case c.Different == 0:
		return "", nil
	}
	warning = fmt.Sprintf("%d of %d test merges differ from the active version; %s", c.Different, c.Tested, describeDifference(c.First))
	refuse := u.Check == schema.CheckSame
	if rules {
		_, active, err := conflict.Parts(ctx, r.Fetch, p.Module)
		if err != nil {
			return "", fetchError(err)
		}
		if typo := misspelledRule(active, u.Config, values); typo != "" {
			warning, refuse = typo+"; "+warning, refuse || (!u.Inactive && u.Check != schema.CheckWarn)
		}
	}
	if refuse {
		return "", &problem.Error{Code: problem.ResolverInvalid, Detail: warning + notActivated}
	}
	return warning, nil
}

// checksInterrupted returns the error of an upload whose request has ended before it has changed anything.
func checksInterrupted(ctx context.Context) error {
	const detail = "nothing was activated: the checks of the resolver did not finish in time; repeat the request"
	return &problem.Error{Code: problem.NotReady, Detail: detail, Retryable: true, Err: ctx.Err()}
}

// hasRules reports whether a translated upload is a set of merge rules. A promoted candidate has no
// media type.
func (r *Resolvers) hasRules(u schema.Upload) bool {
	module, ok := r.settings.Builtins(rulesModule)
	return ok && len(u.Config) > 0 && bytes.Equal(module, u.Module)
}

func describeDifference(d conflict.Difference) string {
	input := "sample values"
	if d.Key != nil {
		input = fmt.Sprintf("key %.64q", d.Key)
	}
	if d.WithoutAncestor {
		input += " without its ancestor"
	}
	if len(d.Diff) == 0 {
		return fmt.Sprintf("for %s, the new version fails: %.200s", input, d.Failure)
	}
	first := d.Diff[0]
	return fmt.Sprintf("for %s, %s is %s instead of %s", input, cmp.Or(first.Path, "the value"), cmp.Or(first.After, "absent"), cmp.Or(first.Before, "absent"))
}

// misspelledRule describes a new rule that matches no field, and replaces a rule with a similar path
// that does. It returns "" if there is none.
func misspelledRule(active, uploaded []byte, values [][]byte) string {
	var before, after map[string]string
	if json.Unmarshal(active, &before) != nil || json.Unmarshal(uploaded, &after) != nil {
		return ""
	}
	_, inUse := checkRules(active, values)
	_, matched := checkRules(uploaded, values)
	for _, added := range slices.Sorted(maps.Keys(after)) {
		if before[added] != "" || slices.Contains(matched, added) {
			continue
		}
		for _, removed := range inUse {
			if after[removed] == "" && oneEditApart([]rune(added), []rune(removed)) {
				return excerpt.Sprintf("rule %q matches no sampled value, and %s loses its rule: did you mean %[2]q?", added+": "+after[added], removed)
			}
		}
	}
	return ""
}

// oneEditApart reports whether adding, removing or replacing a character, or swapping two adjacent
// ones, turns a into b.
func oneEditApart(a, b []rune) bool {
	for len(a) > 0 && len(b) > 0 && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for len(a) > 0 && len(b) > 0 && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	swapped := len(a) == 2 && len(b) == 2 && a[0] == b[1] && a[1] == b[0]
	return max(len(a), len(b)) == 1 || swapped
}
