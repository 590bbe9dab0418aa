package bulk

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"

	"dynamo/internal/textfile"
)

// characters is text with positions, such as a textfile.Reader.
type characters interface {
	Next() (rune, error)
	Position() textfile.Position
}

// rereader returns text that has been read already, and then the rest of the input.
type rereader struct {
	text    []byte
	at      textfile.Position
	afterCR bool
	// rest may be nil.
	rest characters
}

func (r *rereader) Position() textfile.Position {
	if len(r.text) == 0 && r.rest != nil {
		return r.rest.Position()
	}
	return r.at
}

func (r *rereader) Next() (rune, error) {
	if len(r.text) == 0 && r.rest != nil {
		return r.rest.Next()
	}
	if len(r.text) == 0 {
		return 0, io.EOF
	}
	c, size := utf8.DecodeRune(r.text)
	r.text = r.text[size:]
	switch {
	case c == '\n' && r.afterCR:
	case c == '\n' || c == '\r':
		r.at = textfile.Position{Line: r.at.Line + 1, Column: 1}
	default:
		r.at.Column++
	}
	r.afterCR = c == '\r'
	return c, nil
}

// nesting follows the strings and brackets of JSON text.
type nesting struct {
	depth             int
	inString, escaped bool
}

// isOutside reports whether the next character is in no string, array or object.
func (n *nesting) isOutside() bool { return n.depth == 0 && !n.inString }

// add takes the next character, and reports whether it closes an array or object.
func (n *nesting) add(c rune) (closes bool) {
	switch {
	case n.inString:
		n.inString, n.escaped = n.escaped || c != '"', !n.escaped && c == '\\'
	case c == '"':
		n.inString = true
	case c == '{' || c == '[':
		n.depth++
	case c == '}' || c == ']':
		n.depth--
		return true
	}
	return false
}

var (
	errRecordTooLong = fmt.Errorf("the record is longer than %d MiB", textfile.MaxRecordBytes>>20)
	errEndsInObject  = errors.New("the file ends inside the JSON object")
)

// objectScanner reads a JSON object of any size, one part at a time. Like jsonSplitter, it does not validate values.
type objectScanner struct {
	in  characters
	buf []byte
}

// skipSpace returns the next character that is not white space, and its position.
func (s *objectScanner) skipSpace() (rune, textfile.Position, error) {
	for {
		at := s.in.Position()
		if c, err := s.in.Next(); err != nil || (!unicode.IsSpace(c) && c != '\ufeff') {
			return c, at, err
		}
	}
}

// expect reads one character. It returns io.EOF at the end of the input.
func (s *objectScanner) expect(want rune) error {
	c, at, err := s.skipSpace()
	if err == nil && c != want {
		return at.Errorf("invalid JSON: found %q, and expected %q", c, want)
	}
	return err
}

// until returns the text before the next of the delimiters, and that delimiter. The text is valid until the next call.
func (s *objectScanner) until(delimiters string) (part jsonRecord, delimiter rune) {
	c, start, err := s.skipSpace()
	s.buf = s.buf[:0]
	var n nesting
	for ; err == nil; c, err = s.in.Next() {
		if n.isOutside() && strings.ContainsRune(delimiters, c) {
			return jsonRecord{raw: s.buf, start: start}, c
		}
		n.add(c)
		if n.depth < 0 {
			return jsonRecord{err: start.Errorf("invalid JSON: %q closes nothing", c)}, 0
		}
		s.buf = utf8.AppendRune(s.buf, c)
		if len(s.buf) > textfile.MaxRecordBytes {
			return jsonRecord{err: start.Errorf("%w", errRecordTooLong)}, 0
		}
	}
	if err == io.EOF {
		err = start.Errorf("%w", errEndsInObject)
	}
	return jsonRecord{err: err}, 0
}

// name reads the name of the next member, and its colon. ok is false if the object ends instead.
func (s *objectScanner) name() (name string, start textfile.Position, ok bool, err error) {
	part, delimiter := s.until(":}")
	switch {
	case part.err != nil:
		return "", start, false, part.err
	case delimiter == '}' && len(part.raw) == 0:
		return "", start, false, nil
	case delimiter == '}' || json.Unmarshal(part.raw, &name) != nil || lostSurrogate(name, part.raw):
		return "", start, false, part.start.Errorf("invalid JSON: %.60q is not the name of a field", part.raw)
	}
	return name, part.start, true, nil
}
