package sim

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// ErrDisk is the I/O error that a failing drive returns.
var ErrDisk = errors.New("sim: input/output error")

// DiskFault is how a drive fails.
type DiskFault int

// The kinds of disk fault.
const (
	// Healthy is a drive that does not fail.
	Healthy DiskFault = iota
	// FailSync fails every sync of a WAL. The unsynced data may still survive a crash.
	FailSync
	// FailRead fails every read of a table.
	FailRead
	// NoSpace fails every write and every new file with ENOSPC, and syncs in the database.
	NoSpace
)

// Hang selects the operations of a drive that do not return.
type Hang int

// The kinds of hang.
const (
	// NoHang is a drive that answers.
	NoHang Hang = iota
	// HangWrites blocks the writes and syncs of the WAL, and of the file with which a node probes its disk.
	HangWrites
	// HangReads blocks the reads of tables. The store holds a mutex during some of them. So on virtual time, at most
	// one request may use the node.
	HangReads
)

// drive is a node's in-memory file system with fault injection. It is safe for concurrent use.
type drive struct {
	*vfs.MemFS
	// mu guards the fault state.
	//
	// stalled is non-nil while the drive is stalled, and is closed to resume it. reserved holds the
	// sizes of preallocated files, which are subtracted from free. countdown is the number of disk
	// operations left until clone is called to take the snapshot; see snapshotAfter. delayEnds is
	// closed when syncDelay changes. hangEnds is closed when hang changes.
	mu struct {
		sync.Mutex
		stalled   chan struct{}
		hang      Hang
		hangEnds  chan struct{}
		syncDelay time.Duration
		delayEnds chan struct{}
		fault     DiskFault
		injected  int
		dead      chan struct{}
		sized     bool
		free      int64
		reserved  map[string]int64
		countdown int
		clone     func() *vfs.MemFS
		snapshot  *vfs.MemFS
	}
}

func newDrive(m *vfs.MemFS) *drive {
	d := &drive{MemFS: m}
	d.mu.reserved = map[string]int64{}
	d.mu.delayEnds = make(chan struct{})
	d.mu.hangEnds = make(chan struct{})
	return d
}

// withContent returns a drive with the files of m and the capacity and fault of d.
func (d *drive) withContent(m *vfs.MemFS) *drive {
	d.mu.Lock()
	defer d.mu.Unlock()
	next := newDrive(m)
	next.mu.sized, next.mu.free, next.mu.fault = d.mu.sized, d.mu.free, d.mu.fault
	return next
}

// hold blocks WAL writes and syncs. Other files are not blocked, because the store may hold a mutex
// while it uses them, and a goroutine blocked on a mutex stops virtual time.
func (d *drive) hold() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.stalled == nil {
		d.mu.stalled = make(chan struct{})
	}
}

func (d *drive) release() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.stalled != nil {
		close(d.mu.stalled)
		d.mu.stalled = nil
	}
}

// die simulates process exit for a database that cannot be closed after a WAL failure. It blocks
// table creation, during which the database holds no locks.
func (d *drive) die() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.fault = Healthy
	if d.mu.dead == nil {
		d.mu.dead = make(chan struct{})
	}
}

// revive undoes die and reports whether the drive was dead.
func (d *drive) revive() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.dead == nil {
		return false
	}
	close(d.mu.dead)
	d.mu.dead = nil
	return true
}

// forBoot returns d, or a new drive with the same content if d is dead.
func (d *drive) forBoot() *drive {
	d.mu.Lock()
	dead := d.mu.dead != nil
	d.mu.Unlock()
	if dead {
		return d.withContent(d.MemFS)
	}
	return d
}

func (d *drive) setFault(f DiskFault) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.dead == nil {
		d.mu.fault = f
	}
}

// setSyncDelay sets the duration of later syncs, and finishes those in progress.
func (d *drive) setSyncDelay(delay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if delay == d.mu.syncDelay {
		return
	}
	d.mu.syncDelay = delay
	close(d.mu.delayEnds)
	d.mu.delayEnds = make(chan struct{})
}

func (d *drive) setHang(h Hang) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if h != d.mu.hang {
		d.mu.hang = h
		close(d.mu.hangEnds)
		d.mu.hangEnds = make(chan struct{})
	}
}

// waitWhile blocks while the drive has a kind of hang.
func (d *drive) waitWhile(h Hang) {
	d.mu.Lock()
	hangs, ends := d.mu.hang == h, d.mu.hangEnds
	d.mu.Unlock()
	if hangs {
		<-ends
	}
}

// isLogOrProbe reports whether a file is one that the store writes without holding a mutex.
func isLogOrProbe(path string) bool {
	return strings.HasSuffix(path, ".log") || strings.HasSuffix(path, "/probe")
}

// delaySync sleeps for the duration of a sync. Only WALs and probes are slow, for the reason given at hold.
func (d *drive) delaySync(path string) {
	d.mu.Lock()
	delay, ends := d.mu.syncDelay, d.mu.delayEnds
	d.mu.Unlock()
	if delay > 0 && isLogOrProbe(path) {
		select {
		case <-time.After(delay):
		case <-ends:
		}
	}
}

// snapshotAfter schedules a crash snapshot after the given number of writes and syncs.
func (d *drive) snapshotAfter(operations int, clone func() *vfs.MemFS) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.countdown, d.mu.clone = operations, clone
}

func (d *drive) snapshot() *vfs.MemFS {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mu.snapshot
}

// tick is called before each operation that changes the disk.
func (d *drive) tick() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.clone == nil {
		return
	}
	d.mu.countdown--
	if d.mu.countdown < 0 {
		d.mu.snapshot, d.mu.clone = d.mu.clone(), nil
	}
}

// failurePause is the duration of a failing table creation.
const failurePause = 10 * time.Millisecond

// injectedError returns the error to inject into an operation, or nil.
func (d *drive) injectedError(path string, kind DiskFault) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	log := strings.HasSuffix(path, ".log")
	switch {
	case d.mu.fault == FailSync && kind == FailSync && log,
		d.mu.fault == FailRead && kind == FailRead && strings.HasSuffix(path, ".sst"):
		d.mu.injected++
		return fmt.Errorf("%w: %s", ErrDisk, path)
	case d.mu.fault == NoSpace && (kind == NoSpace || (kind == FailSync && strings.Contains(path, "/db/"))):
		d.mu.injected++
		return fmt.Errorf("%s: %w", path, syscall.ENOSPC)
	}
	return nil
}

// pauseIfSpinning lets virtual time pass after very many failed reads. If a disk fails just after a start, pebble
// repeats its first scan of the tables without a pause. The pause is rare, because other readers may hold a mutex.
func (d *drive) pauseIfSpinning() {
	const failuresPerPause, pause = 10_000, 500 * time.Millisecond
	if d.faults()%failuresPerPause == 0 {
		time.Sleep(pause)
	}
}

// faults returns the number of injected errors.
func (d *drive) faults() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mu.injected
}

// waitWhileStalled blocks while the drive is stalled.
func (d *drive) waitWhileStalled(path string) {
	d.mu.Lock()
	stalled := d.mu.stalled
	d.mu.Unlock()
	if stalled != nil && strings.HasSuffix(path, ".log") {
		<-stalled
	}
}

// diskBytes is the capacity of a drive after setFree.
const diskBytes = 1 << 30

// setFree limits the drive's capacity and sets its free space.
func (d *drive) setFree(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.sized, d.mu.free = true, bytes
}

// GetDiskUsage implements vfs.FS.
func (d *drive) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.mu.sized {
		return d.MemFS.GetDiskUsage(path)
	}
	free := d.mu.free
	for _, n := range d.mu.reserved {
		free -= n
	}
	free = max(free, 0)
	return vfs.DiskUsage{AvailBytes: uint64(free), TotalBytes: diskBytes, UsedBytes: uint64(diskBytes - free)}, nil
}

func (d *drive) wrap(name string, f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &driveFile{File: f, d: d, path: name}, nil
}

// Create implements vfs.FS.
func (d *drive) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	d.tick()
	d.mu.Lock()
	dead := d.mu.dead
	d.mu.Unlock()
	if dead != nil && strings.HasSuffix(name, ".sst") {
		<-dead
	}
	if err := d.injectedError(name, NoSpace); err != nil {
		if strings.HasSuffix(name, ".sst") {
			time.Sleep(failurePause) // pebble retries at once, which would stop virtual time
		}
		return nil, err
	}
	f, err := d.MemFS.Create(name, c)
	return d.wrap(name, f, err)
}

// Open implements vfs.FS.
func (d *drive) Open(name string, _ ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.MemFS.Open(name)
	return d.wrap(name, f, err)
}

// OpenReadWrite implements vfs.FS.
func (d *drive) OpenReadWrite(name string, c vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.MemFS.OpenReadWrite(name, c)
	return d.wrap(name, f, err)
}

// OpenDir implements vfs.FS.
func (d *drive) OpenDir(name string) (vfs.File, error) {
	f, err := d.MemFS.OpenDir(name)
	return d.wrap(name, f, err)
}

// ReuseForWrite implements vfs.FS.
func (d *drive) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	d.tick()
	f, err := d.MemFS.ReuseForWrite(from, to, c)
	return d.wrap(to, f, err)
}

// Rename implements vfs.FS.
func (d *drive) Rename(from, to string) error {
	d.tick()
	d.mu.Lock()
	if n, ok := d.mu.reserved[from]; ok {
		delete(d.mu.reserved, from)
		d.mu.reserved[to] = n
	}
	d.mu.Unlock()
	return d.MemFS.Rename(from, to)
}

// Remove implements vfs.FS.
func (d *drive) Remove(name string) error {
	d.tick()
	d.mu.Lock()
	delete(d.mu.reserved, name)
	d.mu.Unlock()
	return d.MemFS.Remove(name)
}

// driveFile is an open file of a drive.
type driveFile struct {
	vfs.File
	d    *drive
	path string
}

func (f *driveFile) beforeChange(kind DiskFault) error {
	f.d.tick()
	f.d.waitWhileStalled(f.path)
	if isLogOrProbe(f.path) {
		f.d.waitWhile(HangWrites)
	}
	return f.d.injectedError(f.path, kind)
}

// Write implements vfs.File.
func (f *driveFile) Write(b []byte) (int, error) {
	if err := f.beforeChange(NoSpace); err != nil {
		return 0, err
	}
	return f.File.Write(b)
}

// Sync implements vfs.File.
func (f *driveFile) Sync() error {
	if err := f.beforeChange(FailSync); err != nil {
		return err
	}
	return f.File.Sync()
}

// SyncData implements vfs.File.
func (f *driveFile) SyncData() error {
	f.d.delaySync(f.path)
	if err := f.beforeChange(FailSync); err != nil {
		return err
	}
	return f.File.SyncData()
}

// SyncTo implements vfs.File.
func (f *driveFile) SyncTo(n int64) (bool, error) {
	if err := f.beforeChange(FailSync); err != nil {
		return false, err
	}
	return f.File.SyncTo(n)
}

// Read implements vfs.File.
func (f *driveFile) Read(b []byte) (int, error) {
	if err := f.d.injectedError(f.path, FailRead); err != nil {
		return 0, err
	}
	return f.File.Read(b)
}

// ReadAt implements vfs.File.
func (f *driveFile) ReadAt(b []byte, at int64) (int, error) {
	if strings.HasSuffix(f.path, ".sst") {
		f.d.waitWhile(HangReads)
	}
	if err := f.d.injectedError(f.path, FailRead); err != nil {
		f.d.pauseIfSpinning()
		return 0, err
	}
	return f.File.ReadAt(b, at)
}

// Preallocate accounts for the space of reserve files without allocating memory.
func (f *driveFile) Preallocate(offset, n int64) error {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	if f.d.mu.sized && strings.Contains(f.path, "ballast") {
		f.d.mu.reserved[f.path] = offset + n
	}
	return nil
}

// flip flips one bit in each file in dir with the given suffix and returns the number of files.
func (d *drive) flip(dir, suffix string, r *rand.Rand) (int, error) {
	names, err := d.List(dir)
	if err != nil {
		return 0, err
	}
	n := 0
	for _, name := range names {
		if !strings.HasSuffix(name, suffix) {
			continue
		}
		path := dir + "/" + name
		f, err := d.MemFS.Open(path)
		if err != nil {
			return n, err
		}
		b, err := io.ReadAll(f)
		if err := errors.Join(err, f.Close()); err != nil {
			return n, err
		}
		if len(b) == 0 {
			continue
		}
		b[r.IntN(len(b))] ^= 1 << r.IntN(8)
		w, err := d.MemFS.Create(path, vfs.WriteCategoryUnspecified)
		if err != nil {
			return n, err
		}
		_, err = w.Write(b)
		if err := errors.Join(err, w.Sync(), w.Close()); err != nil {
			return n, err
		}
		n++
	}
	return n, nil
}
