package measure

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestSlowLinkOverlapsDelaysAndKeepsOrder(t *testing.T) {
	for slow, want := range [][]string{{"a 100ms", "b 110ms", "c 110ms"}, {"a 100ms", "b 110ms", "c 110ms"}, {"a 0s", "b 10ms", "c 10ms"}} {
		synctest.Test(t, func(t *testing.T) {
			r := newRelays()
			defer r.close()
			began := time.Now()
			var got []string
			l := r.openLink(0, 1, func(data []byte) { got = append(got, fmt.Sprintf("%s %v", data, time.Since(began))) })
			heal := r.slowDown(slow, 100*time.Millisecond)
			l.send([]byte("a"))
			time.Sleep(10 * time.Millisecond)
			l.send([]byte("b"))
			heal()
			l.send([]byte("c"))
			l.close()
			if !slices.Equal(got, want) {
				t.Errorf("with node %d slow: got %q, want %q", slow, got, want)
			}
		})
	}
}
