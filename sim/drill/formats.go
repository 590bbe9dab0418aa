package drill

import (
	"fmt"
	"slices"

	"dynamo/node/schema"
	"dynamo/sim"
)

// inEarlierFormats repeats some drills under storage formats 7 and 8. Their merges remain for the versions of earlier releases,
// and for forks that lack some of their versions.
func inEarlierFormats(drills []Drill) []Drill {
	return slices.Concat(
		inFormat(schema.Format7, drills,
			"retry-across-partition", "decrement-on-both-sides", "many-retries-on-both-sides", "crash-during-replay",
			"writes-during-replay", "writes-from-other-side", "ancestor-is-missing", "put-without-context-is-marked",
			"operation-follows-two-creations", "removal-is-retried-at-majority", "replacements-on-both-sides",
			"partition-outlasts-log", "put-beside-tombstone-sets-deadline", "replacement-after-lost-delete", "key-is-reused-on-two-sides",
			"cart-restarts-after-expiry",
		),
		inFormat(schema.Format8, drills,
			"deferred-put-sets-deadline", "first-attempt-sets-no-deadline", "merged-attempts-set-no-deadline", "put-after-expiry-at-stale-node",
			"first-attempt-meets-new-value", "late-retry-meets-new-value", "first-attempt-outlasts-past", "first-attempt-meets-delete",
			"survivor-is-marked", "new-value-is-no-survivor", "expired-value-is-added", "expired-attempt-is-no-sibling",
			"many-retries-on-both-sides", "replacement-is-forwarded", "replacement-has-two-times", "deletes-with-detached-contexts",
			"keepers-have-no-say", "overwritten-deadline-stays-out", "deadline-is-overwritten-in-minority",
			"renewal-yields-to-own-ttl", "keeper-after-deadline", "unkeyed-retry-outlasts-past", "first-attempt-outlasts-404",
			"late-retry-outlasts-past", "key-is-reused-on-two-sides", "later-change-wins", "unreadable-value-is-overwritten",
			"decrement-on-both-sides", "ancestor-is-missing", "removal-is-retried-at-majority", "crash-during-replay",
			"update-keeps-shared-deadline", "late-put-after-restart", "change-counts-at-first-attempt",
			"deleted-key-is-replaced", "first-attempt-expires-for-operation", "first-put-is-retried-in-new-value", "keeper-reads-merge",
			"old-put-is-retried-after-expiry", "purge-reaches-new-owner", "queue-follows-fast-clock", "removal-at-new-disk",
			"renewal-across-partition", "removal-with-small-quorum", "update-after-expiry-starts-anew", "updated-value-is-gone",
			"renewal-yields-across-partition",
		),
	)
}

// inFormat returns copies of the named drills whose nodes stay in a storage format.
func inFormat(format int, drills []Drill, names ...string) (repeated []Drill) {
	for _, d := range drills {
		if !slices.Contains(names, d.Name) {
			continue
		}
		configure := d.configure
		d.Name += fmt.Sprint("-format-", format)
		d.configure = func(o *sim.Options) {
			if configure != nil {
				configure(o)
			}
			o.MaxFormat = format
		}
		repeated = append(repeated, d)
	}
	return repeated
}

// hasFormat9 reports whether merges run the requests of a fork again.
func (s *stage) hasFormat9() bool { return s.Node(s.IDs[0]).Metadata().View().Allows(schema.Format9) }

// byFormat returns the result that a drill expects up to storage format 8, or that from format 9 on.
func byFormat[T any](s *stage, format8, format9 T) T {
	if s.hasFormat9() {
		return format9
	}
	return format8
}
