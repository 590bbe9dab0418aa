package garbage

import "testing"

func TestNewValuesHideGarbageOnlyUntilTheyAreFlushed(t *testing.T) {
	var w Watch
	for _, step := range []struct {
		count Count
		want  int64
	}{
		{Count{Created: 30, Deleted: 25}, 0},
		{Count{Created: 30, Deleted: 25, Flushed: 10}, 5},
		{Count{Created: 30, Deleted: 35, Flushed: 10}, 15},
	} {
		w.Update(step.count, 0)
		if got := w.DeletedBytes(); got != step.want {
			t.Errorf("after %+v: got %d bytes of garbage, want %d", step.count, got, step.want)
		}
	}
}
