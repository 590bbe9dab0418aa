package paxos

// MaxBallot is the highest valid ballot. It leaves room for any number of further rounds.
const MaxBallot = 1 << 62

// Record is what an acceptor has last accepted for a key. It is zero if there is nothing.
type Record struct {
	Ballot uint64
	// Proposal is empty once it is released, or if the round has only cancelled earlier proposals.
	// Such a record still overrules those with lower ballots on other acceptors.
	Proposal []byte
}

// Open reports whether the record has a proposal that may not be stored yet.
func (r Record) Open() bool { return len(r.Proposal) > 0 }

// Released returns the record after a majority has stored the proposal with this ballot. unanimous
// is the result of [Round.Unanimous].
func (r Record) Released(ballot uint64, unanimous bool) Record {
	switch {
	case r.Ballot != ballot:
		return r
	case unanimous:
		return Record{}
	}
	return Record{Ballot: ballot}
}

// Outranks reports whether r, the copy of another acceptor's record, replaces own.
func (r Record) Outranks(own Record) bool { return r.Ballot > own.Ballot }

// ceilingLead is how far a new ceiling is above the ballot that required it. Ballots are near the time
// in microseconds, so an acceptor syncs its ceiling about every five seconds.
const ceilingLead = 5_000_000

// Ceiling returns the ceiling that must be durable before an acceptor confirms a ballot, given the one
// that is durable now. After a restart, the ceiling is the promise of every key.
func Ceiling(durable, ballot uint64) uint64 {
	if ballot <= durable {
		return durable
	}
	return ballot + ceilingLead
}

// Promises has the highest ballot that an acceptor has promised for each key, in bounded memory. It
// is exact for recently used keys, so that the rounds of different keys do not disturb each other. All
// other keys share one promise. It is not safe for concurrent use.
type Promises struct {
	// A key's promise is its entry in recent, or else that in older, or else shared.
	recent, older map[uint64]uint64
	shared        uint64
	highest       uint64
	capacity      int
}

// NewPromises returns the promises of an acceptor that starts with this ceiling. They are exact for at
// least capacity keys.
func NewPromises(ceiling uint64, capacity int) *Promises {
	return &Promises{recent: make(map[uint64]uint64), shared: ceiling, highest: ceiling, capacity: capacity}
}

// Prepare promises a ballot for the key with this hash, or returns the promise that forbids it. No
// ballot is promised twice, so proposers that choose the same one cannot both get a majority.
func (p *Promises) Prepare(key, ballot uint64) (promised uint64, ok bool) {
	if promised = p.get(key); ballot <= promised {
		return promised, false
	}
	p.set(key, ballot)
	return ballot, true
}

// Accept is like Prepare, but for a proposal, whose ballot may equal the promise.
func (p *Promises) Accept(key, ballot uint64) (promised uint64, ok bool) {
	if promised = p.get(key); ballot < promised {
		return promised, false
	}
	p.set(key, ballot)
	return ballot, true
}

// IsShared reports whether a key has the promise that all keys have. That comes from a restart, from another acceptor or
// from the rounds of other keys, so it does not show that a round of this key is running.
func (p *Promises) IsShared(key uint64) bool { return p.get(key) == p.shared }

// Highest returns a ballot that is at least the promise of every key.
func (p *Promises) Highest() uint64 { return p.highest }

// Raise makes the promise of every key at least ballot.
func (p *Promises) Raise(ballot uint64) {
	p.shared, p.highest = max(p.shared, ballot), max(p.highest, ballot)
	for _, promises := range []map[uint64]uint64{p.recent, p.older} {
		for key, promised := range promises {
			promises[key] = max(promised, ballot)
		}
	}
}

func (p *Promises) get(key uint64) uint64 {
	if promised, ok := p.recent[key]; ok {
		return promised
	}
	if promised, ok := p.older[key]; ok {
		return promised
	}
	return p.shared
}

func (p *Promises) set(key, ballot uint64) {
	p.recent[key], p.highest = ballot, max(p.highest, ballot)
	if len(p.recent) < p.capacity {
		return
	}
	for _, promised := range p.older {
		p.shared = max(p.shared, promised)
	}
	p.recent, p.older = make(map[uint64]uint64), p.recent
}
