// Package marks explains X-Dynamo-Inexact and X-Dynamo-Deferred to the user of a command.
package marks

import (
	"fmt"

	"dynamo/client"
)

// ReplaceAdvice is the next step after a put that has not replaced the key's value.
const ReplaceAdvice = "to replace the value, use --replace, or the --context of a read"

// Partial marks a result that too few of the primaries have confirmed.
const Partial = "partial"

// PartialAdvice is the cause and the next step for a command whose reads have the mark Partial.
const PartialAdvice = "too few primaries have answered, or their disks are full; repeat the command when they have recovered"

const noContext = "no-context"

// OfValue returns a warning for each mark of a value and of its siblings.
func OfValue(v client.Value) (warnings []string) {
	if v.Inexact == Partial {
		warnings = append(warnings, "inexact value (partial): too few of the key's primaries have answered, or their disks are full, so it may be out of date")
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
	if r.Inexact == noContext {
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
	consequence := "changes may be overridden" // also for the reasons of later releases
	switch reason {
	case "condition":
		return "no majority has checked the condition, so a concurrent write with the same condition may have succeeded too"
	case Partial:
		return "inexact write (partial): it was stored without a majority of the key's primaries; " +
			"check the value when they are reachable, and do not repeat the write"
	case "out-of-order":
		return "inexact write (out-of-order): it had failed, and a retry of its batch has stored it " +
			"after a later write of its key; check the value"
	case noContext:
		consequence = "this value includes a put that had no context"
	case "reused-context":
		consequence = "two different writes had the same context, so both count as changes from that read, " +
			"or only one if they also had the same idempotency key; " +
			"give each write the context of the latest response, and set a wrong value with --replace"
	case "invalid-value":
		consequence = "a merge or an operation has given a value that the resolver would refuse in a write; correct it with --replace"
	case "concurrent-delete":
		consequence = "a value has won over a concurrent delete"
	case "expired":
		consequence = "this value may include one that has expired"
	case "unordered":
		consequence = "earlier versions were gone or unreadable, so an earlier change may have won over a later one"
	case "resolved":
		consequence = "a client's value has replaced siblings that had no exact merge"
	case "unverified":
		consequence = "the resolver has not passed the law check, so it may have lost changes"
	case "bundle":
		consequence = "one sibling stands for many writes, and its counters may be too low"
	}
	return fmt.Sprintf("inexact merge (%s): %s", reason, consequence)
}

func explainDeferred(count int) string {
	return fmt.Sprintf("%d deferred sibling(s) are left out until unreachable nodes return", count)
}
