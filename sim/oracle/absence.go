package oracle

import (
	"context"
	"fmt"
	"time"
)

// sentOperation is an operation on an old key, and the time of its first attempt.
type sentOperation struct {
	key   *sideKey
	entry int
	at    time.Duration
}

// retryNextEntry makes RetryLate repeat the next operation on k.
func (o *OldKeys) retryNextEntry(k *sideKey) {
	o.retries = append(o.retries, sentOperation{k, len(k.entries) + 1, o.w.opts.Elapsed()})
}

// Fork reads the busy key, calls cut to start a network partition, and sends one PUT through a host. The host
// stores that write even if it has no quorum. The replicas must have converged.
func (o *OldKeys) Fork(ctx context.Context, host string, cut func()) {
	read := o.c.readSideKey(ctx, o.all[0], true)
	cut()
	if read == nil || read.resolved() {
		return // readSideKey has reported it, unless a fault explains it.
	}
	o.c.pinned = host
	defer func() { o.c.pinned = "" }()
	withoutRetries, cancel := context.WithCancel(ctx)
	cancel()
	o.c.putEntry(withoutRetries, o.all[0], read, forever)
}

// BurstVia writes the busy key through a host, until the first of those versions are only in the version logs.
func (o *OldKeys) BurstVia(ctx context.Context, host string) {
	o.c.pinned = host
	defer func() { o.c.pinned = "" }()
	o.retryNextEntry(o.all[0])
	o.addEntries(ctx, o.all[0], burstWrites)
}

// RetryLate repeats earlier operations with their age, like a client that has slept since it lost their
// responses. It also retries an operation whose first attempt has reached no node. All nodes must be up.
func (o *OldKeys) RetryLate(ctx context.Context) {
	for _, sent := range o.retries {
		o.retry(ctx, sent)
	}
	busy := o.all[0]
	lost := sentOperation{busy, busy.add(&entry{}), o.retries[len(o.retries)-1].at}
	isTooLate := o.w.opts.Elapsed()-lost.at > o.opts.SettleAfter+time.Second
	if r := o.retry(ctx, lost); isTooLate && r.outcome == acknowledged {
		o.w.violation(ExactlyOnce, "a retry beyond the horizon was taken for a first attempt: %v", r.log)
	}
	for _, k := range o.all {
		o.c.readSideKey(ctx, k, false)
	}
}

func (o *OldKeys) retry(ctx context.Context, sent sentOperation) writeResult {
	k := sent.key
	q := o.addition(k, sent.entry)
	q.RetryAge = o.w.opts.Elapsed() - sent.at
	r := o.c.write(ctx, fmt.Sprintf("%s +%d after %v", k.name, sent.entry, q.RetryAge), basis{key: k.name}, q)
	k.log = append(k.log, r.log...)
	// The maybe_stored of this refusal is about earlier attempts, which the entry has recorded.
	storedNothing := len(r.log) == 1 && r.last.Code == retryTooLate
	if !storedNothing {
		e := k.entry(sent.entry)
		e.added = max(e.added, r.outcome)
	}
	return r
}
