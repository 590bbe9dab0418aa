// Package disk manages the identity of a data directory and provides crash-safe file operations.
//
// Start with [Identity] and [Boot], which ensure that a disk that has lost writes never reuses a
// dot. files.go has atomic file replacement, and [ReservedFDFS] reserves file descriptors for the database.
package disk

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"

	"dynamo/node/model/causal"
)

// Identity is the basis of this disk's actor IDs. It ensures that a dot never names two values. If
// a disk lost writes (an unsynced log, a restored backup, a wiped directory) and kept its actors,
// it would reuse their dots, and replicas would mistake the new values for the old.
//
//   - An empty or unreadable directory gets a new Node.
//   - Incarnation increases unless the database matches the fingerprint recorded at a graceful
//     shutdown. The increment is random: a disk rolled back to a snapshot would otherwise pick the
//     same incarnation twice, and cannot detect that while its peers are unreachable.
//   - Boot increases at every start.
//   - A graceful shutdown during recovery keeps the identity, and recovery resumes at the next start.
//
// A copy of a cleanly stopped directory matches its fingerprint. Two clones therefore start with
// the same identity, and an old copy with an outdated Boot. Only peers can detect this. They reject
// the node, which then needs a new identity ([IdentityStore.Renew]).
type Identity struct {
	Node        causal.NodeID
	Incarnation uint32
	Boot        uint64
}

// Stop describes how the previous run on a disk ended.
type Stop uint8

// The values of Stop.
const (
	// Unclean means that data may be missing: after a crash, a disk failure or a rollback, and at
	// the first start.
	Unclean Stop = iota
	// Clean is a graceful shutdown with no recovery or verification pending.
	Clean
	// NeedsVerification is a graceful shutdown with recovery or verification pending.
	NeedsVerification
)

// SeqLease is the number of actor sequence numbers reserved by one synced write of the identity
// file. A crash skips the rest of the lease.
const SeqLease = 16384

// identityFile is the content of the file "identity":
//
//	u8 version  16 bytes node  u32 incarnation  u64 boot  u8 stop  u64 seq  32 bytes fingerprint  u32 crc
//
// Integers are big-endian, crc is the CRC-32C of all before it. All versions have the same layout.
// Versions 2 to 8 mark storage formats 3 to 9. They keep older releases from opening
// a database whose records they would misread or replace as corrupt.
type identityFile struct {
	Identity
	// format is the highest storage format that the database may hold: 3 to 9, or 0 for those before.
	format int
	stop   Stop
	// seq is the highest sequence number that may have been handed out.
	seq uint64
	// state is the fingerprint of the database at the stop, unless that was Unclean.
	state [32]byte
}

const (
	identityV1    = 1
	identityV8    = 8
	identityBytes = 1 + 16 + 4 + 8 + 1 + 8 + 32 + 4
	IdentityName  = "identity"
)

func (f identityFile) encode() []byte {
	b := append(make([]byte, 0, identityBytes), identityV1)
	if f.format != 0 {
		b[0] = byte(f.format - 1)
	}
	b = append(b, f.Node[:]...)
	b = binary.BigEndian.AppendUint32(b, f.Incarnation)
	b = binary.BigEndian.AppendUint64(b, f.Boot)
	b = append(b, byte(f.stop))
	b = binary.BigEndian.AppendUint64(b, f.seq)
	b = append(b, f.state[:]...)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
}

// decodeIdentity is the inverse of encode. It is safe on arbitrary input.
func decodeIdentity(b []byte) (identityFile, error) {
	var f identityFile
	switch {
	case len(b) > 0 && (b[0] < identityV1 || b[0] > identityV8):
		return f, errIdentityVersion
	case len(b) != identityBytes:
		return f, fmt.Errorf("identity of %d bytes, not %d", len(b), identityBytes)
	case !validChecksum(b):
		return f, errIdentityChecksum
	case b[29] > byte(NeedsVerification):
		return f, errIdentityMalformed
	}
	if b[0] != identityV1 {
		f.format = int(b[0]) + 1
	}
	f.Node = causal.NodeID(b[1:17])
	f.Incarnation = binary.BigEndian.Uint32(b[17:])
	f.Boot = binary.BigEndian.Uint64(b[21:])
	f.stop = Stop(b[29])
	f.seq = binary.BigEndian.Uint64(b[30:])
	f.state = [32]byte(b[38:70])
	return f, nil
}

// validChecksum verifies the trailing checksum, which every version of the file has.
func validChecksum(b []byte) bool {
	n := len(b) - 4
	return n > 0 && crc32.Checksum(b[:n], crc32.MakeTable(crc32.Castagnoli)) == binary.BigEndian.Uint32(b[n:])
}

// IdentityStore stores the identity of an open data directory and allocates actors. It is safe for
// concurrent use.
type IdentityStore struct {
	fs      FS
	dir     string
	rand    io.Reader
	current atomic.Pointer[Identity]
	format  atomic.Int32
	// restored is set by Boot; see restore.go.
	restored bool
	// mu.file is the last successfully written identity. mu.next is the next sequence number, at
	// most file.seq + 1.
	mu struct {
		sync.Mutex
		file identityFile
		next uint64
	}
}

// Boot chooses the identity for this run, persists it and clears the shutdown mark. The caller must
// hold the directory lock and must not have opened the database yet.
func Boot(fs FS, dir, db string, rand io.Reader, log *slog.Logger) (id *IdentityStore, stop Stop, err error) {
	id = &IdentityStore{fs: fs, dir: dir, rand: rand}
	was, found, err := readIdentity(fs, dir, log)
	if err != nil {
		return nil, Unclean, err
	}
	state, exists, err := fingerprint(fs, db)
	if err != nil {
		return nil, Unclean, fmt.Errorf("%w: %w", ErrDatabase, err)
	}
	if id.restored, err = detectRestore(fs, dir, exists); err != nil {
		return nil, Unclean, err
	}
	next := was
	switch {
	case !found || !exists || was.Incarnation > math.MaxUint32-maxIncarnationStep:
		// An identity without a database means that all data was lost, for example because a
		// corrupt database was moved aside. Treat it as a new disk.
		if next, err = id.newIdentity(); err != nil {
			return nil, Unclean, err
		}
		if exists || found {
			log.Warn("the directory has lost its identity or its database: taking a new identity",
				"dir", dir, "identity_found", found, "database_found", exists, "disk", next.Node)
		}
	case was.stop != Unclean && was.state == state:
		stop = was.stop
		next.Boot++
	default:
		next.Boot++
		step, err := id.incarnationStep()
		if err != nil {
			return nil, Unclean, err
		}
		next.Incarnation += step
		log.Warn("unclean shutdown or changed database detected: incarnation increased",
			"dir", dir, "disk", next.Node, "incarnation", next.Incarnation, "clean_mark", was.stop != Unclean)
	}
	if exists {
		next.format = was.format
	}
	id.mu.next = next.seq + 1
	next.seq += SeqLease
	next.stop, next.state = Unclean, [32]byte{}
	id.mu.Lock()
	defer id.mu.Unlock()
	return id, stop, id.write(next)
}

// maxIncarnationStep is the largest random increment of the incarnation. It is small enough for about
// 65536 unclean starts before the uint32 is exhausted, and for one increment to fit in three bytes of
// an encoded actor.
const maxIncarnationStep = 1 << 16

// incarnationStep returns a random increment in [1, maxIncarnationStep].
func (id *IdentityStore) incarnationStep() (uint32, error) {
	var b [2]byte
	if _, err := io.ReadFull(id.rand, b[:]); err != nil {
		return 0, fmt.Errorf("disk: generating an incarnation: %w", err)
	}
	return 1 + uint32(binary.BigEndian.Uint16(b[:])), nil
}

// readIdentity reads the identity file. found is false if it is missing or corrupt. An I/O error is
// returned instead, because it may be transient.
func readIdentity(fsys FS, dir string, log *slog.Logger) (f identityFile, found bool, err error) {
	path := fsys.PathJoin(dir, IdentityName)
	b, err := ReadFile(fsys, path, 4096)
	if errors.Is(err, fs.ErrNotExist) {
		return f, false, nil
	}
	if err != nil {
		return f, false, fmt.Errorf("disk: reading the identity: %w", err)
	}
	f, err = decodeIdentity(b)
	if errors.Is(err, errIdentityVersion) && validChecksum(b) {
		return f, false, &FormatError{Path: path, Found: int(b[0]), Known: identityV8}
	}
	if err != nil {
		log.Error("identity file is corrupt: this data directory gets a new identity", "path", path, "err", err, "bytes", fmt.Sprintf("%x", b))
		return identityFile{}, false, nil
	}
	return f, true, nil
}

// newIdentity returns an initial identity with a random UUID.
func (id *IdentityStore) newIdentity() (identityFile, error) {
	var f identityFile
	if _, err := io.ReadFull(id.rand, f.Node[:]); err != nil {
		return f, fmt.Errorf("disk: generating a uuid: %w", err)
	}
	f.Node[6] = f.Node[6]&0x0f | 0x40 // version 4, random
	f.Node[8] = f.Node[8]&0x3f | 0x80 // variant of RFC 9562
	f.Incarnation, f.Boot = 1, 1
	return f, nil
}

// write persists f and makes it current. The caller must hold mu.
func (id *IdentityStore) write(f identityFile) error {
	b := f.encode()
	if err := ReplaceFile(id.fs, id.dir, IdentityName, b); err != nil {
		return fmt.Errorf("disk: writing the identity: %w", err)
	}
	_ = Reserve(id.fs, id.dir, IdentityName, b) // retried at the next write
	id.set(f)
	return nil
}

func (id *IdentityStore) set(f identityFile) {
	id.mu.file = f
	id.current.Store(&f.Identity)
	id.format.Store(int32(f.format))
}

// NewActor returns a unique actor. One call in SeqLease writes the identity file.
func (id *IdentityStore) NewActor() (causal.Actor, error) {
	id.mu.Lock()
	defer id.mu.Unlock()
	if id.mu.next > id.mu.file.seq {
		f := id.mu.file
		f.seq += SeqLease
		if err := id.write(f); err != nil {
			return causal.Actor{}, err
		}
	}
	a := causal.Actor{Node: id.mu.file.Node, Incarnation: id.mu.file.Incarnation, Seq: id.mu.next}
	id.mu.next++
	return a, nil
}

// Renew durably switches to a new UUID.
func (id *IdentityStore) Renew() error {
	id.mu.Lock()
	defer id.mu.Unlock()
	f, err := id.newIdentity()
	if err != nil {
		return err
	}
	f.seq, f.format = SeqLease, id.mu.file.format
	if err := id.write(f); err != nil {
		return err
	}
	id.mu.next = 1
	return nil
}

// RaiseIncarnation durably increases the incarnation.
func (id *IdentityStore) RaiseIncarnation() error {
	id.mu.Lock()
	defer id.mu.Unlock()
	step, err := id.incarnationStep()
	if err != nil {
		return err
	}
	f := id.mu.file
	f.Incarnation += step // Boot leaves room for one step
	return id.write(f)
}

// MarkFormat durably marks the directory for a storage format from 3 on. It never lowers the mark.
func (id *IdentityStore) MarkFormat(format int) error {
	if version := format - 1; version <= identityV1 || version > identityV8 {
		return fmt.Errorf("disk: storage format %d has no mark", format)
	}
	id.mu.Lock()
	defer id.mu.Unlock()
	f := id.mu.file
	if f.format >= format {
		return nil
	}
	f.format = format
	return id.write(f)
}

// MarkedFormat returns the storage format for which the directory is marked, or 0. It never blocks.
func (id *IdentityStore) MarkedFormat() int { return int(id.format.Load()) }

// Mark records a graceful shutdown as Clean or NeedsVerification. The database must be closed and its
// directory still locked.
func (id *IdentityStore) Mark(fs FS, db string, stop Stop) error {
	// Pebble does not sync the removal of a log, and one that returned after a power cut would change the fingerprint.
	if err := SyncDir(fs, db); err != nil && !NoSpace(err) {
		return fmt.Errorf("disk: syncing %s: %w", db, err)
	}
	state, exists, err := fingerprint(fs, db)
	if err == nil && !exists {
		err = errors.New("the database does not exist")
	}
	if err != nil {
		return fmt.Errorf("disk: taking the fingerprint of %s: %w", db, err)
	}
	id.mu.Lock()
	defer id.mu.Unlock()
	f := id.mu.file
	f.stop, f.state, f.seq = stop, state, id.mu.next-1
	// Use the reserved space, so that shutdown succeeds on a full disk. Boot does not use it: on a
	// full disk it should fail, because pebble would then hang waiting for space.
	if err := ReplaceUsingReserve(id.fs, id.dir, IdentityName, f.encode()); err != nil {
		return fmt.Errorf("disk: writing the identity: %w", err)
	}
	id.set(f)
	return nil
}

// Current returns the current identity.
func (id *IdentityStore) Current() Identity { return *id.current.Load() }

// ErrDatabase means that the database's fingerprint could not be computed.
var ErrDatabase = errors.New("disk: the database's state cannot be read")

var (
	errIdentityChecksum  = errors.New("checksum does not match")
	errIdentityMalformed = errors.New("malformed identity")
	errIdentityVersion   = errors.New("the version is not known")
)
