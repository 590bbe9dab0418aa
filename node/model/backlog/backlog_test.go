package backlog

import (
	"fmt"
	"strings"
	"testing"
)

// conclusions lists all that follows from a backlog of n1, for a key whose other owners are n2 and n3. Of the
// members, n3 is down.
func conclusions(b Backlog) string {
	others := []string{"n2", "n3"}
	isRunning := func(id string) bool { return id != "n3" }
	var out []string
	add := func(holds bool, format string, args ...any) {
		if holds {
			out = append(out, fmt.Sprintf(format, args...))
		}
	}
	replica := b.Replica(others)
	add(replica.Unverified, "unverified")
	add(len(replica.Missing) > 0, "missing %v", replica.Missing)
	add(len(replica.Behind) > 0, "behind %v", replica.Behind)
	add(!b.MayVote(others), "no vote")
	add(b.LostVotes(), "lost votes")
	add(b.DoubtsProposals(), "doubts proposals")
	add(len(b.Unfilled()) > 0, "unfilled %v", b.Unfilled())
	add(b.Recovering(), "recovering")
	add(len(b.FillingFrom(isRunning)) > 0, "filling %v", b.FillingFrom(isRunning))
	add(b.DelaysReadiness(isRunning), "not ready")
	for _, kind := range []Kind{Versions, Modules} {
		count, fetching := b.Fetching(kind, isRunning)
		add(fetching, "fetching %d", count)
	}
	for _, warning := range b.Warnings("n1", func(id string) bool { return !isRunning(id) }) {
		add(strings.Contains(warning, "reads") && strings.HasSuffix(warning, "remove n3"), "warns of reads")
		add(strings.Contains(warning, "votes") && strings.HasSuffix(warning, "remove n3"), "warns of votes")
	}
	return strings.Join(out, ", ")
}

func TestConclusions(t *testing.T) {
	from := func(kind Kind, cause Cause, members ...string) Item {
		return Item{Kind: kind, Cause: cause, From: members}
	}
	copied := func(cause Cause, groups ...[]string) Item {
		return Item{Kind: Votes, Cause: cause, Copies: groups}
	}
	for _, tt := range []struct {
		name    string
		backlog Backlog
		want    string
	}{
		{"complete", nil, ""},
		{"restarted", Backlog{from(Objects, Restart, "n2", "n4"), from(Votes, Restart)}, "behind [n2], doubts proposals, recovering"},
		{"caught up with the running owners", Backlog{from(Objects, Restart, "n4")}, "recovering"},
		{"first disk", Backlog{from(Objects, Restart, "n2"), from(Objects, FirstDisk, "n2", "n3")}, "behind [n2], recovering, filling [n2], not ready"},
		{"first disk, and a member has never started", Backlog{from(Objects, FirstDisk, "n3")}, ""},
		{
			"empty disk",
			Backlog{from(Objects, Unverified, "n2", "n3"), from(Votes, Unverified)},
			"unverified, no vote, lost votes, unfilled [n2 n3], recovering, filling [n2], not ready",
		},
		{
			"new disk",
			Backlog{from(Objects, NewDisk, "n2", "n3"), from(Votes, NewDisk, "n2", "n3")},
			"missing [n2 n3], no vote, lost votes, unfilled [n2 n3], filling [n2], not ready, warns of reads",
		},
		{
			"damaged disk",
			Backlog{from(Objects, Damage, "n3"), from(Votes, Damage, "n3")},
			"missing [n3], no vote, lost votes, unfilled [n3], warns of reads",
		},
		{
			"filled from the key's owners",
			Backlog{from(Objects, NewDisk, "n4"), copied(NewDisk, []string{"n2", "n3"})},
			"lost votes, unfilled [n4], filling [n4]",
		},
		{"votes from separate copies", Backlog{copied(NewDisk, []string{"n2"}, []string{"n3"})}, "no vote, lost votes"},
		{"purged too early", Backlog{from(Objects, Unpurge, "n3"), from(Votes, Unpurge, "n3")}, "no vote, lost votes, warns of votes"},
		{"versions not searched", Backlog{{Kind: Versions, Count: 4, Unsearched: true}}, "fetching 4"},
		{"modules on a running member", Backlog{{Kind: Modules, Count: 2, From: []string{"n2"}}}, "fetching 2"},
		{"modules on a member that is down", Backlog{{Kind: Modules, Count: 2, From: []string{"n3"}}}, ""},
	} {
		if got := conclusions(tt.backlog); got != tt.want {
			t.Errorf("%s:\n got %s\nwant %s", tt.name, got, tt.want)
		}
	}
}
