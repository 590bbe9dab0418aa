package jobs

import (
	"context"
	"maps"
	"testing"
	"testing/synctest"
	"time"
)

func TestStates(t *testing.T) {
	var g Group
	work, stop, working, finished := make(chan struct{}), make(chan struct{}), make(chan struct{}), make(chan struct{})
	g.Start("one", func(j *Job) {
		j.Work(func() {
			close(working)
			<-work
		})
		close(finished)
		<-stop
	})
	g.Start("two", func(*Job) { <-stop })
	want := func(one, two State) {
		t.Helper()
		if got := g.States(); !maps.Equal(got, map[string]State{"one": one, "two": two}) {
			t.Errorf("%v, want %v and %v", got, one, two)
		}
	}
	<-working
	want(Busy, Idle)
	close(work)
	<-finished
	want(Idle, Idle)
	close(stop)
	g.Wait()
	want(Done, Done)
}

func TestPauseEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if !Pause(ctx, time.Second/2) || Pause(ctx, time.Second) {
			t.Error("Pause must report true before the deadline and false after it")
		}
	})
}
