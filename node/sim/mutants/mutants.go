// Package mutants implements mutation tests for the simulator. It defines deliberately broken
// variants of the node, all of which the simulator must detect.
//
// The node's sources have no hooks for this. [Overlay] writes modified copies of them and a file
// for the go command's -overlay flag. One binary then contains every [Mutant], and package mutant
// selects the active one.
package mutants

import "slices"

// Mutant is one broken variant.
type Mutant struct {
	// Name selects the mutant at run time.
	Name string
	// Rule describes the injected bug, and Promise the guarantee that it should violate.
	Rule, Promise string
	Edits         []Edit
}

// guarded returns a mutant whose edits take effect only while it is active.
func guarded(name, rule, promise string, edits ...Edit) Mutant {
	return Mutant{name, rule, promise, edits}
}

// All returns all mutants.
func All() []Mutant {
	return slices.Concat(causality(), ancestry(), exactMerges(), partitions(), expiry(), retention(), writes(), quorums(), repairs(), disks(), restarts(), garbageCollection(), transfers(), trash(), watches(), damage(), membershipCommands(), canStop(), admission(), conditions())
}

// Drills maps each mutant that chaos tests rarely catch to the drill that catches it.
func Drills() map[string]string {
	return map[string]string{
		"running-node-removed": "remove-running-node",
		"only-own-probe":       "remove-running-node",
		"last-copy-removed":    "remove-last-copy",
		"new-owners-counted":   "remove-last-copy",
		"empty-disk-counted":   "remove-beside-new-disks",
		"half-cancelled":       "cancel-replace",
		"cancel-toggles":       "cancel-replace",
		"reused-id-trusted":    "reuse-id",

		"full-disk-counts":            "stop-beside-full-disk",
		"fallbacks-replace-primaries": "stop-beside-down-member",
		"unfilled-member-counts":      "stop-beside-new-disk",
		"wipe-ignores-own-hints":      "wipe-with-hint",
		"wipe-ignores-sole-replica":   "wipe-with-only-copy-in-trash",
		"wipe-ignores-metadata":       "wipe-with-only-metadata",
		"wipe-ignores-proposals":      "wipe-with-proposal",
		"wipe-ignores-objects":        "wipe-with-only-object",
		"wipe-ignores-versions":       "wipe-with-only-versions",
		"wipe-ignores-receipts":       "wipe-with-only-receipt",
		"wipe-ignores-modules":        "wipe-with-only-module",
		"wipe-check-is-shared":        "wipe-checks-overlap",

		"no-completion":           "accepted-write-is-completed",
		"highest-record-only":     "released-record-outranks",
		"equal-ballots":           "rounds-start-together",
		"rejected-at-once":        "rejection-cancels",
		"queue-only":              "accepted-write-is-completed",
		"condition-checked-again": "votes-are-lost",
		"stored-early":            "minority-accepts",
		"any-replica-counts":      "stored-without-accepting",
		"fallbacks-vote":          "fallbacks-are-reachable",
		"newest-ring-votes":       "new-owners-vote-alone",
		"any-rings-vote":          "new-ring-is-unknown",
		"no-ceiling":              "voter-restarts",
		"records-dropped-early":   "minority-accepts",
		"collected-beside-record": "record-outlives-value",
		"accept-not-fenced":       "accept-arrives-after-gc",
		"records-not-moved":       "records-move",
		"records-not-refilled":    "records-are-refilled",
		"ceiling-not-refilled":    "promise-is-refilled",
		"refill-without-barrier":  "voter-is-wiped-in-round",
		"empty-disk-votes":        "empty-disk-is-asked",
		"snapshot-votes":          "restored-disk-is-asked",
		"receipts-not-copied":     "receipt-moves",
		"endless-rounds":          "distant-rounds-end",
		"round-searches-history":  "old-key-is-replaced",
		"plain-write-waits":       "plain-write-passes-round",
		"no-receipts":             "conditional-write-is-retried",

		"only-coordinators-stamp": "watch-repaired-key",
		"stamp-is-write-time":     "watch-late-hint",
		"no-epoch":                "watch-across-restarts",
		"advance-inside-scan":     "watch-across-restarts",
		"cursor-by-node":          "watch-new-disk",
		"new-disk-at-head":        "watch-new-disk",
		"reporter-only":           "watch-stale-reporter",
		"reporter-left-out":       "watch-only-reporter",
		"failed-read-skipped":     "watch-unreadable-key",
		"list-before-cursor":      "watch-write-in-snapshot",
		"watch-without-n":         "watch-without-primaries",
		"down-member-rewinds":     "watch-node-down",
		"ring-change-ignored":     "watch-ring-changed",
		"cursor-scope-ignored":    "watch-recreated-keyspace",
		"no-reset":                "watch-reaped-delete",
		"every-poll-renews":       "watch-without-primaries",
		"first-contact-silent":    "watch-write-during-subscribe",

		"damage-reads-as-absent":   "tables-are-lost",
		"damage-keeps-older-value": "tables-are-lost",
		"damage-costs-the-table":   "bad-blocks-on-all-disks",
		"damaged-replicas-wait":    "bad-blocks-on-all-disks",
		"lost-key-not-moved":       "lost-keys-move",
		"lost-key-discarded":       "all-copies-are-damaged",

		"drop-destroys-unseen-creation": "drop-misses-creation",
		"undelete-answers-404":          "undelete-is-interrupted",

		"expiry-by-midpoint":        "one-of-two-clocks-is-wrong",
		"deadline-by-midpoint":      "one-of-two-clocks-is-wrong",
		"sweep-without-majority":    "lone-node-starts-years-ahead",
		"sweep-after-jump":          "all-clocks-jump-and-return",
		"reads-wait-for-sweep":      "expired-siblings-make-room",
		"sweep-removes-record":      "late-loser-stays-hidden",
		"sweep-leaves-no-marker":    "late-loser-stays-hidden",
		"deadlines-lost-at-restart": "repair-does-not-revive-expired",
		"markers-fill-key":          "expired-siblings-make-room",
		"collapse-extends-life":     "merged-siblings-expire-apart",
		"expired-ancestor":          "cart-restarts-after-expiry",

		"ages-follow-steps":            "history-outlasts-step-back",
		"downtime-trusted":             "history-outlasts-restart-ahead",
		"tombstones-age-by-wall-clock": "tombstone-outlasts-steps",
		"hints-age-by-wall-clock":      "hint-outlasts-steps",
		"restart-ends-pause":           "value-outlasts-restart-ahead",
		"new-disk-trusts-jump":         "value-outlasts-new-disk-ahead",
		"small-log-is-trimmed":         "other-keyspace-fills-log",

		"strict-read-counts-fallbacks": "strict-read-beside-fallbacks",
		"fallback-counts-early":        "cut-zones-see-writes",
		"lww-supersedes-unseen":        "skewed-writers-leave-a-winner",
		"lww-fetches-nothing":          "slow-clock-overwrites",
		"lww-batch-fetches-nothing":    "slow-clock-overwrites",
		"future-timestamp-inherited":   "all-clocks-were-ahead",
		"own-clock-stamps":             "clock-was-years-ahead",
		"pass-has-one-round":           "tombstone-behind-conflicts",
		"write-needs-one-less":         "write-without-quorum",
		"answer-without-quorum":        "write-without-quorum",
		"failure-counts":               "write-without-quorum",
		"merge-takes-dot":              "read-siblings-are-replaced",
		"hint-of-another":              "hints-for-two-primaries",
		"refused-partial-counts":       "replica-lacks-past",
		"gaps-stay":                    "fork-outlives-disk",
		"hint-not-stored":              "hint-holders-lose-power",
		"hint-not-durable":             "hint-holders-lose-power",
		"hint-removed-grown":           "hint-grows-on-its-way",
		"identity-kept":                "wiped-disk-writes",
		"write-not-claimed":            "write-is-handed-on",
		"read-needs-one-less":          "strict-read-sees-strict-write",
		"unsure-counts":                "unsure-node-is-read",
		"doubt-forgotten":              "unsure-node-is-restarted",
		"token-claims-all":             "token-of-a-write",
		"writers-pruned":               "context-is-kept",
		"incarnation-kept":             "buffered-end-is-lost",
		"reaped-without-absent":        "delete-while-one-is-away",
		"drop-not-heard-of":            "drop-while-one-is-away",
		"trash-not-repaired":           "undelete-after-lost-disks",
		"trash-not-moved":              "trash-follows-members",
		"trash-loses-hints":            "trash-keeps-hints",
		"undelete-unconfirmed":         "undelete-after-isolated-purge",
		"undelete-ignores-losses":      "undelete-after-lost-disks",
		"undelete-without-resolver":    "undelete-earlier-generation",
		"trash-age-forgotten":          "trash-counts-running-time",
		"trash-fills-disk":             "undelete-after-isolated-purge",
		"trash-purged-at-once":         "undelete-after-isolated-purge",
		"ring-given-up-early":          "copies-change",
		"old-owners-alone":             "owners-leave",
		"new-owners-alone":             "owners-leave",
		"copies-released-unsent":       "owners-leave",
		"new-number-alone":             "copies-change",
		"number-given-up-at-once":      "copies-change",
		"own-clock-judges":             "one-clock-is-wrong",
		"past-forgotten":               "fork-without-log",
		"ancestor-guessed":             "ancestor-is-missing",
		"history-without-singles":      "written-on-one-of-two-format-2",
		"token-drops-singles":          "written-twice-on-one-of-two-format-2",
		"no-nonce":                     "equal-changes",
		"no-stored-base":               "equal-changes",
		"ancestors-stay-off":           "default-keyspace",
		"no-write-ids":                 "retry-across-partition",
		"no-version-log":               "retry-across-partition",
		"own-log-only":                 "retry-across-partition",
		"dependent-retry":              "decrement-on-both-sides",
		"no-shared-ids":                "retry-across-partition",
		"retry-not-replicated":         "retry-without-quorum",
		"gaps-ignored":                 "retry-after-trimming",
		"no-refusal":                   "retry-after-trimming",
		"two-way-fallback":             "partition-outlasts-log",
		"no-queue":                     "healthy-64",
		"queue-at-any-primary":         "healthy-64",
		"endless-checkpoints":          "healthy-2",
		"wide-put-context":             "chained-put",
		"blind-write-adds":             "writes-without-context",
		"value-beats-delete":           "delete-beside-change",
		"operation-keys-dropped":       "operation-is-retried",
		"operation-runs-again":         "operation-is-retried",
		"operation-context-serves-put": "operation-is-retried",

		"no-replay":                  "many-retries-on-both-sides",
		"replay-keeps-copies":        "many-retries-on-both-sides",
		"step-claims-all":            "crash-during-replay",
		"no-rebuilt-base":            "bundle-of-merged-bases",
		"reads-do-not-defer":         "sibling-is-deferred",
		"strict-read-defers":         "sibling-is-deferred",
		"context-covers-deferred":    "sibling-is-deferred",
		"resolution-unmarked":        "partition-outlasts-log",
		"siblings-expire-apart":      "renewal-across-partition",
		"erased-before-renewal":      "renewal-across-partition",
		"isolated-operation-stored":  "isolated-operation",
		"no-deferred-writes":         "writes-from-other-side",
		"no-bundles":                 "writes-from-other-side",
		"bundle-value-used":          "writes-from-other-side",
		"operation-on-awaited-write": "operation-meets-deferred-write",
	}
}
