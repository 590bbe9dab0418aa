package replicas

// A replica keeps a key's superseded versions in its version log. A merge needs them to find the ancestor of
// two siblings and the writes since. After a network partition, no single log has the writes of both sides,
// so Log presents the logs of all nodes as one.
//
// A version that it cannot find is missing for one of two reasons, and the merge must know which:
//
//   - All nodes that could have it have answered. The version is gone, and waiting would not help.
//   - A node did not answer, and Incomplete reports true. The merge then defers the sibling or fails with a
//     retryable error. An inexact merge now would differ from the exact one after the node is back.

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/causal"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/memory"
)

const (
	// HistoryTimeout bounds one request for logged versions, on top of the hedge delay.
	HistoryTimeout = 750 * time.Millisecond
	// maxFetchedBytes bounds the versions that one call of Log.Versions returns.
	maxFetchedBytes = 256 << 20
	// lookBehindDots is how many versions before a missing one Log.holders asks for.
	lookBehindDots = 256
)

// Log implements replay.Log for one request or batch. It is not safe for concurrent use.
type Log struct {
	c   *Client
	ctx context.Context
	p   plan.Plan
	// failed are the nodes that did not answer, and absent the dots that no other node has. Neither
	// is asked for again.
	failed []string
	absent causal.Dots
	// offers has the dots that nodes have reported in an earlier search.
	offers []logOffer
	// Expected are dots that later calls may ask for. A search for missing versions includes them.
	Expected causal.Dots
	// Unanswered means that a missing version may be on a node that did not answer.
	Unanswered bool
	// fetchedBytes counts the values that the current call of fetch has received.
	fetchedBytes int
	// Memory, if not nil, is charged for all entries. A node whose reply does not fit counts as failed.
	Memory *memory.Reservation
}

// NewLog returns the version logs of all nodes, for the key of p.
func (c *Client) NewLog(ctx context.Context, p *plan.Plan) *Log {
	return &Log{c: c, ctx: ctx, p: *p}
}

// logOffer is a set of dots that a node has in its log.
type logOffer struct {
	node string
	dots causal.Dots
}

// Incomplete implements replay.Log.
func (l *Log) Incomplete() bool { return l.Unanswered }

// Reachable implements replay.Log.
func (l *Log) Reachable(a causal.Actor) bool {
	node := l.p.View.OwnerOf(a.Node)
	return node == "" || l.c.peers.Members.Reachable(node)
}

// RetryWindow implements replay.Log.
func (l *Log) RetryWindow() time.Duration { return l.c.settings.RetryWindow }

// Summaries implements replay.Log.
func (l *Log) Summaries(dots causal.Dots) (out []causal.Summary) {
	l.fetch(dots, wire.History{}, func(d causal.Dot, entry []byte) error {
		s, err := causal.DecodeSummary(d, entry)
		if err == nil {
			out = append(out, s)
		}
		return err
	})
	return out
}

// Versions implements replay.Log.
func (l *Log) Versions(dots causal.Dots) (out []causal.Version) {
	l.fetch(dots, wire.History{Values: true}, func(_ causal.Dot, entry []byte) error {
		l.fetchedBytes += len(entry)
		v, err := causal.DecodeLogEntry(entry)
		if err == nil {
			out = append(out, v)
		}
		return err
	})
	return out
}

// Outlines implements replay.OutlineLog.
func (l *Log) Outlines(dots causal.Dots) (whole, outlines []causal.Version) {
	form := wire.History{Values: true, Packed: true}
	l.fetch(dots, form, func(_ causal.Dot, entry []byte) error {
		l.fetchedBytes += len(entry)
		if causal.IsPackedEntry(entry) {
			packed, err := causal.DecodePackedEntry(entry)
			if err == nil {
				outlines = append(outlines, packed.Outline)
			}
			return err
		}
		v, err := causal.DecodeLogEntry(entry)
		if err == nil {
			whole = append(whole, v)
		}
		return err
	})
	return whole, outlines
}

// fetch asks this node, a known holder, the nearest source and then the others for the dots that are still missing.
// form has the flags of the requests.
func (l *Log) fetch(dots causal.Dots, form wire.History, decode func(causal.Dot, []byte) error) {
	l.fetchedBytes = 0
	dots = l.fetchFrom(l.c.peers.Self, dots.Minus(l.absent), form, decode)
	if i := slices.IndexFunc(l.offers, func(o logOffer) bool { return dots.SubsetOf(o.dots) }); i >= 0 {
		dots = l.fetchFrom(l.offers[i].node, dots, form, decode)
	}
	if dots.Empty() {
		return
	}
	if sources := l.sources(dots); len(sources) > 0 {
		dots = l.fetchFrom(sources[0], dots, form, decode)
		for node := range l.holders(sources, dots) {
			dots = l.fetchFrom(node, dots, form, decode)
			if dots.Empty() {
				break
			}
		}
	}
	// At the size limit, the remaining dots were not asked for, so they may still exist.
	if !dots.Empty() && l.fetchedBytes < maxFetchedBytes {
		l.absent = l.absent.Union(dots)
		l.Unanswered = l.Unanswered || len(l.failed) > 0
	}
}

// sources returns the other nodes whose logs may have some of the dots: the primaries, the nodes
// that created the dots, and the first fallbacks. Those fallbacks may hold hints, or may have been
// primaries before the cluster grew.
func (l *Log) sources(dots causal.Dots) []string {
	nodes := l.c.peers.Nearest(l.p.Primaries())
	for i, node := range l.p.Fallbacks() {
		if i < 2*l.p.Owners || l.p.HasMinted(node, dots) {
			nodes = append(nodes, node)
		}
	}
	return slicesx.Except(nodes, l.c.peers.Self)
}

// holders yields those of nodes that may have some of the dots, in the order of their replies. It asks them all at
// once, and only for summaries. The early versions of an old key are in no log, and to learn that from one distant
// node after the other would use up the timeout of a request. The caller has tried nodes[0] already.
//
// A merge that misses a version goes on to earlier ones, which are usually gone too. So the request also names those
// and the expected ones, and the ones that no node has need no further round trip.
func (l *Log) holders(nodes []string, dots causal.Dots) iter.Seq[string] {
	savesRoundTrips := len(nodes) >= 3 || !l.Expected.Empty()
	if !savesRoundTrips || dots.Empty() {
		return slices.Values(nodes[1:])
	}
	return func(yield func(string) bool) {
		l.failed = append(l.failed, slicesx.Filter(nodes, l.c.peers.Unreachable)...)
		asked := slicesx.Without(nodes, func(node string) bool { return slices.Contains(l.failed, node) })
		unheld := withEarlier(dots.Union(l.Expected))
		replies := l.askForSummaries(asked, unheld)
		for range asked {
			var r peer.Result[wire.Message]
			select {
			case r = <-replies:
			case <-l.ctx.Done():
				l.failed = append(l.failed, asked...)
				return
			}
			reply, err := peer.As[*wire.HistoryReply](r.Reply, r.Err)
			if err != nil {
				l.failed = append(l.failed, r.Node)
				continue
			}
			l.offers = append(l.offers, logOffer{r.Node, reply.Dots})
			unheld = notHeldBy(reply, unheld)
			isHolder := reply.More || !reply.Dots.Intersect(dots).Empty()
			if isHolder && r.Node != nodes[0] && !yield(r.Node) {
				return
			}
		}
		own, err := l.ask(l.c.peers.Self, &wire.History{Target: l.p.Target, Dots: unheld})
		if err == nil && len(l.failed) == 0 {
			l.absent = l.absent.Union(notHeldBy(own, unheld))
		}
	}
}

// withEarlier returns dots and the lookBehindDots before each of their ranges.
func withEarlier(dots causal.Dots) (all causal.Dots) {
	for _, r := range dots {
		r.From -= min(r.From-1, lookBehindDots)
		all = all.Union(causal.Dots{r})
	}
	return all
}

// notHeldBy returns those of the requested dots that the sender of a reply certainly lacks.
func notHeldBy(reply *wire.HistoryReply, dots causal.Dots) causal.Dots {
	if reply.More {
		return nil
	}
	return dots.Minus(reply.Dots)
}

// askForSummaries sends a request to the nodes, and returns a channel that gets one result for each.
func (l *Log) askForSummaries(nodes []string, dots causal.Dots) <-chan peer.Result[wire.Message] {
	m := &wire.History{Target: l.p.Target, Dots: dots}
	m.Key = bytes.Clone(m.Key) // the calls may outlive the request
	replies := make(chan peer.Result[wire.Message], len(nodes))
	l.c.peers.CallEach(nodes, m, l.timeout(nodes...), func(r peer.Result[wire.Message]) { replies <- r })
	return replies
}

// fetchFrom requests the log entries for dots from one node and passes each to decode. It returns
// the dots that the node did not supply.
func (l *Log) fetchFrom(node string, dots causal.Dots, form wire.History, decode func(causal.Dot, []byte) error) causal.Dots {
	if slices.Contains(l.failed, node) {
		return dots
	}
	for more := true; more && !dots.Empty() && l.fetchedBytes < maxFetchedBytes; {
		reply, err := l.ask(node, &wire.History{Target: l.p.Target, Dots: dots, Values: form.Values, Packed: form.Packed})
		if err == nil {
			err = l.Memory.Reserve(totalBytes(reply.Entries))
		}
		if err != nil || !reply.Dots.SubsetOf(dots) {
			l.failed = append(l.failed, node)
			break
		}
		for i, d := range reply.Dots.List(len(reply.Entries)) {
			if err := decode(d, reply.Entries[i]); err != nil {
				l.c.settings.Logger.Error("failed to decode a logged version", "node", node, "dot", d, "err", err)
			}
		}
		dots = dots.Minus(reply.Dots)
		more = reply.More
	}
	return dots
}

func totalBytes(entries [][]byte) (n int) {
	for _, entry := range entries {
		n += len(entry)
	}
	return n
}

var errUnreachable = errors.New("the node is unreachable")

func (l *Log) ask(node string, m *wire.History) (*wire.HistoryReply, error) {
	switch {
	case l.ctx.Err() != nil:
		return nil, l.ctx.Err()
	case node == l.c.peers.Self && !l.c.isDiskHung():
		// A direct read cannot be interrupted, so a node whose disk hangs asks itself by a message.
		return l.c.settings.Local.History(m)
	case !l.c.peers.Members.Reachable(node):
		return nil, errUnreachable
	}
	ctx, cancel := context.WithTimeout(l.ctx, l.timeout(node))
	defer cancel()
	return peer.As[*wire.HistoryReply](l.c.peers.Call(ctx, node, m))
}

// timeout returns how long to wait for the replies of some nodes.
func (l *Log) timeout(nodes ...string) time.Duration {
	return HistoryTimeout + l.c.peers.HedgeDelay(nodes...)
}
