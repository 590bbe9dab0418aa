package schema

import "slices"

// The values of X-Dynamo-Inexact. Stored versions have some of them.
const (
	MarkPartial          = "partial"
	MarkCondition        = "condition"
	MarkOutOfOrder       = "out-of-order"
	MarkNoContext        = "no-context"
	MarkReusedContext    = "reused-context"
	MarkConcurrentDelete = "concurrent-delete"
	MarkInvalidValue     = "invalid-value"
	MarkRefusedOperation = "refused-operation"
	MarkUnordered        = "unordered"
	MarkExpired          = "expired"
	MarkLegacy           = "legacy"
	MarkBundle           = "bundle"
	MarkResolved         = "resolved"
	MarkUnverified       = "unverified"
)

// Mark describes a reason why an answer may be wrong. The series of dynamo_inexact_merges_total, its alert, the OpenAPI
// description, explain and the warnings of the command follow from [Marks].
type Mark struct {
	Name string
	// OfWrite is true if the mark tells how a write was stored, and false if it tells how a value was merged.
	OfWrite bool
	// Meaning says what has happened.
	Meaning string
	// ReadMeaning, if not empty, replaces Meaning and Advice for a read.
	ReadMeaning string
	// Advice, if not empty, is the next step for a user of the command.
	Advice string
	// IsUsual means that any outage causes the mark. Other alerts report the outage, so the mark raises none.
	IsUsual bool
}

// Marks returns all marks.
func Marks() []Mark {
	return []Mark{
		{
			Name: MarkPartial, OfWrite: true, IsUsual: true,
			Meaning:     "the write was stored without a majority of the key's primaries",
			ReadMeaning: "too few of the key's primaries have answered, or their disks are full, so the value may be out of date",
			Advice:      "check the value when they are reachable, and do not repeat the write",
		},
		{
			Name: MarkCondition, OfWrite: true, IsUsual: true,
			Meaning: "no majority has checked the condition, so a concurrent write with the same condition may have succeeded too",
		},
		{
			Name: MarkOutOfOrder, OfWrite: true,
			Meaning: "the write had failed, and a retry of its batch has stored it after a later write of its key",
			Advice:  "check the value",
		},
		{Name: MarkNoContext, Meaning: "the value includes a put that had no context, and that may have overridden other changes"},
		{
			Name: MarkReusedContext,
			Meaning: "two different writes had the same context, so both count as changes from that read, " +
				"or only one if they also had the same idempotency key",
			Advice: "give each write the context of the latest response, and set a wrong value with --replace",
		},
		{Name: MarkConcurrentDelete, Meaning: "a write has survived a concurrent delete or an expiry, so the key may have only a part of a value"},
		{
			Name:    MarkInvalidValue,
			Meaning: "a merge or an operation has given a value that the resolver would refuse in a write",
			Advice:  "correct it with --replace",
		},
		{
			Name:    MarkRefusedOperation,
			Meaning: "the resolver has refused an operation when a merge ran it again, so it counts as the change that it first made",
			Advice:  "check the value",
		},
		{Name: MarkUnordered, Meaning: "earlier versions were gone or unreadable, so an earlier change may have won over a later one"},
		{Name: MarkExpired, Meaning: "the value includes a write that may have expired"},
		{Name: MarkLegacy, Meaning: "siblings from before exact merges were merged without their base, so changes may be lost"},
		{Name: MarkBundle, Meaning: "one sibling stands for many deferred writes, and its counters may be too low"},
		{Name: MarkResolved, Meaning: "a client's value has replaced siblings that had no exact merge"},
		{Name: MarkUnverified, Meaning: "the resolver has not passed the law check, so it may have lost changes"},
	}
}

// FindMark returns the mark with a name. A later release may have marks that this one does not find.
func FindMark(name string) (_ Mark, ok bool) {
	marks := Marks()
	if i := slices.IndexFunc(marks, func(m Mark) bool { return m.Name == name }); i >= 0 {
		return marks[i], true
	}
	return Mark{}, false
}
