package platform

import "golang.org/x/sys/unix"

// sysctlMemory returns the machine's memory, or noLimit. macOS has no /proc.
func sysctlMemory() int64 {
	size, err := unix.SysctlUint64("hw.memsize")
	if err != nil {
		return noLimit
	}
	return int64(size)
}
