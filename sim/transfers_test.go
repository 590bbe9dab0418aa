package sim

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/resolver"
)

// The plan has about the bytes that move, and a transfer is not done before its history and receipts have arrived.
func TestTransfersCountHistory(t *testing.T) {
	for _, late := range []wire.Kind{wire.KindReceiptsGet, wire.KindHistoryBatch} {
		t.Run(late.String(), func(t *testing.T) {
			notes := keyspace("notes", config.PolicyLWW)
			notes.Ancestors = true
			o := optionsWithSpares(3, 1, 31, notes)
			o.Interceptable = true
			simulateFilled(t, o, func(t *testing.T, h *Harness) {
				for i := range 400 {
					value := causal.Value{Bytes: []byte(strings.Repeat("v", 100))}
					h.Write("n1", coordinator.WriteRequest{Keyspace: "notes", Key: fmt.Append(nil, i%4), Value: value, IdempotencyKey: fmt.Sprint(i)})
				}
				var released atomic.Bool
				var moved atomic.Uint64
				h.Intercept(func(_ context.Context, r Request) (wire.Message, error) {
					kind := r.Message.Kind()
					if kind == late && !released.Load() {
						return nil, &problem.Error{Code: problem.Overloaded, Retryable: true}
					}
					reply, err := r.Send()
					if err == nil && (kind == wire.KindReceiptsGet || kind == wire.KindHistoryBatch) {
						moved.Add(uint64(len(reply.AppendTo(nil))))
					}
					return reply, err
				})
				h.Boot("n4")
				plan, err := h.Node("n1").Membership().Join(h.Ctx, h.Member("n4"), "n3", false)
				h.Must(err)
				h.Wait(5 * time.Second)
				transfers := h.Node("n1").Membership().Transfers().Transfers
				if len(transfers) != 1 {
					t.Fatalf("got the transfers %+v, want one", transfers)
				}
				got := transfers[0]
				isPartial := got.Bytes > got.BytesTotal/5 && got.Bytes < got.BytesTotal*4/5
				if got.Keys != got.KeysTotal || got.State != "running" || !isPartial {
					t.Errorf("got %+v, want a running transfer with all keys and part of the bytes", got)
				}
				h.Stop("n3")
				if stalled := h.Node("n1").Membership().Transfers().Transfers[0]; got.ETA == nil || stalled.ETA != nil {
					t.Errorf("got %+v and then %+v, want an ETA only while the sender is up", got, stalled)
				}
				h.Start("n3")
				released.Store(true)
				waitForStatuses(h, map[string]string{"n1": "up", "n2": "up", "n3": "removed", "n4": "up"})
				if n := moved.Load(); plan.Bytes < n || plan.Bytes > 2*n {
					t.Errorf("the plan has %d bytes, and %d bytes of history and receipts have moved", plan.Bytes, n)
				}
			})
		})
	}
}

// slowEngine adds a delay to each compilation.
type slowEngine struct {
	runtime *resolver.Runtime
	delay   atomic.Int64
}

func (*slowEngine) Check(l resolver.Limits, module []byte) (resolver.Info, error) {
	return resolver.Check(module, l)
}

func (e *slowEngine) Load(ctx context.Context, _ resolver.Limits, module, config []byte) (resolver.Merger, resolver.Info, error) {
	time.Sleep(time.Duration(e.delay.Load()))
	m, err := e.runtime.Load(ctx, module, config)
	if err != nil {
		return nil, resolver.Info{}, err
	}
	return m, m.Info(), nil
}

// After a move, members forward writes to the new node, which must not make them wait for its compiler.
func TestMoveWaitsForCompiler(t *testing.T) {
	const delay = 10 * time.Second
	var engine slowEngine
	o := optionsWithSpares(3, 1, 31, keyspace("notes", config.PolicySiblings))
	o.Engine = &engine
	simulate(t, o, func(t *testing.T, h *Harness) {
		var err error
		engine.runtime, err = resolver.New(resolver.Options{Logger: slog.New(slog.DiscardHandler), Now: time.Now})
		assert.OK(t, err)
		defer func() { assert.OK(t, engine.runtime.Close(h.Ctx)) }()
		h.MustDo(h.Node("n1").Resolvers().Upload(h.Ctx, "notes", schema.Upload{Module: trapModule(), Check: schema.CheckOff}))

		engine.delay.Store(int64(delay))
		began := time.Now()
		h.Boot("n4")
		h.MustDo(h.Node("n1").Membership().Join(h.Ctx, h.Member("n4"), "", false))
		waitForStatuses(h, map[string]string{"n1": "up", "n2": "up", "n3": "up", "n4": "up"})
		if took := time.Since(began); took < delay {
			t.Errorf("the move ended after %v, although the compiler takes %v", took, delay)
		}
	})
}
