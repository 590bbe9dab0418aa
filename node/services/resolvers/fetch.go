package resolvers

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/wire"
)

// errModuleNotFound means that all members responded and none has the module.
var errModuleNotFound = errors.New("no member has it")

const (
	// fetchTimeout limits a fetch from one member. Callers that fetch an already bound resolver have no deadline of
	// their own.
	fetchTimeout = 10 * time.Second
	// fetchHedgeDelay is how long a fetch first waits for a member before it also asks the next.
	fetchHedgeDelay = 250 * time.Millisecond
)

// Fetch returns a module from the local disk. If it is missing, Fetch downloads it from another
// member, verifies its hash and stores it.
func (r *Resolvers) Fetch(ctx context.Context, sha [32]byte) ([]byte, error) {
	module, found, localErr := r.settings.Modules.Module(sha)
	if found {
		return module, nil
	}
	if localErr != nil { // a copy that cannot be read is replaced by another member's
		localErr = fmt.Errorf("this node's copy: %w", localErr)
	}
	module, found, err := r.downloadFromAny(ctx, sha)
	if found {
		return module, r.settings.Modules.PutModule(sha, module)
	}
	if err := errors.Join(localErr, err); err != nil {
		return nil, fmt.Errorf("no reachable node has module %s: %w", hex.EncodeToString(sha[:8]), err)
	}
	return nil, fmt.Errorf("module %s: %w", hex.EncodeToString(sha[:8]), errModuleNotFound)
}

// sources returns the other members in the order in which a fetch asks them. The one that has sent the last module is
// first, because a version has up to three parts, and it probably has them all.
func (r *Resolvers) sources() []string {
	members := slicesx.Except(cluster.IDs(r.settings.Catalog.View().Members), r.settings.Self)
	last := r.lastSource.Load()
	if last == nil || !slices.Contains(members, *last) {
		return members
	}
	return append([]string{*last}, slicesx.Except(members, *last)...)
}

// downloadFromAny asks more and more of the other members, until one sends the module. Requests wait for the fetch of
// an active resolver, so a silent member must not delay the next one for long. If no member sends the module, err has
// the errors of all that failed.
func (r *Resolvers) downloadFromAny(ctx context.Context, sha [32]byte) (module []byte, found bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	var downloads sync.WaitGroup
	defer downloads.Wait()
	defer cancel()

	type result struct {
		member string
		module []byte
		found  bool
		err    error
	}
	unasked := r.sources()
	results := make(chan result, len(unasked))
	delay, toAsk := fetchHedgeDelay, 1
	var errs []error
	for unanswered := len(unasked); unanswered > 0; {
		var hedge <-chan time.Time
		for ; toAsk > 0 && len(unasked) > 0; toAsk-- {
			member := unasked[0]
			unasked = unasked[1:]
			downloads.Go(func() {
				module, found, err := r.download(ctx, member, sha)
				results <- result{member, module, found, err}
			})
			hedge = time.After(delay)
		}
		select {
		case <-hedge:
			delay *= 2 // on a slow link, many downloads at once would all time out
			toAsk = 1
		case got := <-results:
			if got.found {
				r.lastSource.Store(new(got.member))
				return got.module, true, nil
			}
			if got.err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", got.member, got.err))
			}
			unanswered--
			toAsk = 2 // a module that few members have must not cost a round trip for each of the others
		}
	}
	return nil, false, errors.Join(errs...)
}

// download gets a module from a member. A module with the wrong hash counts as not found.
func (r *Resolvers) download(ctx context.Context, member string, sha [32]byte) (module []byte, found bool, err error) {
	client := peer.Client{Transport: peer.TransportFunc(r.callWhileReachable), Timeout: fetchTimeout}
	reply, err := client.Call(ctx, member, &wire.ModuleGet{SHA256: sha})
	if err != nil {
		return nil, false, err
	}
	got, ok := reply.(*wire.ModuleReply)
	if !ok || !got.Found || sha256.Sum256(got.Module) != sha {
		return nil, false, nil
	}
	return got.Module, true, nil
}
