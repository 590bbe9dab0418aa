package backupserver

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"dynamo/internal/slicesx"
	"dynamo/node/cluster"
	"dynamo/node/cluster/peer"
	"dynamo/node/model/merkle"
	"dynamo/node/model/quorum"
	"dynamo/node/model/ring"
	"dynamo/node/model/wire"
	"dynamo/node/problem"
)

const (
	callTimeout = 8 * time.Second
	// stragglerDelay is how long a read waits for further replicas once it has its quorum.
	stragglerDelay = 500 * time.Millisecond
)

// quorums returns the primaries of a partition in each active ring.
func quorums(v *cluster.View, ks cluster.Keyspace, p ring.Partition) []cluster.Quorum {
	if q := v.Quorums(p, ks); q != nil {
		return q
	}
	return []cluster.Quorum{{Owners: v.Owners(p, ks), Copies: cluster.Copies{N: ks.N, R: ks.R, W: ks.W}}}
}

// outcomes has the result of each node that was asked; nil means success.
type outcomes map[string]error

// check returns an error unless enough owners of each quorum have succeeded.
func (o outcomes) check(all []cluster.Quorum, needed func(cluster.Quorum) int) error {
	sets := make([]quorum.Set, len(all))
	for i, q := range all {
		sets[i] = quorum.Set{Nodes: q.Owners, Need: needed(q)}
	}
	short, ok := quorum.Covered(sets, o.succeeded)
	if ok {
		return nil
	}
	var failures []string
	for _, node := range short.Nodes {
		if !o.succeeded(node) {
			failures = append(failures, fmt.Sprintf("%s: %v", node, cmp.Or(o[node], errNoAnswer)))
		}
	}
	return fail(problem.QuorumUnmet, "too few replicas: %d of %d primaries answered, %d required; %s",
		short.Count(o.succeeded), len(short.Nodes), short.Need, strings.Join(failures, "; "))
}

var errNoAnswer = errors.New("no answer")

func (o outcomes) succeeded(node string) bool {
	err, answered := o[node]
	return answered && err == nil
}

// readQuorum is the number of primaries that overlaps every write quorum.
func readQuorum(q cluster.Quorum) int { return max(len(q.Owners)-q.W+1, 1) }

// Read returns a page that covers every write which W primaries acknowledged before the call.
func (s *Service) Read(ctx context.Context, keyspace string, m *wire.BackupRead) (*wire.BackupPage, error) {
	v, ks, err := s.keyspace(keyspace, m.KeyspaceID)
	if err != nil {
		return nil, err
	}
	if uint64(m.Partition) >= uint64(v.Ring.Q()) || !slices.IsSortedFunc(m.Keys, bytes.Compare) {
		return nil, fail(problem.BadRequest, "the partition does not exist, or the keys are not sorted")
	}
	m.Rings = v.Rings()
	r := read{service: s, request: m, owners: v.Owners(m.Partition, ks), quorums: quorums(v, ks, m.Partition), outcomes: outcomes{}}
	for i, q := range r.quorums {
		r.quorums[i].W = v.MinWriteCopies(ks, q) // less than W for local writes
	}
	r.holders = slicesx.Filter(memberIDs(v), func(id string) bool { return slices.Contains(m.HintHolders, id) })
	var page *wire.BackupPage
	switch m.Mode {
	case wire.BackupReceipts:
		return r.readReceipts(ctx)
	case wire.BackupDigests, wire.BackupHashes:
		return r.readPrimaries(ctx)
	case wire.BackupHinted:
		page, err = r.readHinted(ctx)
	case wire.BackupScan, wire.BackupGet:
		page, err = r.readPrimaries(ctx)
	}
	if err != nil {
		return nil, err
	}
	return page, s.detachFromLog(ctx, v, ks, page)
}

// read is one call of Read.
type read struct {
	service *Service
	request *wire.BackupRead
	// holders are the members among request.HintHolders.
	owners, holders []string
	quorums         []cluster.Quorum
	outcomes        outcomes
}

// readPrimaries first asks all primaries for their digests. Replicas with equal digests have equal data, so
// it reads the page from only one of each such group, and joins the results.
func (r *read) readPrimaries(ctx context.Context) (*wire.BackupPage, error) {
	var pages []*wire.BackupPage
	for _, g := range r.groupByDigests(ctx, r.owners) {
		if page := r.readGroup(ctx, g); page != nil {
			pages = append(pages, page)
		}
	}
	unmet := r.outcomes.check(r.quorums, readQuorum)
	if unmet != nil && !r.request.AllowPartial {
		return nil, unmet
	}
	page, err := joinPages(r.request.Mode, pages)
	if err != nil {
		return nil, err
	}
	page.Partial = unmet != nil
	return page, nil
}

// replicaGroup is a set of nodes with equal digests.
type replicaGroup struct {
	nodes   []string
	digests []merkle.Digest
}

// call sends a request to a member unless it is known to be unreachable.
func (s *Service) call(ctx context.Context, node string, m wire.Message) (wire.Message, error) {
	return peer.Client{Transport: s.Transport, Timeout: callTimeout, Reachable: s.State.Reachable}.Call(ctx, node, m)
}

func (r *read) groupByDigests(ctx context.Context, owners []string) (groups []replicaGroup) {
	digests := r.fetchDigests(ctx, owners)
	for _, node := range slices.Sorted(maps.Keys(digests)) {
		i := slices.IndexFunc(groups, func(g replicaGroup) bool { return slices.Equal(g.digests, digests[node]) })
		switch {
		case i < 0:
			groups = append(groups, replicaGroup{[]string{node}, digests[node]})
		case node == r.service.Self:
			groups[i].nodes = slices.Insert(groups[i].nodes, 0, node)
		default:
			groups[i].nodes = append(groups[i].nodes, node)
		}
	}
	return groups
}

func (r *read) fetchDigests(ctx context.Context, owners []string) map[string][]merkle.Digest {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	m := &wire.BackupRead{Tree: r.request.Tree, Mode: wire.BackupDigests, Rings: r.request.Rings}
	results := make(chan peer.Result[*wire.BackupPage], len(owners))
	for _, node := range owners {
		wg.Go(func() {
			page, err := peer.As[*wire.BackupPage](r.service.call(ctx, node, m))
			results <- peer.Result[*wire.BackupPage]{Node: node, Reply: page, Err: err}
		})
	}
	digests := make(map[string][]merkle.Digest)
	var giveUp <-chan time.Time
	for range owners {
		select {
		case result := <-results:
			r.outcomes[result.Node] = result.Err
			if result.Err == nil {
				digests[result.Node] = result.Reply.Digests
			}
		case <-giveUp:
			return digests
		}
		if giveUp == nil && r.outcomes.check(r.quorums, readQuorum) == nil {
			giveUp = time.After(stragglerDelay)
		}
	}
	return digests
}

// readGroup reads the page from any node of a group. If all fail, none counts toward the quorum.
func (r *read) readGroup(ctx context.Context, g replicaGroup) *wire.BackupPage {
	if r.request.Mode == wire.BackupDigests {
		return &wire.BackupPage{Digests: g.digests}
	}
	failures := outcomes{}
	for _, node := range g.nodes {
		page, err := peer.As[*wire.BackupPage](r.service.call(ctx, node, r.request))
		if err == nil {
			return page
		}
		failures[node] = err
	}
	maps.Copy(r.outcomes, failures)
	return nil
}
