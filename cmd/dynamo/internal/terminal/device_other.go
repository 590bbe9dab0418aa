//go:build !unix

package terminal

import "os"

func isTerminalDevice(*os.File) bool { return true }
