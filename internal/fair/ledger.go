package fair

import (
	"maps"
	"slices"
	"time"
)

const (
	// minSweep is the number of users from which a ledger deletes its idle accounts. Until then it keeps them,
	// so that a user's next request allocates nothing, and its recent usage is remembered.
	minSweep = 1024
	// usageHalfLife is the time after which past usage counts half.
	usageHalfLife = 5 * time.Second
)

// account is a node in a tree of three levels: the total, the groups, and their users. The amounts of an
// account include those of its children.
type account struct {
	parent *account
	// user has no Name in the account of a group.
	user User

	held int64
	// waiting is the number of waiters.
	waiting int
	// activeChildren is the number of children that hold or wait for something.
	activeChildren int
	// waitingChildren are the children that have waiters. Of those with equal claims, the first is served next.
	waitingChildren []*account
	// waiters are in order of arrival. Only the account of a user has them.
	waiters []*waiter
	// rate is valid while there are waiters.
	rate serviceRate

	// usage is the time for which leases were held, as of the half-life with the number usagePeriod.
	usage       time.Duration
	usagePeriod int64
}

func (a *account) isActive() bool { return a.held > 0 || a.waiting > 0 }

// add changes the amounts of a and its ancestors.
func (a *account) add(held int64, waiting int) {
	for ; a != nil; a = a.parent {
		wasActive, wasWaiting := a.isActive(), a.waiting > 0
		a.held += held
		a.waiting += waiting
		parent := a.parent
		if parent == nil {
			return
		}
		switch {
		case a.isActive() && !wasActive:
			parent.activeChildren++
		case !a.isActive() && wasActive:
			parent.activeChildren--
		}
		switch {
		case a.waiting > 0 && !wasWaiting:
			parent.waitingChildren = append(parent.waitingChildren, a)
		case a.waiting == 0 && wasWaiting:
			parent.waitingChildren = remove(parent.waitingChildren, a)
		}
	}
}

// share returns an equal part of total for a and each of its active siblings, rounded up.
func (a *account) share(total int64) int64 {
	parts := int64(a.parent.activeChildren)
	if !a.isActive() {
		parts++
	}
	return (total + parts - 1) / parts
}

// recentUsage returns the usage as of now.
func (a *account) recentUsage(now time.Duration) time.Duration {
	halvings := max(int64(now/usageHalfLife)-a.usagePeriod, 0) // the clock may have been set back
	return a.usage >> halvings
}

// charge adds d to the usage of a user and its group.
func (a *account) charge(d, now time.Duration) {
	for ; a.parent != nil; a = a.parent {
		a.usage = a.recentUsage(now) + d
		a.usagePeriod = int64(now / usageHalfLife)
	}
}

// siblingAccounts returns the accounts by which two users are compared: their own within a group, and otherwise
// those of their groups.
func siblingAccounts(a, b *account) (*account, *account) {
	if a.parent == b.parent {
		return a, b
	}
	return a.parent, b.parent
}

// ledger holds the accounts of one resource. It is not safe for concurrent use.
type ledger struct {
	total         account
	groups, users map[User]*account
	// sweepAt is the number of users at which the idle accounts are deleted. It is at most minSweep, or twice
	// the number of users that were active at the last sweep.
	sweepAt int
}

func newLedger() *ledger {
	return &ledger{groups: map[User]*account{}, users: map[User]*account{}, sweepAt: minSweep}
}

// account returns the account of u, and creates it if necessary.
func (l *ledger) account(u User) *account {
	if a := l.users[u]; a != nil {
		return a
	}
	if len(l.users) >= l.sweepAt {
		l.sweep()
	}
	groupID := User{Kind: u.Kind, Group: u.Group}
	group := l.groups[groupID]
	if group == nil {
		group = &account{parent: &l.total, user: groupID}
		l.groups[groupID] = group
	}
	a := &account{parent: group, user: u}
	l.users[u] = a
	return a
}

func (l *ledger) sweep() {
	isIdle := func(_ User, a *account) bool { return !a.isActive() }
	maps.DeleteFunc(l.users, isIdle)
	maps.DeleteFunc(l.groups, isIdle)
	l.sweepAt = max(minSweep, 2*len(l.users))
}

// remove deletes x, which must be in s, and keeps the order of the other elements.
func remove[T comparable](s []T, x T) []T {
	i := slices.Index(s, x)
	return slices.Delete(s, i, i+1)
}
