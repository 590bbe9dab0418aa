package pause

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestDetector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const window = 250 * time.Millisecond
		var suspended atomic.Int64
		d := Start(func() time.Time { return time.Now().Add(time.Duration(suspended.Load())) })
		defer d.Stop()
		expect := func(when string, want time.Duration) {
			t.Helper()
			if got := d.Recent(window); got != want {
				t.Errorf("%s: got a pause of %v, want %v", when, got, want)
			}
		}
		expect("at the start", 0)
		time.Sleep(time.Minute + heartbeatInterval/2)
		expect("after an idle minute", 0)
		suspended.Add(int64(minPause - time.Millisecond))
		expect("on a busy machine", 0)
		suspended.Add(int64(5 * time.Second))
		expect("before the next heartbeat", 5*time.Second)
		time.Sleep(window / 2)
		expect("after the next heartbeat", 5*time.Second)
		time.Sleep(window / 2)
		expect("after the window", 0)
	})
}
