package feed

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/model/wire"
)

const (
	cursorV1 = 1
	// maxMembers keeps a cursor within the 8 KiB that proxies allow for a header.
	maxMembers = 300
)

// cursor is the progress of a watcher. Clients get it in base64url. It grants no access, so it has a
// checksum and no signature.
//
//	cursor := u8 version=1  8 bytes scope  8 bytes placement  uvarint time in ms  entry*  u32 CRC-32
//	entry  := 4 bytes member  6 bytes disk  varint (time in s - epoch)  uvarint counter
//
// The watch of a list of keys has one more entry, for the empty member id, with keysHash as its counter.
type cursor struct {
	// scope identifies the keyspace's configuration and the prefix.
	scope [8]byte
	// keysHash identifies the keys of the watch, or is 0 if the cursor covers all keys with the prefix.
	keysHash uint64
	// placement is a hash of the active rings and of R when the watch began; see placementOf.
	placement [8]byte
	// time is the latest time at which the watcher was up to date with an owner of every partition. A tombstone
	// stays on all owners for longer than context_lifetime, so a cursor younger than that cannot miss
	// a delete.
	time time.Time
	// entries holds the position on each member. A member without an entry is read from the
	// beginning.
	entries []cursorEntry
}

// RestartCursor returns the event id of a reset event. A client that reconnects with it starts a new watch,
// as if it had no cursor.
func RestartCursor() string { return cursor{time: time.UnixMilli(0)}.encode() }

type cursorEntry struct {
	member memberHash
	// position is zero for a deferred member, one that was unreachable when the watch began. On first
	// contact, the watch skips that member's earlier changes, unless cursor.placement is outdated.
	position wire.Position
}

// memberHash stands for a member's id.
type memberHash [4]byte

func hashMember(id string) memberHash {
	sum := sha256.Sum256([]byte(id))
	return memberHash(sum[:])
}

func scopeOf(c keyspaceConfig, prefix string) [8]byte {
	sum := sha256.Sum256(fmt.Appendf(nil, "%d %d %q %x %d %x", c.id, c.n, c.policy, c.resolver, c.resolverEpoch, prefix))
	return [8]byte(sum[:])
}

// placementOf identifies the active rings and the keyspace's R.
func placementOf(v *cluster.View, keyspace string) [8]byte {
	ks, _ := v.Keyspace(keyspace)
	sum := sha256.Sum256(fmt.Appendf(nil, "%d %s", ks.R, v.Rings()))
	return [8]byte(sum[:])
}

// isFromOtherCluster reports whether the cursor has positions, and none of them is on a disk that the cluster has ever
// admitted. The cluster's ID would not tell: a cluster file can give a rebuilt cluster that of the lost one.
func (c cursor) isFromOtherCluster(l cluster.Lineage) bool {
	disks := make(map[string]bool)
	for _, e := range c.entries {
		if e.position != (wire.Position{}) {
			disks[hex.EncodeToString(e.position.Disk[:])] = true
		}
	}
	for id := range l.Disks {
		if disks[id[:hex.EncodedLen(len(wire.Position{}.Disk))]] {
			return false
		}
	}
	return len(disks) > 0
}

func (c cursor) find(member memberHash) (wire.Position, bool) {
	for _, e := range c.entries {
		if e.member == member {
			return e.position, true
		}
	}
	return wire.Position{}, false
}

func (c cursor) encode() string {
	b := append(make([]byte, 0, 256), cursorV1)
	b = append(append(b, c.scope[:]...), c.placement[:]...)
	b = binary.AppendUvarint(b, uint64(c.time.UnixMilli()))
	entries := c.entries
	if c.keysHash != 0 {
		position := wire.Position{Epoch: uint64(c.time.Unix()), Counter: c.keysHash}
		entries = append(slices.Clip(entries), cursorEntry{hashMember(""), position})
	}
	for _, e := range entries {
		b = append(append(b, e.member[:]...), e.position.Disk[:]...)
		b = binary.AppendVarint(b, c.time.Unix()-int64(e.position.Epoch))
		b = binary.AppendUvarint(b, e.position.Counter)
	}
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)))
}

func decodeCursor(text string) (c cursor, err error) {
	b, err := base64.RawURLEncoding.Strict().DecodeString(text)
	end := len(b) - crc32.Size
	switch {
	case err != nil:
		return c, errors.New("it is not valid base64url")
	case end < 1 || crc32.ChecksumIEEE(b[:end]) != binary.BigEndian.Uint32(b[end:]):
		return c, errors.New("its checksum does not match")
	case b[0] != cursorV1:
		return c, fmt.Errorf("it has the unknown version %d", b[0])
	}
	d := wire.NewDecoder(b[1:end])
	read := func(dst []byte) { copy(dst, d.Take(uint64(len(dst)))) }
	read(c.scope[:])
	read(c.placement[:])
	c.time = time.UnixMilli(int64(d.Uvarint()))
	for d.Len() > 0 {
		var e cursorEntry
		read(e.member[:])
		read(e.position.Disk[:])
		zigzag := d.Uvarint()
		e.position.Epoch = uint64(c.time.Unix()) - (zigzag>>1 ^ -(zigzag & 1))
		e.position.Counter = d.Uvarint()
		if e.member == hashMember("") {
			c.keysHash = e.position.Counter
		} else {
			c.entries = append(c.entries, e)
		}
	}
	if d.End() != nil {
		return cursor{}, errors.New("it is malformed")
	}
	return c, nil
}
