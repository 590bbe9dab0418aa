package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/cli"
	"dynamo/node/schema"
)

// outageWarnings names the members that are down or silent, and says which requests fail without them.
func outageWarnings(ctx context.Context, r *cli.Remote, info schema.ClusterInfo, reports schema.ClusterHealth) (warnings []string) {
	var down []string
	for _, m := range info.Members {
		report := schema.NodeHealth{ID: m.ID}
		if i := slices.IndexFunc(reports.Nodes, func(n schema.NodeHealth) bool { return n.ID == m.ID }); i >= 0 {
			report = reports.Nodes[i]
		}
		switch {
		case m.Status == "removed":
		case !m.Reachable:
			down = append(down, m.ID)
			warnings = append(warnings, unreachableWarning(info, report))
		case report.Error != "": // the failure detector needs some seconds
			warnings = append(warnings, fmt.Sprintf("node %s has not reported its health: %s", m.ID, report.Error))
		}
	}
	if len(down) == 0 {
		return warnings
	}
	effects, err := effectsOfOutage(ctx, r, down)
	if err != nil {
		effects = append(effects, "failed to check whether requests fail: "+err.Error())
	}
	return append(warnings, effects...)
}

// unreachableWarning says why the node that has answered does not reach a member.
func unreachableWarning(info schema.ClusterInfo, member schema.NodeHealth) string {
	isFounded := info.ID != ""
	switch {
	case member.Obstacle == schema.ObstacleRefused:
		return fmt.Sprintf("node %s is running, but has no connection with %s: %s", member.ID, info.Node, member.Error)
	case member.Obstacle == schema.ObstacleStarting && !isFounded:
		return fmt.Sprintf("node %s is running, and waits with %s for the founding of the cluster", member.ID, info.Node)
	case member.Obstacle == schema.ObstacleStarting:
		return fmt.Sprintf("node %s is running, but it or %s is still starting: /readyz of that node says what it waits for", member.ID, info.Node)
	case !isFounded:
		return fmt.Sprintf("node %s is down, or %s cannot reach it: start it", member.ID, info.Node)
	}
	return fmt.Sprintf("node %s is down, or %s cannot reach it: start, replace or remove it", member.ID, info.Node)
}

// effectsOfOutage returns the warnings about the requests that fail while some members are down.
func effectsOfOutage(ctx context.Context, r *cli.Remote, down []string) (warnings []string, err error) {
	cl, err := r.Client()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	// Any node can stand in for a primary, so a quorum depends only on the number of nodes.
	_, err = cl.Do(ctx, client.Request{Method: http.MethodGet, Path: "/readyz", Query: url.Values{"quorum": {"true"}}})
	if e, ok := errors.AsType[*client.Error](err); ok && e.Status == http.StatusServiceUnavailable {
		warnings = append(warnings, "requests fail: "+e.Detail)
	} else if err != nil {
		return nil, err
	}
	var ring schema.RingInfo
	if err := cl.JSON(ctx, client.Request{Method: http.MethodGet, Path: client.Path("cluster", "ring")}, &ring); err != nil {
		return warnings, err
	}
	return append(warnings, partitionWarnings(ring, down)...), nil
}

// partitionWarnings counts the partitions that have too few primaries, for the largest N of the keyspaces.
func partitionWarnings(ring schema.RingInfo, down []string) (warnings []string) {
	var withoutMajority, withoutAny int
	for _, primaries := range ring.Primaries {
		up := slices.DeleteFunc(slices.Clone(primaries), func(id string) bool { return slices.Contains(down, id) })
		if 2*len(up) <= len(primaries) {
			withoutMajority++
		}
		if len(up) == 0 {
			withoutAny++
		}
	}
	if withoutAny > 0 {
		warnings = append(warnings, fmt.Sprintf("%d of %d partitions have no reachable primary: their stored values cannot be read", withoutAny, ring.Partitions))
	}
	if withoutMajority > 0 {
		warnings = append(warnings, fmt.Sprintf("%d of %d partitions lack a majority of their primaries: conditional writes of their keys fail, and reads can miss stored values",
			withoutMajority, ring.Partitions))
	}
	return warnings
}
