package main

import (
	"bytes"
	"io"
	"os"
)

// isTerminal reports whether w is a character device other than /dev/null.
func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	if err != nil || info.Mode()&os.ModeCharDevice == 0 {
		return false
	}
	null, err := os.Stat(os.DevNull)
	return err != nil || !os.SameFile(info, null)
}

// writeText writes a value unchanged. On a terminal it also ends the last line, so that the prompt does
// not follow the value.
func writeText(w io.Writer, value []byte) error {
	if _, err := w.Write(value); err != nil {
		return err
	}
	if len(value) == 0 || bytes.HasSuffix(value, []byte("\n")) || !isTerminal(w) {
		return nil
	}
	_, err := io.WriteString(w, "\n")
	return err
}
