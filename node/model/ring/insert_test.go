package ring

import (
	"fmt"
	"hash/crc32"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestOnlyAnInsertedMemberGainsReplicas(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		q := drawQ(t)
		ordinary, last := drawHistory(t)
		record := slices.Clone(ordinary)
		for i := range record {
			record[i].Inserted = rapid.Bool().Draw(t, "inserted")
		}
		joiner := Member{ID: "new", Zone: fmt.Sprint("z", rapid.IntRange(1, 5).Draw(t, "zone")), Weight: 2, Joined: last + 1}
		got, want := mustNew(t, q, append(record, joiner)), mustNew(t, q, append(ordinary, joiner))
		if !slices.Equal(got.list, want.list) || !slices.Equal(got.names, want.names) {
			t.Fatal("an ordinary join has not restored the ordinary ring")
		}

		joiner.Inserted = true
		before, after := mustNew(t, q, record), mustNew(t, q, append(record, joiner))
		for n := 1; n <= len(live(record)); n++ {
			for _, move := range Diff(before, after, n, n).Moves {
				if move.To != joiner.ID {
					t.Fatalf("n=%d: %+v", n, move)
				}
			}
		}
	})
}

func TestInsertedMembersRelieveAllOthers(t *testing.T) {
	t.Parallel()
	const q, n, joiners = 256, 3, 3
	layouts := crc32.NewIEEE()
	for _, zones := range []int{1, 3} {
		for _, founders := range []int{3, 6, 9, 12} {
			record := testMembers(founders+joiners, zones, founders)
			for i := range joiners {
				record[founders+i].Inserted = true
			}
			before, after := mustNew(t, q, record[:founders]), mustNew(t, q, record)
			for _, m := range record[:founders] {
				if was, is := before.Replicas(m.ID, n), after.Replicas(m.ID, n); is >= was {
					t.Errorf("%d zones, %d founders: %s has %d replicas, and had %d", zones, founders, m.ID, is, was)
				}
			}
			if balance := meanToMax(record, func(id string) int { return after.Replicas(id, n) }); balance < 0.8 {
				t.Errorf("%d zones, %d founders: the mean is %.2f of the maximum", zones, founders, balance)
			}
			for p := range Partition(q) {
				fmt.Fprint(layouts, after.PreferenceList(p))
			}
		}
	}
	if got := layouts.Sum32(); got != 0xcf49c079 {
		t.Errorf("the layouts have the checksum %#x; a change would move data in existing clusters", got)
	}
}
