package diskwatch

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestLastKnownDoesNotWaitForTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var k LastKnown[int]
		expect := func(isDiskSlow bool, read func() int, want int) {
			t.Helper()
			if got := k.Get(isDiskSlow, read); got != want {
				t.Errorf("got %d, want %d", got, want)
			}
		}
		expect(false, func() int { return 1 }, 1)
		expect(true, func() int { return 2 }, 2) // figures that need no disk stay current

		var blockedReads atomic.Int64
		resume := make(chan struct{})
		for range 3 {
			expect(true, func() int {
				blockedReads.Add(1)
				<-resume
				return 3
			}, 2)
		}
		if n := blockedReads.Load(); n != 1 {
			t.Errorf("%d reads wait for the disk, want 1", n)
		}
		close(resume)
		synctest.Wait()
		expect(true, func() int { return 4 }, 4)
	})
}
