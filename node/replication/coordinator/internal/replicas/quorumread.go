package replicas

// A read needs the join of R replicas' objects. Asking all N for their objects would be simple, but the
// replicas nearly always agree. So a read starts with the cheapest requests that could suffice, and asks for
// more when they do not:
//
//   - It asks only the R best replicas (calls.Peers.RankForRead), counting this node's own copy.
//   - It gets the object from one of them. The others send only a hash if theirs is the same.
//   - If a replica differs, fails, is recovering or is overdue, it asks all the others. If it expects a full disk, it does so at once.
//
// Invariants:
//
//   - A reply counts toward R only once the object with its hash is on this node. The result therefore
//     includes the objects of all replicas that have counted.
//   - The reply of a replica on an unfilled disk is joined, but does not count. That of a replica that is catching
//     up after a crash counts, and the read then waits for all other reachable replicas; see package backlog.
//   - After a reply from a full disk, the read also waits for all other reachable replicas; see plan.DistrustsFullDisks.
//   - "Not found" needs the reply of a primary that has all data. A fallback has only some of the writes.
//     So does a result that consists of fragments (causal/minority.go).
//
// Example: R is 2, and n1 has missed a write that n2 and n3 have. n1 reads its own copy, and asks n2 for its
// object unless the hash is the same. n2 sends the object, and the join of the two is the result. Because
// they differ, n1 also asks n3. When all have replied, after the client's answer, finish queues a read repair
// of n1.

import (
	"context"
	"errors"
	"slices"
	"time"

	"dynamo/node/cluster/peer"
	"dynamo/node/config"
	"dynamo/node/model/causal"
	"dynamo/node/model/quorum"
	"dynamo/node/model/wire"
	"dynamo/node/replication/coordinator/internal/calls"
	"dynamo/node/replication/coordinator/internal/plan"
	"dynamo/node/replication/memory"
	"dynamo/node/replication/replica"
)

// One read in fullReadInterval asks all replicas. This lets read repair find stale ones, and measures
// the latency of those that reads avoid.
const fullReadInterval = 128

// quorumRead is the protocol of a read. Each distinct object crosses the network about once: replicas
// send only a hash if the coordinator has their object, or has asked another replica for it.
type quorumRead struct {
	fanout
	target wire.Target
	// goal is nil for a plain read. lookup, if not nil, is carried by the requests of the read.
	goal   *goal
	lookup *receiptLookup
	// held does not change once a request has been sent.
	held   *heldValues
	memory *memory.Reservation
	// These are properties of the plan.
	lww, needsDurable, distrustsFullDisks bool

	// The next fields do not change once there is a result. object is the join at that time, even without a quorum.
	object        causal.Object
	answers       []plan.Answer
	hashes        map[string]causal.Hash // nil without Query.WantsHashes
	reservedBytes int
	allAnswered   bool
	// awaitsLocalSync means that the reader must wait for this node's disk; see replica.ReadsAwaitSync. Other replicas
	// wait for theirs before they answer.
	awaitsLocalSync bool
	// hasUncoveredCopy means that readLocal has read an object, and no reply so far has had all of its writes.
	hasUncoveredCopy bool

	replicas    []replicaRead
	replicasBuf [3]replicaRead
	answersBuf  [3]plan.Answer
	// joined is the join of the complete objects, and knownHash the hash of one of them.
	joined    causal.Object
	knownHash causal.Hash
	// hashesOnly makes further requests ask only for a hash. It is set while one replica has been
	// asked for the whole object and its reply is not overdue.
	hashesOnly bool
	// allowBare lets the replica that sends the object omit Object.Past. hasBare means that it has done so. Such an
	// object is not joined. It is the result as long as all replicas report the same hash.
	allowBare, hasBare bool
	// differ means that two replicas have reported different hashes.
	differ bool
	// catchingUp means that some replica counts only beside all other reachable ones.
	catchingUp bool
}

// replicaRead is the state of one replica in a read.
type replicaRead struct {
	quorum.Target
	// request is the latest request, and stats is set while that is in flight.
	request *wire.Read
	stats   *calls.NodeStats
	// replied is set once hash, recovering and full hold the replica's reply. complete is set once its
	// object has been joined into quorumRead.joined.
	replied, recovering, full, complete bool
	hash                                causal.Hash
}

// startRead reads the local copy, if there is one, and sends the first requests. g, lookup and batch may be nil.
func (c *Client) startRead(ctx context.Context, p *plan.Plan, q *Query, g *goal, lookup *receiptLookup, batch *batchSender) *quorumRead {
	turn := c.readCount.Add(1)
	minimal := q.Minimal && turn%fullReadInterval != 0
	rule := p.ReadQuorum(c.peers.Members)
	need := p.R
	if len(rule.Local) > 0 && len(rule.Local[0].Nodes) > 0 {
		need = rule.Local[0].Need
	}
	var overdue time.Duration
	rule.Primaries, overdue = c.peers.RankForRead(rule.Primaries, need, turn)

	r := &quorumRead{
		target: p.Target, goal: g, lookup: lookup, held: c.heldValuesOf(q.Held), memory: q.Memory,
		lww: p.Keyspace.Conflict == config.PolicyLWW, needsDurable: replica.ReadsAwaitSync(p.Keyspace), distrustsFullDisks: p.DistrustsFullDisks(),
	}
	// A write needs the past, and a hash covers it.
	r.allowBare = minimal && p.Keyspace.Remembers && !r.lww && g == nil && !q.WantsHashes
	r.replicas = r.replicasBuf[:0]
	r.answers = r.answersBuf[:0]
	if q.WantsHashes {
		r.hashes = make(map[string]causal.Hash)
	}
	r.init(ctx, c, r, rule, p.Generation, batch)
	r.mu.Lock()
	// A new owner that is still receiving the partition would often differ, and make a minimal read ask all.
	hasUsefulCopy := p.HasAllData(c.peers.Self) || (!minimal && p.IsPrimary(c.peers.Self))
	// A direct read cannot be interrupted. If the disk hangs, this node is asked last, and by a message.
	if hasUsefulCopy && !c.isDiskHung() {
		r.readLocal(c.localCompleteness(p))
	}
	if r.hasResult { // the local copy does not fit into memory
		r.mu.Unlock()
		return r
	}
	if minimal && !r.expectsFullDisk(rule.Primaries, need) {
		r.tracker.AskQuorum()
	} else {
		r.tracker.AskAll()
	}
	r.startAndUnlock(overdue)
	return r
}

// expectsFullDisk reports whether a read of the first replicas in ranked would probably meet a full disk. It would then
// need a second round trip for the others.
func (r *quorumRead) expectsFullDisk(ranked []string, need int) bool {
	if !r.distrustsFullDisks {
		return false
	}
	hasLocalCopy := len(r.replicas) > 0
	if hasLocalCopy && r.replicas[0].full {
		return true
	}
	first := ranked[:min(max(need-len(r.replicas), 0), len(ranked))]
	return slices.ContainsFunc(first, func(node string) bool { return r.c.peers.StatsOf(node).Full.Load() })
}

// wait returns the result of the read. p and q are those of startRead.
func (r *quorumRead) wait(p *plan.Plan, q *Query) (Findings, error) {
	err := r.fanout.wait()
	if err == nil && r.awaitsLocalSync {
		err = r.c.settings.Local.AwaitDurable(r.ctx, r.target, false)
	}
	// For a query that wants only some versions, it does not matter who has supplied them.
	hasAllItWants := q.SkipQuorum && !q.Majority && q.Versions.SeenBy(r.object.Context)
	return Findings{
		Object: r.object, Answers: r.answers, Hashes: r.hashes, Partial: !hasAllItWants && p.IsPartial(q.Standard, r.answers),
		AllAnswered: r.allAnswered, LocalQuorum: r.localQuorum, ReservedBytes: r.reservedBytes,
	}, err
}

// hasOnlyLocalCopy reports whether this node has contributed writes that no other replica has reported.
func (r *quorumRead) hasOnlyLocalCopy() bool {
	if !r.hasUncoveredCopy {
		return false
	}
	own := r.replicas[0].hash // readLocal comes first
	return !slices.ContainsFunc(r.replicas[1:], func(other replicaRead) bool { return other.replied && other.hash == own })
}

func (r *quorumRead) readLocal(state replica.Completeness) {
	self := quorum.Target{Node: r.c.peers.Self}
	r.tracker.Expect(self)
	o, hash, err := r.c.settings.Local.ReadHashed(r.target, false)
	if err != nil {
		// A read error is a failed replica, never "not found".
		r.c.settings.Logger.Error("local replica failed to read", "keyspace", r.target.Keyspace, "err", err)
		r.tracker.Exclude(self.Node, err)
		return
	}
	size := causal.SizeOf(o)
	if r.batch != nil {
		r.batch.readBytes.Add(int64(size))
	}
	if !r.reserve(size) {
		return
	}
	r.joined = o
	r.knownHash = hash
	r.hasUncoveredCopy = !o.IsZero()
	r.held = r.c.heldValuesOf(o)
	r.replicas = append(r.replicas, replicaRead{Target: self, replied: true, complete: true, hash: hash, recovering: !state.Counts(), full: state.Full})
	r.catchingUp = state.CatchingUp()
	r.countReplies()
}

// reserve charges the request for an object. If that does not fit, it ends the read with an error and
// reports false. No replica has failed then, so no other node may be asked in its place.
func (r *quorumRead) reserve(size int) bool {
	if r.hasResult {
		return true // the request may have ended, and the object is kept only for the read repair
	}
	if err := r.memory.Reserve(size); err != nil {
		r.setResult(err)
		r.expire(err)
		return false
	}
	r.reservedBytes += size
	return true
}

// replica returns the state of a node, and adds it if necessary.
func (r *quorumRead) replica(node string) *replicaRead {
	for i := range r.replicas {
		if r.replicas[i].Node == node {
			return &r.replicas[i]
		}
	}
	r.replicas = append(r.replicas, replicaRead{})
	return &r.replicas[len(r.replicas)-1]
}

func (r *quorumRead) request(to quorum.Target) wire.Message {
	m := &wire.Read{Target: r.target, Hints: to.HintFor != "", WantObject: !r.hashesOnly, Known: r.knownHash}
	if len(r.replicas) == 0 {
		// No copy has been read yet, and this is the first request. Only this replica sends the object.
		m.Bare = r.allowBare
		r.hashesOnly = true
	}
	r.held.offer(m)
	if r.lookup != nil {
		r.lookup.attachTo(m, to.Node)
	}
	stats := r.c.peers.StatsOf(to.Node)
	stats.Inflight.Add(1)
	*r.replica(to.Node) = replicaRead{Target: to, request: m, stats: stats}
	return m
}

func (r *quorumRead) onReply(node string, m wire.Message, err error) {
	from := r.replica(node)
	reply, err := peer.As[*wire.ReadReply](m, err)
	carriedLookup := len(from.request.Receipts) > 0
	if carriedLookup {
		r.lookup.onReadReply(node, reply, err)
	}
	// The node may not know such a request, or be unable to read its receipts.
	mayServeReadAlone := carriedLookup && mayConcernOneKey(err)
	bringsObject := err == nil && len(reply.Object) > 0 && !r.hasObject(reply.Hash)
	if bringsObject && !r.reserve(causal.UnpackedBytes(reply.Object)) {
		return
	}
	if err == nil {
		err = r.addReply(from, reply)
	}
	switch {
	case mayServeReadAlone:
		r.tracker.AskAgain(node)
	case err != nil:
		r.tracker.Fail(node, err)
	case r.batch == nil: // the time of a combined message says little about a single read
		from.stats.Record(calls.Now().Sub(r.openCall(node).sent))
	}
	from.stats.Inflight.Add(-1)
	from.stats = nil
	if from.request.WantObject {
		r.hashesOnly = false
	}
	r.countReplies()
}

// addReply joins the object of a reply if it is new, and records its hash. countReplies counts the reply.
func (r *quorumRead) addReply(from *replicaRead, m *wire.ReadReply) error {
	if from.request.WantObject && !r.hasObject(m.Hash) {
		if len(m.Object) == 0 {
			return errors.New("the reply lacks the requested object")
		}
		o, err := r.held.decode(m)
		if err != nil {
			return err
		}
		if o.Context.Covers(r.joined.Context) {
			r.hasUncoveredCopy = false
		}
		if from.request.Bare {
			r.hasBare = !o.IsZero()
			if !r.hasResult {
				r.object = o
			}
		} else {
			r.joined = r.joined.JoinTraced(o)
			r.knownHash = m.Hash
			from.complete = true
		}
	}
	if slices.ContainsFunc(r.replicas, func(other replicaRead) bool { return other.replied && other.hash != m.Hash }) {
		r.differ = true
		r.tracker.AskAll()
	}
	from.replied = true
	from.hash = m.Hash
	from.recovering = m.Unsure
	from.full = m.Full
	from.stats.Full.Store(m.Full)
	r.catchingUp = r.catchingUp || m.CatchingUp
	return nil
}

// hasObject reports whether joined includes the object with that hash. The zero hash means no object.
func (r *quorumRead) hasObject(hash causal.Hash) bool {
	return hash == causal.Hash{} || slices.ContainsFunc(r.replicas, func(from replicaRead) bool { return from.complete && from.hash == hash })
}

// useBare reports whether the object without its past can be the result. A join needs the whole objects.
func (r *quorumRead) useBare() bool { return !r.differ && r.hasBare }

// countReplies acknowledges the replies whose objects are here, and requests the missing objects.
func (r *quorumRead) countReplies() {
	if r.catchingUp {
		r.tracker.AskAll()
	}
	for i := range r.replicas {
		switch from := &r.replicas[i]; {
		case !from.replied:
		case !r.hasObject(from.hash) && !r.useBare():
			// The object is missing. Ask for it, unless the reply that is still awaited may bring it.
			if !r.hashesOnly {
				from.replied = false
				r.tracker.AskAgain(from.Node)
			}
		case from.recovering:
			r.tracker.Exclude(from.Node, quorum.ErrRecovering)
		default:
			r.tracker.Ack(from.Node)
		}
	}
}

// onOverdue stops relying on the replicas that were asked first.
func (r *quorumRead) onOverdue() {
	r.hashesOnly = false
	r.tracker.AskAll()
	r.countReplies()
}

func (r *quorumRead) decide() (bool, error) {
	r.updateResult()
	// A quorum of fallbacks that lack the value does not show that it does not exist.
	lacksValue := r.object.IsZero() || r.object.IsFragment()
	met := r.tracker.Met() && (!lacksValue || r.tracker.Authoritative())
	isComplete := met
	if r.goal != nil {
		isComplete = r.goal.isReached(met, r.object, r.answers)
	}
	if r.waitsForMore(isComplete) {
		return false, nil
	}
	if !met && !isComplete {
		e := r.quorumError("read")
		if r.tracker.Met() {
			e.Detail = "no primary answered, and no fallback has the key's value; " + e.Detail
		}
		return true, e
	}
	if g := r.goal; g != nil {
		missesNode := len(r.tracker.Failures()) > 0 || g.skipsNode || slices.ContainsFunc(g.p.List, r.c.peers.Unreachable)
		r.allAnswered = !g.isLate() && !missesNode
	}
	r.awaitsLocalSync = r.needsDurable && r.hasOnlyLocalCopy()
	return true, nil
}

// updateResult sets r.object and r.answers from the replies so far.
func (r *quorumRead) updateResult() {
	if !r.useBare() {
		r.object = r.joined
	}
	r.answers = r.answers[:0]
	clear(r.hashes)
	for _, from := range r.replicas {
		if from.replied && (r.hasObject(from.hash) || r.useBare()) {
			r.answers = append(r.answers, plan.Answer{Node: from.Node, Recovering: from.recovering, Full: from.full})
			if r.hashes != nil {
				r.hashes[from.Node] = from.hash
			}
		}
	}
}

// waitsForMore reports whether the read goes on. isComplete means that it has all that its query asks for.
func (r *quorumRead) waitsForMore(isComplete bool) bool {
	t := &r.tracker
	if r.catchingUp && t.Expecting() {
		return true
	}
	isFullPrimary := func(from replicaRead) bool { return from.full && from.HintFor == "" }
	if isComplete && r.distrustsFullDisks && slices.ContainsFunc(r.replicas, isFullPrimary) {
		t.AskAll() // the other primaries may have the writes that this one has refused
		return t.Expecting() && (r.goal == nil || !r.goal.isLate())
	}
	if isComplete {
		return false
	}
	if t.Done() {
		t.AskAll() // a minimal read has replicas left
	}
	return !t.Done() && (r.goal == nil || r.goal.waits(t, r.answers))
}

func (r *quorumRead) finish() {
	for _, from := range r.replicas {
		if isUnanswered := from.stats != nil; isUnanswered {
			from.stats.Inflight.Add(-1)
			if len(from.request.Receipts) > 0 {
				r.lookup.onReadReply(from.Node, nil, context.DeadlineExceeded)
			}
		}
	}
	// Under lww, even equal replicas are repaired if they still keep versions that have lost.
	hasLosers := r.lww && len(r.joined.Versions) > 1
	if r.err == nil && (r.differ || hasLosers) {
		r.repair()
	}
}

// repair sends the joined object to the primaries that differ from it (Dynamo paper, section 5).
func (r *quorumRead) repair() {
	o := r.joined
	if r.lww {
		o = o.Last()
	}
	hash := o.Hash()
	for _, from := range r.replicas {
		if from.replied && from.hash != hash && from.HintFor == "" {
			r.c.settings.Stale(from.Node, r.target, o, r.generation)
		}
	}
}

// localCompleteness tells whether this node's replica counts toward the quorum of a read.
//
// A new disk does not count until it has been filled from all other owners. The exception is a sloppy
// read with R + W <= N, which may miss writes anyway, once the disk has all reachable data.
func (c *Client) localCompleteness(p *plan.Plan) replica.Completeness {
	local := c.settings.Local.KeyCompleteness(p.Target)
	mayMissWrites := p.Sloppy && !p.LocalR && p.R+p.Keyspace.W <= p.Keyspace.N
	if mayMissWrites && !slices.ContainsFunc(local.MissingSources, c.peers.Members.Reachable) {
		local.MissingSources = nil
	}
	return local
}
