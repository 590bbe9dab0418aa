package rounds

// No client waits for the last step of a round, so the releases of many rounds share one message to each node. A
// late or lost Release is harmless: this node's next Prepare of the key repeats it, and any other proposer
// completes the proposal again.

import (
	"sync"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
)

const (
	// releaseDelay is how long a release waits for others, unless maxReleases are waiting.
	releaseDelay = 10 * time.Millisecond
	maxReleases  = 64
)

// pendingRelease is a release that has not been sent. done is called when its nodes have answered or failed.
type pendingRelease struct {
	message *wire.Release
	key     keyID
	nodes   []string
	done    func()
}

// release tells the primaries in the background that they may drop the proposal. The caller must not use
// accepts any more.
func (r *Round) release(accepts *voteCall) {
	pr, p, state := r.pr, r.p, r.state
	id := keyIDOf(&p)
	pr.releasing.Store(id, state.Ballot)
	generation := pr.settings.Flights.Extend(p.Generation)
	r.users.Add(1)
	done := func() {
		pr.releasing.CompareAndDelete(id, state.Ballot)
		pr.settings.Flights.End(generation)
		r.End()
	}
	started := pr.peers.Work.Spawn(func() {
		// If all primaries have accepted, they may also forget the ballot, and the round leaves nothing
		// behind. That is worth waiting for.
		accepts.awaitRest(pr.peers.HedgeDelay(accepts.outstanding...))
		m := &wire.Release{All: state.Unanimous(), Target: p.Target, Ballot: state.Ballot}
		pr.queueRelease(pendingRelease{m, id, pr.votersToAsk(&p), done}, r.releasesAtOnce)
	})
	if !started {
		done()
	}
}

// queueRelease adds a release to those that wait. The call that has added the first one sends them all.
func (pr *Proposer) queueRelease(release pendingRelease, atOnce bool) {
	pr.releases.Lock()
	pr.releases.waiting = append(pr.releases.waiting, release)
	count := len(pr.releases.waiting)
	pr.releases.Unlock()
	switch {
	case atOnce, count >= maxReleases:
		pr.sendReleases()
	case count == 1:
		time.Sleep(releaseDelay)
		pr.sendReleases()
	}
}

// sendReleases sends the waiting releases, and waits for the replies.
func (pr *Proposer) sendReleases() {
	pr.releases.Lock()
	releases := pr.releases.waiting
	pr.releases.waiting = nil
	pr.releases.Unlock()

	// A ballot that all primaries have accepted has replaced the key's earlier records.
	unanimous := make(map[keyID]uint64)
	for _, r := range releases {
		if r.message.All {
			unanimous[r.key] = max(unanimous[r.key], r.message.Ballot)
		}
	}
	byNode := make(map[string][]*wire.Release)
	for _, r := range releases {
		if r.message.Ballot >= unanimous[r.key] {
			for _, node := range r.nodes {
				byNode[node] = append(byNode[node], r.message)
			}
		}
	}
	var replies sync.WaitGroup
	for node, messages := range byNode {
		pr.releaseOn(node, messages, &replies)
	}
	replies.Wait()
	for _, r := range releases {
		r.done()
	}
}

// releaseOn sends releases to one node, and counts the calls in replies.
func (pr *Proposer) releaseOn(node string, messages []*wire.Release, replies *sync.WaitGroup) {
	peers, nodes, timeout := pr.peers, []string{node}, pr.peers.Timeout
	var m wire.Message = &wire.ReleaseMany{Releases: messages}
	if len(messages) == 1 {
		m = messages[0]
	}
	replies.Add(1)
	peers.CallEach(nodes, m, timeout, func(peer.Result[wire.Message]) { replies.Done() })
}
