package cluster

import (
	"context"
	"encoding/hex"
	"fmt"
	"strings"
)

// A process announces the highest storage format that it accepts in its nonce:
//
//	nonce := 5 random bytes  "v0.6"  "format"  u8 highest format
//
// Releases 0.1 and 0.2 reject a handshake with additional fields, but they copy the nonce into the
// identity record of the boot. A boot and its format therefore reach every member together, through
// nodes of any release, and a downgrade replaces the announcement with a nonce that is all random.
//
// "v0.6" says that the process decodes the replies of release 0.6. Earlier releases have random bytes there.
const (
	repliesMarker       = "v0.6"
	repliesMarkerOffset = 5
	formatMarker        = "format"
	formatMarkerOffset  = 9
)

// AnnounceFormat returns nonce with its last bytes replaced by the markers and maxFormat.
func AnnounceFormat(nonce [16]byte, maxFormat int) [16]byte {
	copy(nonce[repliesMarkerOffset:], repliesMarker)
	copy(nonce[formatMarkerOffset:], formatMarker)
	nonce[len(nonce)-1] = byte(maxFormat)
	return nonce
}

// AnnouncedFormat returns the format that a nonce announces, or 0 for a release before 0.3.
func AnnouncedFormat(nonce [16]byte) int {
	if !strings.HasPrefix(string(nonce[formatMarkerOffset:]), formatMarker) {
		return 0
	}
	return int(nonce[len(nonce)-1])
}

// AcceptsCatchingUp reports whether the process with this nonce decodes the replies of a node that is catching up.
func AcceptsCatchingUp(nonce [16]byte) bool {
	return strings.HasPrefix(string(nonce[repliesMarkerOffset:]), repliesMarker+formatMarker)
}

// AcceptsFull reports whether the process with this nonce is known to decode the replies of a node with a full disk.
// These came with the same release as InsertFormat.
func AcceptsFull(nonce [16]byte) bool { return AnnouncedFormat(nonce) >= InsertFormat }

func retiredKey(disk [16]byte) string { return kindRetired + "/" + hex.EncodeToString(disk[:]) }

// raiseVersion writes a record that consists of its version alone, unless it has reached that version.
// All nodes write the same bytes, and a join keeps the maximum.
func (c *change) raiseVersion(key string, version uint64) {
	if c.old.doc.records[key].version < version {
		c.write(key, record{version: version})
	}
}

// ActiveFormat returns the storage format that the cluster has activated, or 0 if there is none.
func (v *View) ActiveFormat() int { return int(v.doc.records[kindFormat].version) }

// MaxFormat returns the highest storage format that a member announced at its latest known boot, or
// 0 if it ran a release before 0.3. known is false if the member has never connected to another
// member.
//
// If the member has had several disks, their boots cannot be ordered. MaxFormat then returns the
// lowest format announced with any of them, until the member calls [State.RetireDisks].
func (v *View) MaxFormat(id string) (maxFormat int, known bool) {
	life := v.members[id].Life
	for _, i := range v.identities {
		if i.Node != id || i.Life < life || v.doc.records[retiredKey(i.Disk)].version >= i.Boot {
			continue
		}
		if f := AnnouncedFormat(i.Nonce); !known || f < maxFormat {
			maxFormat, known = f, true
		}
	}
	return maxFormat, known
}

// RecordFormat records that a storage format is active, and tells the reachable members.
func (s *State) RecordFormat(ctx context.Context, active int) error {
	if err := s.applyIfNeeded(ctx, func(c *change) error {
		c.raiseVersion(kindFormat, uint64(active))
		return nil
	}); err != nil {
		return fmt.Errorf("record storage format %d: %w", active, err)
	}
	return nil
}

// RetireDisks makes [View.MaxFormat] ignore this node's former disks that announced a format below
// maxFormat. current is the disk in use. If a retired disk boots again, its new announcement
// counts.
func (s *State) RetireDisks(ctx context.Context, current [16]byte, maxFormat int) error {
	if err := s.applyIfNeeded(ctx, func(c *change) error {
		for _, i := range c.old.identities {
			if i.Node == c.self && i.Disk != current && AnnouncedFormat(i.Nonce) < maxFormat {
				c.raiseVersion(retiredKey(i.Disk), i.Boot)
			}
		}
		return nil
	}); err != nil {
		return fmt.Errorf("retire former disks: %w", err)
	}
	return nil
}
