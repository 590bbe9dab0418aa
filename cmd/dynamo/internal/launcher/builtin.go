package launcher

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"dynamo/node/config"
)

// WriteBuiltin writes the built-in cluster file into dir and returns its path. The nodes of that cluster
// are then started like any others.
func WriteBuiltin(dir string) (string, error) {
	c := config.Builtin(dir)
	var b strings.Builder
	fmt.Fprintf(&b, "# The built-in cluster of `dynamo up`, overwritten at each start. Copy it to make your own.\ncluster: %s\npartitions: %d\n", c.Name, c.Partitions)
	fmt.Fprintf(&b, "replication: {n: %d, r: %d, w: %d}\nnodes:\n", c.Replication.N, c.Replication.R, c.Replication.W)
	for _, n := range c.Nodes {
		fmt.Fprintf(&b, "  - {id: %s, zone: %s, weight: %d, http: '%s', peer: '%s', gossip: '%s', data: %s}\n",
			n.ID, n.Zone, n.Weight, n.HTTP, n.Peer, n.Gossip, filepath.Base(n.Data))
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	file := filepath.Join(dir, "cluster.yaml")
	return file, os.WriteFile(file, []byte(b.String()), 0o644)
}
