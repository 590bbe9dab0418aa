package resolvers

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/resolver/laws"
)

// The result of a law check quotes the values that it has tested. A purge could not find such copies on all
// nodes, so a result that used stored values is redacted before it goes to a disk or into the cluster metadata.
// examples.go keeps the whole result in memory.
//
// A redacted finding still has the paths of fields. These can be data too, as in members.ann.role, so a
// purge removes them from the metadata.

// exampleOmitted replaces the counterexample of a redacted result.
const exampleOmitted = "the example is not kept, because it may quote stored values; repeat the check to see it"

// findingWithoutValues returns the headline of a finding, shortened to maxFindingBytes.
func findingWithoutValues(finding string) string {
	headline, _ := laws.RedactFinding(finding)
	return strings.ToValidUTF8(headline[:min(len(headline), maxFindingBytes)], "")
}

// findingWithoutPaths returns only the kind of a finding.
func findingWithoutPaths(finding string) string {
	_, kind := laws.RedactFinding(finding)
	return kind
}

func redactFindings(findings []string, redact func(string) string) (out []string) {
	for _, finding := range findings {
		out = append(out, redact(finding))
	}
	return out
}

// redactDetail removes the counterexample and the resolver's error messages from the Detail of a result.
func redactDetail(outcome, detail string) string {
	if outcome == schema.OutcomeUnlawful {
		law, _, _ := strings.Cut(detail, ":")
		return fmt.Sprintf("%s: %s", law, exampleOmitted)
	}
	// In laws.Report.Summary, they follow the counts as another sentence, or in parentheses.
	if end := strings.IndexAny(detail, ".("); end >= 0 {
		return strings.TrimSpace(detail[:end])
	}
	return detail
}

// redactCheck copies the fields of c that have no values.
func redactCheck(c schema.ResolverCheck) schema.ResolverCheck {
	out := schema.ResolverCheck{
		Outcome: c.Outcome, Tested: c.Tested, Failed: c.Failed, Evidence: c.Evidence, ThreeWay: c.ThreeWay,
		Law: c.Law, Equation: c.Equation, Question: c.Question, OperationsUntested: c.OperationsUntested,
		Detail:   redactDetail(c.Outcome, c.Detail),
		Findings: redactFindings(c.Findings, findingWithoutValues),
	}
	out.AlwaysFails, _, _ = strings.Cut(c.AlwaysFails, ":") // the resolver's error follows
	if c.Law != "" {
		out.Loss = exampleOmitted
	}
	return out
}

// redacted copies the fields of c that have no values. The cluster metadata has its findings.
func (c LawCertificate) redacted() LawCertificate {
	return LawCertificate{
		Time: c.Time, Live: c.Live, Outcome: c.Outcome, Tested: c.Tested, Failed: c.Failed, Laws: c.Laws,
		Detail:   redactDetail(string(c.Outcome), c.Detail),
		Evidence: []laws.Equation{},
	}
}

// RedactChecks removes all that may come from a keyspace's values from the check results in the cluster metadata.
// That includes the values which release 0.8 has recorded. Call it after a purge of a key.
func (r *Resolvers) RedactChecks(ctx context.Context, keyspace string) error {
	if r.settings.RewriteChecks == nil {
		return nil
	}
	err := r.settings.RewriteChecks(ctx, keyspace, findingWithoutPaths, func(recorded json.RawMessage) (json.RawMessage, error) {
		var c schema.ResolverCheck
		_ = json.Unmarshal(recorded, &c) // unreadable fields are dropped
		c.Findings = redactFindings(c.Findings, findingWithoutPaths)
		return json.Marshal(redactCheck(c))
	})
	return coordinator.MetadataError(err)
}
