package backup

import (
	"testing"

	"dynamo/node/schema"
)

func (f *fixture) era() schema.Era {
	f.t.Helper()
	note, _ := f.Node("n2").APIOptions().BackupNote("ks")
	return note.Era
}

func (f *fixture) expectOrigins(want ...schema.EraOrigin) {
	f.t.Helper()
	got := f.era().Origins
	isSame := len(got) == len(want)
	for i := 0; isSame && i < len(got); i++ {
		isSame = got[i].Era == want[i].Era && got[i].Started.Equal(want[i].Started) && got[i].IsRollback == want[i].IsRollback
	}
	if !isSame {
		f.t.Errorf("got the origins %+v, want %+v", got, want)
	}
}

func TestRestoreEndsEra(t *testing.T) {
	withFixture(t, "lww", func(t *testing.T, f *fixture) {
		f.fill(3)
		first := schema.EraOrigin{Era: f.era().ID, Started: f.backup().Manifest.Time}
		f.restore(RestoreOptions{Replace: true})
		f.expectOrigins() // the keyspace has only got some writes

		rebuilt, again, byWrites := f.rebuilt(2), f.rebuilt(3), f.rebuilt(4)
		rebuilt.restore(RestoreOptions{})
		again.restore(RestoreOptions{})
		byWrites.restore(RestoreOptions{Missing: true})
		eras := map[string]bool{first.Era: true}
		for _, other := range []*fixture{rebuilt, again, byWrites} {
			other.expectOrigins(first)
			eras[other.era().ID] = true
		}
		if len(eras) != 4 {
			t.Errorf("got the eras %v, want a new one for each restore", eras)
		}

		point := rebuilt.backup().Manifest
		rollback := schema.EraOrigin{Era: rebuilt.era().ID, Started: point.Time, IsRollback: true}
		rebuilt.Do("DELETE", "/v1/keyspaces/ks", "")
		rebuilt.restore(RestoreOptions{At: point.ID, Keyspaces: []string{"ks"}})
		rebuilt.expectOrigins(rollback, first)
	})
}
