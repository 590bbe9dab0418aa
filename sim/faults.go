package sim

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"dynamo/node/cluster/peer"
)

// Pause delays the nodes' incoming and outgoing messages and their WAL writes until Resume. Their
// goroutines keep running.
func (c *Cluster) Pause(ids ...string) {
	for _, id := range ids {
		c.Network.Hold(id)
		c.gossip.pause(id, true)
		if !c.opts.PauseNetworkOnly {
			c.disks[id].hold()
		}
	}
}

// Resume ends a pause and delivers the delayed messages.
func (c *Cluster) Resume(ids ...string) {
	for _, id := range ids {
		c.disks[id].release()
		c.gossip.pause(id, false)
		c.Network.Release(id)
	}
}

// Slow applies f to all messages to and from the nodes until ClearSlow is called.
func (c *Cluster) Slow(f peer.Faults, ids ...string) {
	for _, id := range ids {
		for _, n := range c.opts.Config.Nodes {
			if n.ID != id {
				c.Network.SetLink(id, n.ID, f)
				c.Network.SetLink(n.ID, id, f)
			}
		}
	}
}

// ClearSlow undoes Slow.
func (c *Cluster) ClearSlow() { c.Network.ClearLinks() }

// FailDisk makes the disk of a node fail until it is made Healthy.
func (c *Cluster) FailDisk(id string, f DiskFault) { c.disks[id].setFault(f) }

// SlowDisk makes each sync of the WAL on a node's current disk take the given time, until the node stops.
func (c *Cluster) SlowDisk(id string, sync time.Duration) { c.disks[id].setSyncDelay(sync) }

// HangDisk blocks operations on a node's current disk, until it is called with NoHang or the node stops.
func (c *Cluster) HangDisk(id string, h Hang) { c.disks[id].setHang(h) }

// DiskFailures returns the number of errors injected into a node's current disk.
func (c *Cluster) DiskFailures(id string) int { return c.disks[id].faults() }

// SetFree gives a node's disk a capacity of 1 GiB and sets its free space. A node monitors free
// space only if SetFree was called before it booted.
func (c *Cluster) SetFree(id string, bytes int64) { c.disks[id].setFree(bytes) }

// FlipBits flips one bit in each of a stopped node's database files with the given suffix. It returns
// the number of files.
func (c *Cluster) FlipBits(id, suffix string) (int, error) {
	return c.disks[id].flip("/"+id+"/db", suffix, c.newRand())
}

// newRand derives an independent random source.
func (c *Cluster) newRand() *rand.Rand {
	var seed [32]byte
	_, _ = c.rng.Read(seed[:]) // never fails
	return rand.New(rand.NewChaCha8(seed))
}

// Disk is the content of a node's disk.
type Disk = vfs.MemFS

// Snapshot returns a running node's disk as it would be after a power loss.
func (c *Cluster) Snapshot(id string) *vfs.MemFS {
	return c.disks[id].CrashClone(vfs.CrashCloneCfg{})
}

// LiveDisk returns a node's files as it sees them, including changes that are not synced.
func (c *Cluster) LiveDisk(id string) *Disk { return c.disks[id].MemFS }

// CopyDisk returns an independent copy of a snapshot.
func CopyDisk(d *Disk) *Disk { return d.CrashClone(vfs.CrashCloneCfg{}) }

// CrashInBoot boots a stopped node in isolation and crashes it after the given number of disk
// writes and syncs, or at the end of the boot. It reports whether the boot was interrupted.
// unsyncedPercent of the unsynced data survives. With 1 to 99, a new MANIFEST may be lost while its
// marker file survives, which cannot happen on file systems that order directory updates.
func (c *Cluster) CrashInBoot(ctx context.Context, id string, operations, unsyncedPercent int) (bool, error) {
	d := c.disks[id]
	cfg := vfs.CrashCloneCfg{UnsyncedDataPercent: unsyncedPercent, RNG: c.newRand()}
	d.snapshotAfter(operations, func() *vfs.MemFS { return d.CrashClone(cfg) })
	c.Network.Hold(id)
	defer c.Network.Release(id)
	n, err := c.open(ctx, id, false)
	snapshot := d.snapshot()
	if snapshot == nil {
		d.snapshotAfter(0, func() *vfs.MemFS { return d.CrashClone(cfg) })
		d.tick()
	}
	if n != nil {
		err = errors.Join(err, n.Close(ctx))
	}
	c.disks[id] = d.withContent(d.snapshot())
	d.die()
	return snapshot != nil, err
}

// BootReset is like Boot, but replaces an unusable database with an empty one.
func (c *Cluster) BootReset(ctx context.Context, id string) error { return c.boot(ctx, id, true) }

func (c *Cluster) boot(ctx context.Context, id string, reset bool) error {
	n, err := c.open(ctx, id, reset)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.nodes[id] = n
	return nil
}
