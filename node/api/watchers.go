package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"dynamo/internal/fair"
	"dynamo/node/config"
	"dynamo/node/problem"
)

// watcher is a watch or a long poll that counts against max_watchers.
type watcher struct {
	pool *fair.Pool[*watcher]
	// context carries the user. It ends when the server drains, or when the watcher must give way to another user.
	context context.Context
	cancel  context.CancelCauseFunc
}

var errWatcherEvicted = &problem.Error{
	Code:      problem.Overloaded,
	Detail:    "max_watchers is reached, and this client has more than its share; retry later or use another node",
	Retryable: true,
}

func maxWatchers(l config.Limits) int { return cmp.Or(l.MaxWatchers, max(l.MaxConnections/2, 1)) }

// admitWatcher returns a watcher, which the caller must release. The request gives up its slot, because it will
// mostly wait.
func (c *request) admitWatcher() (*watcher, error) {
	s := c.server
	if s.opts.Feed == nil {
		return nil, &problem.Error{Code: problem.Conflict, Detail: "this server was started without support for watches"}
	}
	if err := c.checkExpiry(); err != nil {
		return nil, err
	}
	w := &watcher{pool: s.watchers}
	w.context, w.cancel = context.WithCancelCause(&fair.Context{Context: s.watchScope.Load().context, User: c.user})
	evicted, ok := s.watchers.Add(c.user, w)
	if !ok {
		w.release()
		detail := fmt.Sprintf("limit of %d watches and long polls reached (max_watchers); retry later or use another node", maxWatchers(s.opts.Limits))
		return nil, &problem.Error{Code: problem.Overloaded, Detail: detail, Retryable: true}
	}
	if evicted != nil {
		evicted.Item.cancel(errWatcherEvicted)
		s.logLimit("max_watchers reached: ended a watch of the user with the most", evicted.User, "watchers", evicted.Held)
	}
	c.slot.Release()
	return w, nil
}

func (w *watcher) release() {
	w.pool.Remove(w)
	w.cancel(nil)
}

// endedBy returns the error for a watcher that was evicted or whose node has withdrawn, or nil.
func (w *watcher) endedBy() error {
	if e, ok := errors.AsType[*problem.Error](context.Cause(w.context)); ok {
		return e
	}
	return nil
}
