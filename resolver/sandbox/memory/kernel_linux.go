//go:build linux && (amd64 || arm64)

package memory

import (
	"encoding/binary"
	"errors"
	"os"
	"runtime"
	"syscall"
	"unsafe"
)

const noReserve = syscall.MAP_NORESERVE

// reserve returns a zeroed anonymous mapping whose pages are allocated on first write, or nil on
// failure. The caller must release it.
func reserve(size uint64) []byte {
	b, err := syscall.Mmap(-1, 0, int(size), syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_PRIVATE|syscall.MAP_ANON|noReserve)
	if err != nil {
		return nil
	}
	const noHugePage = 15              // MADV_NOHUGEPAGE, or even a small memory could take 2 MiB
	_ = syscall.Madvise(b, noHugePage) // fails if the kernel has no huge pages
	return b
}

// release unmaps the result of reserve, including any image mapped over it.
func release(b []byte) { _ = syscall.Munmap(b) } // cannot fail for a valid mapping

// discard frees whole pages, which revert to their originally mapped contents.
func discard(b []byte) error {
	return os.NewSyscallError("madvise", syscall.Madvise(b, syscall.MADV_DONTNEED))
}

// image is a snapshot in an anonymous file. It backs the Snapshot and every cowRegion.
type image struct {
	fd    int
	bytes []byte
}

// newImage writes runs to a new file of the given size and verifies that page tracking works.
func newImage(runs []run, size int) (_ *image, err error) {
	if page := os.Getpagesize(); size < 2*page || size%page != 0 || page%pageBytes != 0 {
		return nil, errNoPageTracking
	}
	fd, err := newFile()
	if err != nil {
		return nil, err
	}
	i := &image{fd: fd}
	err = syscall.Ftruncate(fd, int64(size))
	for _, r := range runs {
		if err == nil {
			err = i.write(r)
		}
	}
	if err == nil {
		err = i.probe(size)
	}
	if err == nil {
		i.bytes, err = syscall.Mmap(fd, 0, size, syscall.PROT_READ, syscall.MAP_SHARED)
	}
	if err != nil {
		return nil, errors.Join(os.NewSyscallError("image", err), syscall.Close(fd))
	}
	return i, nil
}

// CheckPageTracking returns an error if this process cannot ask the kernel which pages were written.
// Restoring a snapshot then compares all pages, which is correct but slower.
func CheckPageTracking() error {
	i, err := newImage(nil, 2*os.Getpagesize())
	if err != nil {
		return err
	}
	return i.close()
}

// newFile returns a file in memory.
func newFile() (int, error) {
	name, err := syscall.BytePtrFromString("wasm")
	if err != nil {
		return 0, err
	}
	number := uintptr(319) // memfd_create, which package syscall does not know
	if runtime.GOARCH == "arm64" {
		number = 279
	}
	const closeOnExec = 1
	fd, _, errno := syscall.Syscall(number, uintptr(unsafe.Pointer(name)), closeOnExec, 0)
	if errno != 0 {
		return 0, os.NewSyscallError("memfd_create", errno)
	}
	return int(fd), nil
}

func (i *image) write(r run) error {
	for done := 0; done < len(r.bytes); {
		n, err := syscall.Pwrite(i.fd, r.bytes[done:], int64(r.at+done))
		if err != nil {
			return err
		}
		done += n
	}
	return nil
}

// probe writes one page and reads another, and checks that only the first is reported as written.
func (i *image) probe(size int) (err error) {
	b, err := syscall.Mmap(i.fd, 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_PRIVATE|noReserve)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, syscall.Munmap(b)) }()
	m, err := openPagemap()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, m.close()) }()
	b[0] = b[len(b)-1] ^ 1
	reported := false
	err = m.written(b, func(from, to int) { reported = from == 0 && to == os.Getpagesize() })
	if err == nil && !reported {
		err = errNoPageTracking
	}
	return err
}

// mapOver replaces b with a private mapping of the image. After an error, the state of b is
// undefined.
func (i *image) mapOver(b []byte) error {
	_, _, errno := syscall.Syscall6(syscall.SYS_MMAP, uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)),
		syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_PRIVATE|syscall.MAP_FIXED|noReserve, uintptr(i.fd), 0)
	if errno != 0 {
		return os.NewSyscallError("mmap", errno)
	}
	return nil
}

// close releases the image. Existing private mappings stay valid.
func (i *image) close() error {
	return errors.Join(os.NewSyscallError("munmap", syscall.Munmap(i.bytes)), os.NewSyscallError("close", syscall.Close(i.fd)))
}

// pagemap reports which pages of a mapping have been copied. Each cowRegion opens its own, because
// CPUs would contend on the reference count of a shared file.
type pagemap struct {
	fd      int
	entries []byte
}

func openPagemap() (*pagemap, error) {
	fd, err := syscall.Open("/proc/self/pagemap", syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("open pagemap", err)
	}
	return &pagemap{fd: fd}, nil
}

func (m *pagemap) close() error { return os.NewSyscallError("close", syscall.Close(m.fd)) }

// The format of a pagemap entry; see Documentation/admin-guide/mm/pagemap.rst in Linux.
const (
	entryBytes   = 8
	entryFile    = 1 << 61 // a page of the file
	entrySwap    = 1 << 62
	entryPresent = 1 << 63
)

// written calls the function each for every range of pages in b that was copied on write. b must
// begin at the start of a mapping.
func (m *pagemap) written(b []byte, each func(from, to int)) error {
	page := os.Getpagesize()
	n := (len(b) + page - 1) / page
	if len(m.entries) < n*entryBytes {
		m.entries = make([]byte, n*entryBytes)
	}
	list := m.entries[:n*entryBytes]
	first := int64(uintptr(unsafe.Pointer(unsafe.SliceData(b)))) / int64(page)
	got, err := syscall.Pread(m.fd, list, first*entryBytes)
	if err != nil || got != len(list) {
		return errors.Join(errNoPageTracking, err)
	}
	from := -1
	for p := range n {
		e := binary.LittleEndian.Uint64(list[p*entryBytes:])
		switch copied := e&(entrySwap|entryPresent) != 0 && e&entryFile == 0; {
		case copied && from < 0:
			from = p * page
		case !copied && from >= 0:
			each(from, p*page)
			from = -1
		}
	}
	if from >= 0 {
		each(from, len(b))
	}
	return nil
}
