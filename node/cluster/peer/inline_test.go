package peer

import (
	"context"
	"errors"
	"testing"
	"time"

	"dynamo/internal/assert"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
)

// stepHandler is an InlineHandler that treats an Apply as its key says. Its worker refuses all requests with errWorker.
type stepHandler struct {
	// held gets the callbacks of the requests for the key "hold".
	held chan func(wire.Message, error)
}

var errWorker = &problem.Error{Code: problem.NotFound, Detail: "served by a worker"}

func (stepHandler) Handle(context.Context, string, wire.Message) (wire.Message, error) {
	return nil, errWorker
}

func (stepHandler) HandleQuick(_ string, _ wire.Kind, _, dst []byte) (wire.Kind, []byte, bool) {
	return 0, dst, false
}

func (h stepHandler) HandleThen(_ string, m wire.Message, answer func(wire.Message, error)) bool {
	switch string(m.(*wire.Apply).Key) {
	case "decline":
		return false
	case "hold":
		h.held <- answer
	case "fail":
		answer(nil, errors.New("a bug"))
	case "panic":
		panic("a bug")
	default:
		answer(&wire.Ack{}, nil)
	}
	return true
}

func applyOf(key string, objectBytes int) *wire.Apply {
	return &wire.Apply{Target: wire.Target{Keyspace: "ks", Key: []byte(key)}, Object: make([]byte, objectBytes), Generation: 1}
}

// stepNode is a node with a stepHandler, which serves two requests of one sender at a time.
type stepNode struct {
	*TCP
	stepHandler
	sender *TCP
	log    logLines
}

// forEachSender runs a test with the requests of a peer, and with those of the node itself.
func forEachSender(t *testing.T, test func(*testing.T, *stepNode)) {
	for _, sender := range []string{"peer", "self"} {
		t.Run(sender, func(t *testing.T) {
			f, n := &tcpFabric{}, &stepNode{stepHandler: stepHandler{make(chan func(wire.Message, error), 2)}}
			o := f.options(nodeSpec{id: "n2", handler: echo, maxInflight: 2})
			o.Handler, o.Logger = n.stepHandler, n.log.logger()
			n.TCP = f.listen(t, o)
			n.sender = n.TCP
			if sender == "peer" {
				n.sender = f.listen(t, f.options(nodeSpec{id: "n1", handler: echo}))
			}
			test(t, n)
		})
	}
}

func (n *stepNode) send(m wire.Message) replyErrors {
	replies := make(replyErrors, 2)
	n.sender.Send("n2", m, time.Hour, replies)
	return replies
}

func codeOfReply(replies replyErrors) problem.Code {
	err := <-replies
	if e, ok := errors.AsType[*problem.Error](err); ok {
		return e.Code
	}
	if err != nil {
		return problem.Code(err.Error())
	}
	return ""
}

func TestStepsAreServedWhereTheyArrive(t *testing.T) {
	forEachSender(t, func(t *testing.T, n *stepNode) {
		const turns = 3 // more than the node has slots, so that each case must free its own
		for _, c := range []struct {
			name string
			m    wire.Message
			want problem.Code
		}{
			{"taken", applyOf("k", 1), ""},
			{"declined", applyOf("decline", 1), errWorker.Code},
			{"large", applyOf("k", 2*connBufferBytes), errWorker.Code},
			{"no step", read("k"), errWorker.Code},
			{"error", applyOf("fail", 1), problem.Internal},
			{"panic", applyOf("panic", 1), problem.Internal},
		} {
			for range turns {
				var got problem.Code
				// A slot is freed just after its reply has been sent.
				eventually(t, "a free slot", func() bool {
					got = codeOfReply(n.send(c.m))
					return got != problem.Overloaded
				})
				if got != c.want {
					t.Errorf("%s: got %q, want %q", c.name, got, c.want)
				}
			}
		}
		if failed, panicked := n.log.count("peer request failed"), n.log.count("peer request panicked"); failed == 0 || panicked == 0 {
			t.Errorf("logged %d errors and %d panics, want both", failed, panicked)
		}
	})
}

// Steps that wait for the disk delay no other request, but count toward the limit.
func TestWaitingSteps(t *testing.T) {
	forEachSender(t, func(t *testing.T, n *stepNode) {
		first, answerFirst := n.send(applyOf("hold", 1)), <-n.held
		assert.OK(t, <-n.send(applyOf("k", 1)))
		second, answerSecond := n.send(applyOf("hold", 1)), <-n.held
		if got := codeOfReply(n.send(applyOf("k", 1))); got != problem.Overloaded {
			t.Errorf("got %q, want %q", got, problem.Overloaded)
		}
		answerSecond(&wire.Ack{}, nil)
		assert.OK(t, <-second)
		if len(first) > 0 {
			t.Error("a step got a reply before its answer")
		}
		answerFirst(&wire.Ack{}, nil)
		assert.OK(t, <-first)
	})
}

// Close does not wait for a step, whose answer may come when the store closes.
func TestCloseWithWaitingStep(t *testing.T) {
	forEachSender(t, func(t *testing.T, n *stepNode) {
		replies, answer := n.send(applyOf("hold", 1)), <-n.held
		assert.OK(t, n.Close())
		answer(&wire.Ack{}, nil)
		if e, ok := errors.AsType[*UnreachableError](<-replies); !ok || !e.MaybeSent {
			t.Errorf("got %v, want an UnreachableError with MaybeSent", e)
		}
		if n.sender == n.TCP {
			if err := <-n.send(applyOf("k", 1)); !errors.Is(err, ErrUnreachable) {
				t.Errorf("got %v after Close, want %v", err, ErrUnreachable)
			}
		}
	})
}
