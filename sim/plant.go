package sim

import (
	"maps"
	"path"
	"slices"
	"strings"

	"dynamo/node/config"
	"dynamo/node/storage/disk"
)

// PlantFiles writes each file, given by its absolute path, to the disk of the node whose data directory it is in.
func (h *Harness) PlantFiles(cluster *config.Cluster, files map[string][]byte) {
	for _, n := range cluster.Nodes {
		for _, name := range slices.Sorted(maps.Keys(files)) {
			if strings.HasPrefix(name, n.Data+"/") {
				h.Must(disk.MakeDir(h.LiveDisk(n.ID), path.Dir(name)))
				h.Must(disk.ReplaceFile(h.LiveDisk(n.ID), path.Dir(name), path.Base(name), files[name]))
			}
		}
	}
}
