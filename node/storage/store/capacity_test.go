package store

import (
	"io/fs"
	"strings"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// limitedDisk is a file system in memory with a capacity. Like a real one, it writes what fits and
// then returns ENOSPC.
type limitedDisk struct {
	*vfs.MemFS
	capacity int64
	// beforeRename, if not nil, can delay the release of the journal, which renames a segment.
	beforeRename func()
	// beforeTableRemoval, if not nil, can delay the removal of a table.
	beforeTableRemoval func()
	mu                 struct {
		sync.Mutex
		files map[string]*allocation
		// used includes foreign, the space of another program. If greedy is set, that program also
		// takes all space that becomes free.
		used, foreign int64
		greedy        bool
		// exhausted counts the writes that did not fit.
		exhausted int
	}
}

// allocation is the space of one file.
type allocation struct{ bytes int64 }

func newLimitedDisk(capacity int64) *limitedDisk {
	d := &limitedDisk{MemFS: vfs.NewMem(), capacity: capacity}
	d.mu.files = map[string]*allocation{}
	return d
}

// fill lets another program take all free space.
func (d *limitedDisk) fill(greedy bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.foreign += d.capacity - d.mu.used
	d.mu.used, d.mu.greedy = d.capacity, greedy
}

// unfill frees the space of the other program.
func (d *limitedDisk) unfill() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.used -= d.mu.foreign
	d.mu.foreign, d.mu.greedy = 0, false
}

func (d *limitedDisk) free() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.capacity - d.mu.used
}

func (d *limitedDisk) timesExhausted() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mu.exhausted
}

func (d *limitedDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: uint64(d.free()), TotalBytes: uint64(d.capacity)}, nil
}

// grow extends a file towards end, and returns how many bytes are missing.
func (d *limitedDisk) grow(a *allocation, end int64) (missing int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := min(max(end-a.bytes, 0), d.capacity-d.mu.used)
	a.bytes += n
	d.mu.used += n
	if end > a.bytes {
		d.mu.exhausted++
	}
	return max(end-a.bytes, 0)
}

// move gives the space of the file from to the name to, and frees the space that this name had.
func (d *limitedDisk) move(from, to string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if a := d.mu.files[to]; a != nil && d.mu.greedy {
		d.mu.foreign += a.bytes
	} else if a != nil {
		d.mu.used -= a.bytes
	}
	d.mu.files[to] = d.mu.files[from]
	delete(d.mu.files, from)
}

func (d *limitedDisk) wrap(name string, f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.files[name] == nil {
		d.mu.files[name] = &allocation{}
	}
	return &limitedFile{File: f, disk: d, name: name, space: d.mu.files[name]}, nil
}

func (d *limitedDisk) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	d.move("", name)
	f, err := d.MemFS.Create(name, c)
	return d.wrap(name, f, err)
}

func (d *limitedDisk) OpenReadWrite(name string, c vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.MemFS.OpenReadWrite(name, c)
	return d.wrap(name, f, err)
}

func (d *limitedDisk) ReuseForWrite(from, to string, c vfs.DiskWriteCategory) (vfs.File, error) {
	d.move(from, to)
	f, err := d.MemFS.ReuseForWrite(from, to, c)
	return d.wrap(to, f, err)
}

func (d *limitedDisk) Rename(from, to string) error {
	if d.beforeRename != nil {
		d.beforeRename()
	}
	d.move(from, to)
	return d.MemFS.Rename(from, to)
}

func (d *limitedDisk) Remove(name string) error {
	if d.beforeTableRemoval != nil && strings.HasSuffix(name, ".sst") {
		d.beforeTableRemoval()
	}
	d.move("", name)
	return d.MemFS.Remove(name)
}

type limitedFile struct {
	vfs.File
	disk   *limitedDisk
	name   string
	space  *allocation
	offset int64
}

func (f *limitedFile) noSpace() error {
	return &fs.PathError{Op: "write", Path: f.name, Err: syscall.ENOSPC}
}

func (f *limitedFile) Write(b []byte) (int, error) {
	missing := f.disk.grow(f.space, f.offset+int64(len(b)))
	n, err := f.File.Write(b[:int64(len(b))-missing])
	f.offset += int64(n)
	if err == nil && missing > 0 {
		err = f.noSpace()
	}
	return n, err
}

func (f *limitedFile) WriteAt(b []byte, offset int64) (int, error) {
	if f.disk.grow(f.space, offset+int64(len(b))) > 0 {
		return 0, f.noSpace()
	}
	return f.File.WriteAt(b, offset)
}

func (f *limitedFile) Preallocate(offset, n int64) error {
	if f.disk.grow(f.space, offset+n) > 0 {
		return f.noSpace()
	}
	return nil
}
