package fair

import (
	"cmp"
	"sync"
	"time"
)

// maxCandidates bounds the items that a full Pool examines for one eviction. They are spread evenly over all
// items, so a user who holds a large part of the items is always among their owners.
const maxCandidates = 256

// PoolOptions configure a Pool.
type PoolOptions[T any] struct {
	// Capacity is the total size of the items, all of which a lone user can hold.
	Capacity int64
	// Size, if set, returns the size of an item, which must be positive. Otherwise each item has the size 1.
	Size func(T) int64
	// Idle, if set, returns for how long an item has been unused. The item with the largest result is evicted
	// first. Idle is called with the pool's lock held.
	Idle func(T) time.Duration
	// LeakedAfter is the idle time from which an item counts as leaked. Leaked items are evicted before all
	// others, and for any user who holds fewer. With 0, none is leaked.
	LeakedAfter time.Duration
}

// Pool limits items that are held indefinitely. If it is full, a new item evicts those of users who hold more.
// It is safe for concurrent use.
type Pool[T comparable] struct {
	opts PoolOptions[T]
	// Invariant: places[index[x]].item == x, and each account holds the sizes of its places.
	mu struct {
		sync.Mutex
		*ledger
		places []place[T]
		index  map[T]int
		// searches counts the searches for an item to evict. Each examines other candidates.
		searches int
	}
}

type place[T any] struct {
	item  T
	owner *account
	size  int64
}

// Eviction is an item that has lost its place. The caller of Add must end its use.
type Eviction[T any] struct {
	Item T
	User User
	// Held is the total size of the items that User had.
	Held int64
}

// NewPool returns an empty Pool.
func NewPool[T comparable](o PoolOptions[T]) *Pool[T] {
	p := &Pool[T]{opts: o}
	p.mu.ledger = newLedger()
	p.mu.index = map[T]int{}
	return p
}

// Add gives item a place on behalf of u, and reports whether there was one. evicted has the items that had to
// give way; a refused item evicts none. An item that already has a place keeps it, and counts toward u from now on.
func (p *Pool[T]) Add(u User, item T) (evicted []Eviction[T], ok bool) {
	size := int64(1)
	if p.opts.Size != nil {
		size = p.opts.Size(item)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removeLocked(item)
	a := p.mu.account(u)
	var taken []place[T]
	for p.mu.total.held+size > p.opts.Capacity {
		victim := p.victimLocked(a, size)
		if victim.owner == nil {
			for _, t := range taken {
				p.insertLocked(t)
			}
			return nil, false
		}
		taken = append(taken, victim)
		evicted = append(evicted, Eviction[T]{Item: victim.item, User: victim.owner.user, Held: victim.owner.held})
		p.removeLocked(victim.item)
	}
	p.insertLocked(place[T]{item: item, owner: a, size: size})
	return evicted, true
}

// Remove frees the place of item, if it has one.
func (p *Pool[T]) Remove(item T) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.removeLocked(item)
}

// Len returns the number of items.
func (p *Pool[T]) Len() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.mu.places)
}

func (p *Pool[T]) insertLocked(added place[T]) {
	p.mu.index[added.item] = len(p.mu.places)
	p.mu.places = append(p.mu.places, added)
	added.owner.add(added.size, 0)
}

func (p *Pool[T]) removeLocked(item T) {
	i, ok := p.mu.index[item]
	if !ok {
		return
	}
	p.mu.places[i].owner.add(-p.mu.places[i].size, 0)
	last := len(p.mu.places) - 1
	p.mu.places[i] = p.mu.places[last]
	p.mu.index[p.mu.places[i].item] = i
	p.mu.places[last] = place[T]{}
	p.mu.places = p.mu.places[:last]
	delete(p.mu.index, item)
}

// candidate is a place that might be taken away.
type candidate[T any] struct {
	place[T]
	idle   time.Duration
	leaked bool
}

// victimLocked returns a place that a may take for an item of this size, or the zero place.
func (p *Pool[T]) victimLocked(a *account, size int64) place[T] {
	var best candidate[T]
	step := len(p.mu.places)/maxCandidates + 1
	p.mu.searches++
	for i := p.mu.searches % step; i < len(p.mu.places); i += step {
		c := candidate[T]{place: p.mu.places[i]}
		if p.opts.Idle != nil {
			c.idle = p.opts.Idle(c.item)
			c.leaked = p.opts.LeakedAfter > 0 && c.idle >= p.opts.LeakedAfter
		}
		if c.givesWayTo(a, size) && (best.owner == nil || c.goesBefore(best)) {
			best = c
		}
	}
	return best.place
}

func (c candidate[T]) givesWayTo(a *account, size int64) bool {
	owner, newcomer := siblingAccounts(c.owner, a)
	if c.leaked {
		return owner.held > newcomer.held
	}
	// The newcomer must stay below what the owner holds now, or the two would keep evicting each other.
	return owner.held > newcomer.held+size
}

// goesBefore reports whether c should be evicted rather than other.
func (c candidate[T]) goesBefore(other candidate[T]) bool {
	if c.leaked != other.leaked {
		return c.leaked
	}
	owner, otherOwner := siblingAccounts(c.owner, other.owner)
	return cmp.Or(cmp.Compare(owner.held, otherOwner.held), cmp.Compare(c.idle, other.idle)) > 0
}
