package recent

import "testing"

func TestCache(t *testing.T) {
	c := Cache[string, int]{MaxBytes: 40}
	for i, key := range []string{"evicted", "replaced", "previous", "replaced", "replaced", "current"} {
		c.Put(key, i+1, 10)
	}
	for key, want := range map[string]struct {
		value     int
		isCurrent bool
	}{"evicted": {}, "previous": {3, false}, "replaced": {5, true}, "current": {6, true}} {
		if value, isCurrent := c.Get(key); value != want.value || isCurrent != want.isCurrent {
			t.Errorf("%s: got %d, %t, want %+v", key, value, isCurrent, want)
		}
	}
	c.Clear()
	if value, _ := c.Get("previous"); value != 0 || c.MaxBytes != 40 {
		t.Errorf("after Clear: got %+v", c)
	}
}
