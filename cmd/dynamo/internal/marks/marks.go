// Package marks explains X-Dynamo-Inexact and X-Dynamo-Deferred to the user of a command.
package marks

import (
	"fmt"

	"dynamo/client"
	"dynamo/node/schema"
)

// ReplaceAdvice is the next step after a put that has not replaced the key's value.
const ReplaceAdvice = "to replace the value, use --replace, or the --context of a read"

// Partial marks a result that too few of the primaries have confirmed.
const Partial = schema.MarkPartial

// PartialAdvice is the cause and the next step for a command whose reads have the mark Partial.
const PartialAdvice = "too few primaries have answered, or their disks are full; repeat the command when they have recovered"

// OfValue returns a warning for each mark of a value and of its siblings.
func OfValue(v client.Value) (warnings []string) {
	if m, _ := schema.FindMark(v.Inexact); m.ReadMeaning != "" {
		warnings = append(warnings, fmt.Sprintf("inexact value (%s): %s", m.Name, m.ReadMeaning))
	} else if v.Inexact != "" {
		warnings = append(warnings, explain(v.Inexact))
	}
	for _, s := range v.Siblings {
		if s.Inexact != "" {
			warnings = append(warnings, explain(s.Inexact))
		}
	}
	if v.Deferred > 0 {
		warnings = append(warnings, explainDeferred(v.Deferred))
	}
	return warnings
}

// OfListing explains the mark of a listing or a snapshot.
func OfListing(reason string) string {
	cause := "keys may be missing or out of date" // also for the reasons of later releases
	if reason == Partial {
		cause += ", because " + PartialAdvice
	}
	return fmt.Sprintf("incomplete listing (%s): %s", reason, cause)
}

// OfWrite returns a warning for each mark of a write.
func OfWrite(r client.Result) (warnings []string) {
	if r.Inexact == schema.MarkNoContext {
		warnings = append(warnings, "inexact merge (no-context): a put without a context was merged with the stored value "+
			"and did not replace it; "+ReplaceAdvice)
	} else if r.Inexact != "" {
		warnings = append(warnings, explain(r.Inexact))
	}
	if r.Deferred > 0 {
		warnings = append(warnings, explainDeferred(r.Deferred)+"; the write is stored, so do not repeat it if reads lack it")
	}
	return warnings
}

func explain(reason string) string {
	m, isKnown := schema.FindMark(reason)
	if !isKnown {
		m.Meaning = "changes may be overridden"
	}
	subject, text := "merge", m.Meaning
	if m.OfWrite {
		subject = "write"
	}
	if m.Advice != "" {
		text += "; " + m.Advice
	}
	return fmt.Sprintf("inexact %s (%s): %s", subject, reason, text)
}

func explainDeferred(count int) string {
	return fmt.Sprintf("%d deferred sibling(s) are left out until unreachable nodes return", count)
}
