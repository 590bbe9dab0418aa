package peer

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/tests/memnet"
)

// onVirtualTime runs a test on both transports.
func onVirtualTime(t *testing.T, test func(t *testing.T, f fabric)) {
	t.Run("memory", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { test(t, &memoryFabric{}) })
	})
	t.Run("tcp", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { test(t, &tcpFabric{pipes: new(memnet.Network)}) })
	})
}

func TestCloseAnswersForwardedWrites(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, f fabric) {
		n1 := f.start(t, nodeSpec{id: "n1", handler: echo})
		n2 := f.start(t, nodeSpec{id: "n2", handler: func(ctx context.Context, from string, m wire.Message) (wire.Message, error) {
			time.Sleep(drainTimeout / 2)
			return echo(ctx, from, m)
		}})
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			if _, err := n1.Call(t.Context(), "n2", &wire.Change{}); err != nil {
				t.Errorf("write that began before Close: %v", err)
			}
		})
		wg.Go(func() {
			time.Sleep(drainTimeout / 4)
			_, err := n1.Call(t.Context(), "n2", &wire.Change{})
			if e, ok := errors.AsType[*problem.Error](err); !ok || e.Code != problem.NotReady || e.MaybeStored {
				t.Errorf("write that began during Close: got %v, want not_ready", err)
			}
		})
		time.Sleep(drainTimeout / 8)
		began := time.Now()
		f.stop(t, n2)
		if time.Since(began) >= drainTimeout/2 {
			t.Errorf("Close took %v, want it to end with the reply", time.Since(began))
		}
	})
}

func TestCloseAbandonsSlowForwardedWrite(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, f fabric) {
		entered, errs := make(chan struct{}), make(chan error)
		n1 := f.start(t, nodeSpec{id: "n1", handler: echo})
		n2 := f.start(t, nodeSpec{id: "n2", handler: func(ctx context.Context, _ string, _ wire.Message) (wire.Message, error) {
			close(entered)
			<-ctx.Done()
			return nil, ctx.Err()
		}})
		go func() {
			_, err := n1.Call(t.Context(), "n2", &wire.Change{})
			errs <- err
		}()
		await(t, entered, errs)
		began := time.Now()
		f.stop(t, n2)
		if time.Since(began) != drainTimeout {
			t.Errorf("Close took %v, want %v", time.Since(began), drainTimeout)
		}
		if err := <-errs; !errors.Is(err, ErrUnreachable) {
			t.Errorf("got %v, want ErrUnreachable", err)
		}
	})
}

// Closing a socket with unread requests resets the connection and discards the unsent replies.
func TestCloseDeliversRepliesOnBusySocket(t *testing.T) {
	f := &tcpFabric{}
	value := bytes.Repeat([]byte("v"), 1<<20)
	entered, errs := make(chan struct{}), make(chan error)
	n1 := f.start(t, nodeSpec{id: "n1", handler: echo})
	n2 := f.start(t, nodeSpec{id: "n2", handler: func(ctx context.Context, from string, m wire.Message) (wire.Message, error) {
		if m.Kind() != wire.KindChange {
			return echo(ctx, from, m)
		}
		close(entered)
		return &wire.ChangeReply{Object: value}, nil
	}})
	var wg sync.WaitGroup
	defer wg.Wait()
	for range 8 {
		wg.Go(func() {
			for err := error(nil); err == nil; {
				_, err = n1.Call(t.Context(), "n2", read("k"))
			}
		})
	}
	go func() {
		_, err := n1.Call(t.Context(), "n2", &wire.Change{Write: kv.Write{Value: causal.Value{Bytes: []byte("v")}}})
		errs <- err
	}()
	<-entered
	began := time.Now()
	f.stop(t, n2)
	if err := <-errs; err != nil && time.Since(began) < drainTimeout {
		t.Error(err)
	}
}
