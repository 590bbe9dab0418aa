package clustercmd

import (
	"strings"
	"testing"

	"dynamo/node/schema"
)

// An operator who replaces or removes a running node risks its data for nothing.
func TestUnreachableWarning(t *testing.T) {
	const secrets = "the secrets of the two nodes differ"
	for _, c := range []struct{ clusterID, obstacle, wantEnd string }{
		{"c", "", "is down, or n1 cannot reach it: start, replace or remove it"},
		{"", "", "is down, or n1 cannot reach it: start it"},
		{"c", schema.ObstacleRefused, "is running, but has no connection with n1: " + secrets},
		{"", schema.ObstacleRefused, "is running, but has no connection with n1: " + secrets},
		{"c", schema.ObstacleStarting, "is still starting: /readyz of that node says what it waits for"},
		{"", schema.ObstacleStarting, "is running, and waits with n1 for the founding of the cluster"},
	} {
		got := unreachableWarning(schema.ClusterInfo{Node: "n1", ID: c.clusterID}, schema.NodeHealth{ID: "n2", Obstacle: c.obstacle, Error: secrets})
		if !strings.HasPrefix(got, "node n2 ") || !strings.HasSuffix(got, c.wantEnd) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
