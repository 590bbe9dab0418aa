package strictjson

// The functions in this file take valid JSON without surrounding space, and return parts of it without a copy.

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"iter"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// members returns the names, as JSON strings, and the values of an object.
func members(object []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		for rest := skipSeparators(object[1:]); rest[0] != '}'; {
			var name, value []byte
			name, rest = cutValue(rest)
			value, rest = cutValue(rest)
			if !yield(name, value) {
				return
			}
		}
	}
}

// elements returns the indexes and the elements of an array.
func elements(array []byte) iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		for i, rest := 0, skipSeparators(array[1:]); rest[0] != ']'; i++ {
			var element []byte
			element, rest = cutValue(rest)
			if !yield(i, element) {
				return
			}
		}
	}
}

// cutValue splits b after its first value, and drops the separators that follow it.
func cutValue(b []byte) (value, rest []byte) {
	n := valueLength(b)
	return b[:n], skipSeparators(b[n:])
}

func isSeparator(c byte) bool { return c <= ' ' || c == ',' || c == ':' }

func skipSeparators(b []byte) []byte {
	for len(b) > 0 && isSeparator(b[0]) {
		b = b[1:]
	}
	return b
}

// valueLength returns the length of the first value of b. It also works if b is invalid after that value.
func valueLength(b []byte) int {
	depth := 0
	for i := 0; i < len(b); i++ {
		switch c := b[i]; {
		case c == '"':
			i = closingQuote(b, i)
		case c == '{' || c == '[':
			depth++
		case depth == 0 && (isSeparator(c) || c == '}' || c == ']'):
			return i // the end of a number or a word
		case c == '}' || c == ']':
			depth--
		default:
			continue
		}
		if depth == 0 {
			return min(i+1, len(b))
		}
	}
	return len(b)
}

// closingQuote returns the index of the quote that ends the string at b[open], or len(b).
func closingQuote(b []byte, open int) int {
	for i := open + 1; ; i++ {
		n := bytes.IndexByte(b[i:], '"')
		if n < 0 {
			return len(b)
		}
		backslashes := n - len(bytes.TrimRight(b[i:i+n], `\`))
		i += n
		if backslashes%2 == 0 {
			return i
		}
	}
}

// cutRune removes the first character from the inside of a string. Half of a surrogate pair becomes U+FFFD.
func cutRune(b []byte) (r rune, rest []byte) {
	if b[0] != '\\' {
		r, size := utf8.DecodeRune(b)
		return r, b[size:]
	}
	if b[1] != 'u' {
		return rune("\"\\/\b\f\n\r\t"[strings.IndexByte(`"\/bfnrt`, b[1])]), b[2:]
	}
	r, rest = cutCodeUnit(b)
	if !utf16.IsSurrogate(r) {
		return r, rest
	}
	if bytes.HasPrefix(rest, []byte(`\u`)) {
		low, afterPair := cutCodeUnit(rest)
		if pair := utf16.DecodeRune(r, low); pair != utf8.RuneError {
			return pair, afterPair
		}
	}
	return utf8.RuneError, rest
}

// cutCodeUnit removes an escape such as \u00e9.
func cutCodeUnit(b []byte) (rune, []byte) {
	var unit [2]byte
	_, _ = hex.Decode(unit[:], b[2:6]) // the JSON is valid
	return rune(unit[0])<<8 | rune(unit[1]), b[6:]
}

// inside returns a string without its quotes, and whether it has escapes.
func inside(quoted []byte) (_ []byte, isEscaped bool) {
	return quoted[1 : len(quoted)-1], bytes.IndexByte(quoted, '\\') >= 0
}

// textOf decodes a string with one allocation.
func textOf(quoted []byte) string {
	rest, isEscaped := inside(quoted)
	if !isEscaped {
		return string(rest)
	}
	var text strings.Builder
	text.Grow(len(rest))
	for len(rest) > 0 {
		var r rune
		r, rest = cutRune(rest)
		text.WriteRune(r)
	}
	return text.String()
}

// bytesOf decodes a string in base64. It removes escapes in small parts, so that only the result takes memory.
func bytesOf(quoted []byte) ([]byte, error) {
	text, isEscaped := inside(quoted)
	if !isEscaped {
		return base64.StdEncoding.AppendDecode([]byte{}, text)
	}
	// An escape has at least one byte more than its character, and \u0041 has five more.
	length := max(0, len(text)-bytes.Count(text, []byte(`\`))-4*bytes.Count(text, []byte(`\u`)))
	out := make([]byte, 0, base64.StdEncoding.DecodedLen(length))
	const partBytes = 512 // a multiple of 4, so that only the last part may have padding
	part := make([]byte, 0, partBytes)
	for isPadded := false; len(text) > 0; part = part[:0] {
		for len(text) > 0 && len(part) < partBytes {
			var r rune
			if r, text = cutRune(text); r != '\r' && r != '\n' {
				part = append(part, byte(min(r, utf8.RuneSelf)))
			}
		}
		var err error
		if out, err = base64.StdEncoding.AppendDecode(out, part); err != nil || (isPadded && len(part) > 0) {
			return nil, errors.New("illegal base64 data")
		}
		isPadded = bytes.HasSuffix(part, []byte("="))
	}
	return out, nil
}
