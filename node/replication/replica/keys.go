package replica

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"dynamo/node/model/record"
	"dynamo/node/model/wire"
	"dynamo/node/storage/store"
)

// errNotListed means that the key lists are being rebuilt.
var errNotListed = errors.New("replica: the keys are not listed yet")

// maxKeys is the maximum number of keys in a reply to wire.Keys.
const maxKeys = 4096

// Keys lists this node's live keys of a keyspace or, with m.Siblings, its keys with siblings. It
// returns them in byte order over all partitions, starting after m.After.
func (r *Replica) Keys(ctx context.Context, m *wire.Keys) (*wire.KeysReply, error) {
	v := r.opts.View()
	switch {
	case slices.Contains(v.DroppedIDs(), m.KeyspaceID):
		return nil, ErrDropped
	case !r.opts.Store.KeysListed():
		return nil, errNotListed
	}
	list := record.ListLive
	if m.Siblings {
		list = record.ListSiblings
	}
	state := r.keyspaceCompleteness(m.KeyspaceID)
	if state.LacksKeys && !m.Siblings {
		return nil, state.Err()
	}
	out := &wire.KeysReply{Unsure: !state.Counts(), CatchingUp: state.CatchingUp(), Full: r.isFull()}
	limit := min(max(m.Limit, 1), maxKeys)
	nowMs := r.opts.Clock.ExpiryMs()
	var failed error
	err := r.opts.Store.Keys(m.KeyspaceID, list, m.Prefix, m.After, func(key []byte) bool {
		if len(out.Keys) == limit {
			out.More = true
			return false
		}
		key = bytes.Clone(key)
		e, found, err := r.listedEntry(Ref(v, wire.Target{Keyspace: m.Keyspace, KeyspaceID: m.KeyspaceID, Key: key}, ""))
		if failed = errors.Join(err, ctx.Err()); failed != nil {
			return false
		}
		if found && e.Flags.InList(list) && !e.Deadlines.AllExpired(nowMs) { // the list may be outdated
			out.Keys = append(out.Keys, wire.ListedKey{Key: key, Hash: e.Hash, Siblings: e.Flags&store.EntrySiblings != 0})
		}
		return true
	})
	if err = errors.Join(failed, err); err != nil {
		return nil, err
	}
	return out, nil
}

// listedEntry returns as much of a replica's index entry as a listing needs. A summary saves the lookup.
func (r *Replica) listedEntry(ref store.Ref) (_ store.Entry, found bool, _ error) {
	if r.opts.LastingHash != nil {
		if hash, ok := r.opts.LastingHash(ref); ok {
			return store.Entry{Hash: hash}, true, nil
		}
	}
	return r.opts.Trees.Entry(ref)
}
