//go:build unix

package bulk

import "golang.org/x/sys/unix"

// mapToMemory returns the first bytes of the file as memory, which the system writes out and frees as it needs.
func (s *spool) mapToMemory(size int) (b []byte, unmap func(), err error) {
	b, err = unix.Mmap(int(s.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	return b, func() { _ = unix.Munmap(b) }, err // it fails only for other memory
}
