package exact

import (
	"encoding/json"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// maxDepth is the nesting beyond which the scanner gives up, so that it stays within a module's call depth.
const maxDepth = 100

// scanner reads the tokens of JSON in valid UTF-8. After a method has failed, the position is undefined.
type scanner struct {
	text  string
	at    int
	depth int
	// optionalEscapes counts the escapes \u and \/. A string without them has only one spelling.
	optionalEscapes int
}

// peek skips white space and returns the next byte, or 0 at the end.
func (s *scanner) peek() byte {
	for ; s.at < len(s.text); s.at++ {
		if c := s.text[s.at]; c > ' ' || (c != ' ' && c != '\n' && c != '\t' && c != '\r') {
			return c
		}
	}
	return 0
}

// take consumes the next token if it is c.
func (s *scanner) take(c byte) bool {
	if s.peek() != c {
		return false
	}
	s.at++
	return true
}

// word consumes w if the text continues with it.
func (s *scanner) word(w string) bool {
	if !strings.HasPrefix(s.text[s.at:], w) {
		return false
	}
	s.at += len(w)
	return true
}

// sequence reads an array or an object. element must read one element or member.
func (s *scanner) sequence(opening, closing byte, element func() bool) bool {
	if s.depth == maxDepth || !s.take(opening) {
		return false
	}
	if s.take(closing) {
		return true
	}
	s.depth++
	for element() {
		if !s.take(',') {
			s.depth--
			return s.take(closing)
		}
	}
	return false
}

// name reads the name of a member and its colon.
func (s *scanner) name() (string, bool) {
	name, ok := s.string()
	return name, ok && s.take(':')
}

// string reads a string. Unless it has escapes, the result shares the memory of the text.
func (s *scanner) string() (string, bool) {
	if s.peek() != '"' {
		return "", false
	}
	rest := s.text[s.at+1:]
	for i := range len(rest) {
		switch c := rest[i]; {
		case c == '"':
			s.at += i + 2
			return rest[:i], true
		case c == '\\' || c < ' ':
			s.at += 1 + i
			return s.restOfString([]byte(rest[:i]))
		}
	}
	return "", false
}

// The bytes that have an escape of one letter, and those letters.
const escapedBytes, escapeLetters = "\"\\\b\f\n\r\t/", `"\bfnrt/`

// restOfString appends the rest of a string to text, and consumes the closing quote.
func (s *scanner) restOfString(text []byte) (string, bool) {
	for s.at < len(s.text) {
		switch c := s.text[s.at]; {
		case c == '"':
			s.at++
			return string(text), true
		case c == '\\':
			r := s.escape()
			if utf16.IsSurrogate(r) {
				if r = utf16.DecodeRune(r, s.escape()); r == utf8.RuneError {
					return "", false
				}
			}
			if r < 0 {
				return "", false
			}
			text = utf8.AppendRune(text, r)
		case c < ' ':
			return "", false
		default:
			text = append(text, c)
			s.at++
		}
	}
	return "", false
}

// escape reads an escape, and returns its UTF-16 unit, or -1 if there is none.
func (s *scanner) escape() rune {
	rest := s.text[s.at:]
	if len(rest) < 2 || rest[0] != '\\' {
		return -1
	}
	if rest[1] == 'u' || rest[1] == '/' {
		s.optionalEscapes++
	}
	if rest[1] == 'u' && len(rest) >= 6 {
		unit, err := strconv.ParseUint(rest[2:6], 16, 16)
		if err != nil {
			return -1
		}
		s.at += 6
		return rune(unit)
	}
	i := strings.IndexByte(escapeLetters, rest[1])
	if i < 0 {
		return -1
	}
	s.at += 2
	return rune(escapedBytes[i])
}

// number reads a number. It returns "" if there is none.
func (s *scanner) number() string {
	start := s.at
	s.takeOneOf('-', '-')
	isValid := s.takeOneOf('0', '0') || s.digits()
	if s.takeOneOf('.', '.') {
		isValid = isValid && s.digits()
	}
	if s.takeOneOf('e', 'E') {
		s.takeOneOf('+', '-')
		isValid = isValid && s.digits()
	}
	if !isValid {
		return ""
	}
	return s.text[start:s.at]
}

// takeOneOf consumes the very next byte if it is a or b.
func (s *scanner) takeOneOf(a, b byte) bool {
	if s.at == len(s.text) || (s.text[s.at] != a && s.text[s.at] != b) {
		return false
	}
	s.at++
	return true
}

// digits consumes digits, and reports whether there was one.
func (s *scanner) digits() bool {
	start := s.at
	for s.at < len(s.text) && '0' <= s.text[s.at] && s.text[s.at] <= '9' {
		s.at++
	}
	return s.at > start
}

// value reads any value, as decodeStandard would into an empty interface.
func (s *scanner) value() (any, bool) {
	switch s.peek() {
	case '"':
		return s.string()
	case 't':
		return true, s.word("true")
	case 'f':
		return false, s.word("false")
	case 'n':
		return nil, s.word("null")
	case '[':
		elements := []any{}
		ok := s.sequence('[', ']', func() bool {
			element, ok := s.value()
			elements = append(elements, element)
			return ok
		})
		return elements, ok
	case '{':
		members := map[string]any{}
		return members, s.sequence('{', '}', func() bool {
			name, ok := s.name()
			if ok {
				members[name], ok = s.value()
			}
			return ok
		})
	}
	number := s.number()
	return json.Number(number), number != ""
}

// skipValid reads any value, and reports whether it is valid.
func (s *scanner) skipValid() bool {
	switch s.peek() {
	case '"':
		_, ok := s.string()
		return ok
	case 't', 'f', 'n':
		return s.word("true") || s.word("false") || s.word("null")
	case '[':
		return s.sequence('[', ']', s.skipValid)
	case '{':
		return s.sequence('{', '}', func() bool {
			_, ok := s.name()
			return ok && s.skipValid()
		})
	}
	return s.number() != ""
}

// skipValue returns the text up to the delimiter after the next value. It does not validate that text.
func (s *scanner) skipValue() string {
	start, depth, inString := s.at, 0, false
	for ; s.at < len(s.text); s.at++ {
		switch c := s.text[s.at]; {
		case inString && c == '\\' && s.at+1 < len(s.text):
			s.at++
		case c == '"':
			inString = !inString
		case inString:
		case c == '[' || c == '{':
			depth++
		case depth == 0 && (c == ',' || c == ':' || c == ']' || c == '}'):
			return s.text[start:s.at]
		case c == ']' || c == '}':
			depth--
		}
	}
	return s.text[start:]
}
