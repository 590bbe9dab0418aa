package textfile

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// ErrNotMySQL reports text that MySQL does not write with its default escapes.
var ErrNotMySQL = errors.New("MySQL does not write this by default")

// MySQLVariant returns the dialect of a file that MySQL has written, which depends on the options of its export.
func MySQLVariant(open Opener, warn func(string, ...any)) (Dialect, error) {
	t, err := open(CSV)
	if err != nil {
		return MySQL, err
	}
	unquoted, err := mysqlLineEnd(t, open)
	if err != nil {
		return MySQL, err
	}
	if t, err = open(CSV); err != nil || t.quotedHeader {
		return MySQL, err
	}
	if !t.in.skipToOpeningQuote(t.Delimiter) {
		return unquoted, nil
	}

	// With ENCLOSED BY, each text is in quotes. Without it, a quote is an ordinary character.
	with, err := surveyFile(open, MySQL, "")
	if err != nil {
		return MySQL, err
	}
	isTabs, allEnclosed := t.Delimiter == '\t', with.quoted != "" && with.bareText == "" && !with.malformed
	if allEnclosed && !isTabs {
		return MySQL, nil
	}
	if with.quoted == "" && !with.malformed {
		return unquoted, nil
	}
	without, err := surveyFile(open, unquoted, "")
	switch {
	case err != nil:
		return MySQL, err
	case without.misfits > with.misfits && !with.malformed, allEnclosed && without.enclosedQuote != "":
		return MySQL, nil
	case isTabs && t.HasHeader() && without.null == "": // from the client, which adds no quotes
		return unquoted, nil
	case allEnclosed:
		warn("%s, and all other texts have quotes too, so they are removed; --format postgres keeps them", with.quoted)
		return MySQL, nil
	case without.bareText == "" || (without.misfits > 0 && with.bareText == ""):
		return MySQL, nil // the import reports the misplaced quote
	case isTabs || with.malformed || with.strayQuote != "":
		return unquoted, nil
	}
	return MySQL, fmt.Errorf("%s, but %s, and %w", with.quoted, with.bareText, ErrNotMySQL)
}

// mysqlLineEnd returns the dialect without quotes for the file of t, which it leaves unusable. MySQL escapes only the
// first character of its line ending. So if that is LF, a CR is data, and if it is CRLF, a single LF is.
func mysqlLineEnd(t *Table, open Opener) (Dialect, error) {
	switch {
	case t.HasHeader() && t.in.afterCR:
		return mysqlCRLF, nil
	case t.HasHeader() || !t.in.skipTo("\r"):
		return mysqlLF, nil
	}
	lf, err := surveyFile(open, mysqlLF, "")
	if err != nil || lf.rowsWithCR == 0 {
		return mysqlLF, err
	}
	crlf, err := surveyFile(open, mysqlCRLF, "")
	if crlf.isComplete && cmp.Or(lf.misfits-crlf.misfits, 2*lf.rowsWithCR-lf.rows) >= 0 {
		return mysqlCRLF, err
	}
	return mysqlLF, err
}

// unescapeMySQL replaces the escapes that LOAD DATA reads. It refuses a backslash before any other letter or digit,
// which shows that the file has no escapes.
func unescapeMySQL(text string) (string, error) {
	const letters, characters = "0bnrtZ", "\x00\b\n\r\t\x1a"
	if !strings.Contains(text, `\`) {
		return text, nil
	}
	var b strings.Builder
	b.Grow(len(text))
	for {
		before, rest, found := strings.Cut(text, `\`)
		b.WriteString(before)
		if !found {
			return b.String(), nil
		}
		if rest == "" {
			return "", fmt.Errorf("the cell ends with a single backslash, and %w", ErrNotMySQL)
		}
		if i := strings.IndexByte(letters, rest[0]); i >= 0 {
			b.WriteByte(characters[i])
		} else if !startsWithLetterOrDigit(rest) {
			b.WriteByte(rest[0])
		} else {
			return "", fmt.Errorf(`the cell has \%.1s, and %w`, rest, ErrNotMySQL)
		}
		text = rest[1:]
	}
}

func startsWithLetterOrDigit(text string) bool {
	c, _ := utf8.DecodeRuneInString(text)
	return unicode.IsLetter(c) || unicode.IsDigit(c)
}
