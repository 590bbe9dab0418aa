//go:build unix

package terminal

import (
	"os"

	"golang.org/x/sys/unix"
)

// isTerminalDevice distinguishes a terminal from other character devices, such as a tape.
func isTerminalDevice(f *os.File) bool {
	_, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	return err == nil
}
