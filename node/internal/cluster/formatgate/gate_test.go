package formatgate

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/cluster"
	"dynamo/node/disk"
	"dynamo/node/peer"
	"dynamo/node/problem"
	"dynamo/node/wire"
)

type fakeDisk struct{ marked int }

func (d *fakeDisk) Identity() disk.Identity     { return disk.Identity{} }
func (d *fakeDisk) MarkedFormat() int           { return d.marked }
func (d *fakeDisk) MarkFormat(format int) error { d.marked = max(d.marked, format); return nil }

// emptyMetadata is a cluster without other members. Only View may be called.
type emptyMetadata struct{ Metadata }

func (emptyMetadata) View() *cluster.View { return &cluster.View{} }

func openGate(t *testing.T) *Gate {
	g, err := Open(Options{Self: "n1", Max: Latest, Disk: &fakeDisk{}, Metadata: emptyMetadata{}, Logger: slog.New(slog.DiscardHandler)})
	assert.OK(t, err)
	return g
}

func TestFormatOfLaterReleaseIsNotAdopted(t *testing.T) {
	g := openGate(t)
	if err := g.For(Latest + 1).Adopt(); err == nil || !strings.Contains(err.Error(), "n1 runs an older release") || g.Active() {
		t.Errorf("got %v and active=%t, want an error about the release and no activation", err, g.Active())
	}
}

type replyFunc func(error)

func (f replyFunc) OnReply(_ string, _ wire.Message, err error) { f(err) }

func TestTransportSendsNoDataToRejectedPeer(t *testing.T) {
	g := openGate(t)
	network := peer.TransportFunc(func(context.Context, string, wire.Message) (wire.Message, error) { return &wire.Ack{}, nil })
	sender, stop := peer.SenderFor(network)
	defer stop()
	transport := Transport{Gate: g, Caller: network, Sender: sender}
	expect := func(m wire.Message, want error) {
		t.Helper()
		sent := make(chan error, 1)
		transport.Send("n2", m, retryInterval, replyFunc(func(err error) { sent <- err }))
		_, called := transport.Call(t.Context(), "n2", m)
		for _, err := range []error{called, <-sent} {
			if _, answered := errors.AsType[*problem.Error](err); answered || !errors.Is(err, want) {
				t.Errorf("%T with format %d active: got %v, want %v", m, g.activeFormat(), err, want)
			}
		}
	}
	assert.OK(t, errors.Join(g.Adopt(), g.AdmitHandshake("n2", 3)))
	expect(&wire.ObjectsPut{}, nil)

	assert.OK(t, g.For(4).Adopt())
	expect(&wire.ObjectsPut{}, peer.ErrUnreachable)
	expect(&wire.MetaSync{}, nil)

	assert.OK(t, g.AdmitHandshake("n2", 4))
	expect(&wire.ObjectsPut{}, nil)
}
