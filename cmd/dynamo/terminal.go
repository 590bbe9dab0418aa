package main

import (
	"bytes"
	"io"
)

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
