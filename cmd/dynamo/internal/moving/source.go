package moving

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"dynamo/client"
	"dynamo/node/replication/membership"
	"dynamo/node/schema"
)

// searchTimeout limits the wait for each node that may replace a removed one as the source.
const searchTimeout = 3 * time.Second

// Source is the node that is asked for the progress of a change. A node that the change removes may never learn of
// its end, so another one then takes its place.
type Source struct {
	Client *client.Client
	// Endpoints are those of Client.
	Endpoints []string
	// Dial returns a client of one endpoint. If it is nil, only Client is used.
	Dial func(endpoint string) (*client.Client, error)
}

// view is what one node knows of a change.
type view struct {
	info      schema.ClusterInfo
	transfers schema.Transfers
}

func readInfo(ctx context.Context, cl *client.Client) (info schema.ClusterInfo, err error) {
	err = cl.JSON(ctx, client.Request{Method: "GET", Path: client.Path("cluster")}, &info)
	return info, err
}

func readView(ctx context.Context, cl *client.Client) (v view, err error) {
	if v.info, err = readInfo(ctx, cl); err != nil {
		return v, err
	}
	err = cl.JSON(ctx, client.Request{Method: "GET", Path: client.Path("cluster", "transfers")}, &v.transfers)
	return v, err
}

// checkCurrent returns an error if the node is one that the change removes, and already takes no part in the cluster.
func (v view) checkCurrent(want map[string]string) error {
	isOutdated := slices.ContainsFunc(v.transfers.Waiting, func(w schema.WaitReason) bool {
		return strings.HasPrefix(w.Now, membership.OutdatedStatePrefix)
	})
	if !isOutdated || want[v.info.Node] != "removed" {
		return nil
	}
	return fmt.Errorf(`%s takes no part in the cluster any more, and cannot tell when the change ends; `+
		`run "dynamo cluster transfers" with the --endpoint of a member that stays`, v.info.Node)
}

// findStaying returns a client of a member that stays in the cluster that info describes, or nil. It tries the given
// endpoints first, because the members' own addresses may be private, and a balancer may choose another node now.
func (s Source) findStaying(ctx context.Context, info schema.ClusterInfo, want map[string]string) *client.Client {
	if s.Dial == nil {
		return nil
	}
	scheme := "http://"
	if slices.ContainsFunc(s.Endpoints, func(e string) bool { return strings.HasPrefix(strings.ToLower(e), "https:") }) {
		scheme = "https://"
	}
	endpoints := slices.Clone(s.Endpoints)
	stays := make(map[string]bool)
	for _, m := range info.Members {
		if finalStatus(m.Status) == "up" && want[m.ID] != "removed" {
			stays[m.ID] = true
			endpoints = append(endpoints, scheme+m.HTTP)
		}
	}
	for _, endpoint := range endpoints {
		cl, err := s.Dial(endpoint)
		if err != nil {
			continue
		}
		limited, cancel := context.WithTimeout(ctx, searchTimeout)
		other, err := readInfo(limited, cl)
		cancel()
		if err == nil && other.ID == info.ID && stays[other.Node] {
			return cl
		}
		cl.Close()
	}
	return nil
}
