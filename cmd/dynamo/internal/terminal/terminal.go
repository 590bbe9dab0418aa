// Package terminal keeps keys, values and other text of users from controlling a terminal.
package terminal

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// Is reports whether w leads to a terminal. A test can imitate one with a method IsTerminal.
func Is(w io.Writer) bool {
	switch w := Unwrap(w).(type) {
	case interface{ IsTerminal() bool }:
		return w.IsTerminal()
	case *os.File:
		info, err := w.Stat()
		return err == nil && info.Mode()&os.ModeCharDevice != 0 && isTerminalDevice(w)
	}
	return false
}

// Unwrap returns the destination of an Escaper, and any other writer as it is.
func Unwrap(w io.Writer) io.Writer {
	if e, ok := w.(*Escaper); ok {
		return e.out
	}
	return w
}

// ClearLine erases the current line of a terminal.
func ClearLine(w io.Writer) { fmt.Fprint(Unwrap(w), "\r\x1b[K") }

// Escaper replaces control characters by escapes such as \x1b, except for tabs and line breaks. It is safe for
// concurrent use if its destination is.
type Escaper struct {
	out io.Writer
	mu  struct {
		sync.Mutex
		// tail is the end of the last write, if its meaning depends on the next bytes.
		tail []byte
	}
}

// NewEscaper returns an Escaper for out. Flush it after the last write.
func NewEscaper(out io.Writer) *Escaper { return &Escaper{out: out} }

// Write implements io.Writer.
func (e *Escaper) Write(p []byte) (int, error) {
	if err := e.write(p, true); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Flush writes the bytes that are held back.
func (e *Escaper) Flush() error { return e.write(nil, false) }

// write does not hold the lock while it writes, so that a stalled log cannot block Flush.
func (e *Escaper) write(p []byte, mayContinue bool) error {
	e.mu.Lock()
	text := append(e.mu.tail, p...)
	escaped := make([]byte, 0, len(text))
	for len(text) > 0 {
		isUndecided := !utf8.FullRune(text) || (len(text) == 1 && text[0] == '\r')
		if isUndecided && mayContinue {
			break
		}
		size, escape := next(text)
		if escape == "" {
			escaped = append(escaped, text[:size]...)
		}
		escaped, text = append(escaped, escape...), text[size:]
	}
	e.mu.tail = bytes.Clone(text)
	e.mu.Unlock()
	if len(escaped) == 0 {
		return nil
	}
	_, err := e.out.Write(escaped)
	return err
}

// next returns the size of the first character of text, and its escape if it needs one.
func next(text []byte) (size int, escape string) {
	c, size := utf8.DecodeRune(text)
	switch {
	case c == utf8.RuneError && size == 1 && text[0] < 0xa0: // a control character of terminals that do not use UTF-8
		return size, fmt.Sprintf(`\x%02x`, text[0])
	case !unicode.IsControl(c), c == '\t', c == '\n', bytes.HasPrefix(text, []byte("\r\n")):
		return size, ""
	case c < ' ':
		return size, fmt.Sprintf(`\x%02x`, c)
	}
	// JSON strings can contain the other ones, and stay valid with this escape.
	return size, fmt.Sprintf(`\u%04x`, c)
}

func needsEscape(text []byte) bool {
	for len(text) > 0 {
		size, escape := next(text)
		if escape != "" {
			return true
		}
		text = text[size:]
	}
	return false
}

// QuoteValue returns a value in quotes if it has control characters other than tabs and line breaks. Other values stay
// as they are, because scripts also get a terminal, as from "docker exec -t".
func QuoteValue(value []byte) []byte {
	if needsEscape(value) {
		return strconv.AppendQuote(nil, string(value))
	}
	return value
}

// QuoteKey returns a key in quotes if it has any control character.
func QuoteKey(key string) string {
	if strings.ContainsAny(key, "\t\n") || needsEscape([]byte(key)) {
		return strconv.Quote(key)
	}
	return key
}
