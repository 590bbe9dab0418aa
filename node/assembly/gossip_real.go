//go:build !wasip1

package assembly

import (
	"dynamo/node/cluster"
	"dynamo/node/cluster/gossip"
)

func realGossip(o cluster.GossipOptions) cluster.Gossip { return gossip.NewMemberlist(o) }
