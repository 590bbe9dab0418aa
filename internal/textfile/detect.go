package textfile

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

// ErrDialect reports a cell that programs write for different values, in a file that any of them can have written.
var ErrDialect = errors.New("its meaning depends on the program that wrote the file")

// Opener returns the table of a file from its start, in the given dialect.
type Opener func(Dialect) (*Table, error)

// FindDialect reads a file whose dialect nobody has named. It rules out the dialects that cannot have written
// the file, and returns ErrDialect if the others would read a cell differently.
func FindDialect(open Opener, warn func(string, ...any)) (Dialect, error) {
	t, err := open(CSV)
	switch {
	case err != nil:
		return CSV, err
	case t.inDump:
		return Postgres, nil
	case t.Delimiter == '\t' || t.Delimiter == '|': // databases write these without quotes
		if t.quotedHeader || t.in.skipTo(`"\`) {
			return csvOrPlain(open, t.quotedHeader, warn)
		}
		return Plain, nil
	case !t.in.skipTo(`\`):
		return CSV, nil
	}
	escapes := cassandraTwiceEscapes
	if t.headerLine == 0 { // as cqlsh writes by default
		escapes = cassandraEscapes
	}
	csv, err := surveyFile(open, CSV, escapes)
	if doubt := cmp.Or(csv.escapedQuote, csv.possibleEscape()); doubt != "" && csv.doubledQuote == "" {
		return CSV, errDialect(doubt)
	}
	return csv.asCSV(err, warn)
}

func errDialect(cell string) error { return fmt.Errorf("%s, and %w", cell, ErrDialect) }

func csvOrPlain(open Opener, quotedHeader bool, warn func(string, ...any)) (Dialect, error) {
	csv, err := surveyFile(open, CSV, postgresEscapes)
	if err != nil || quotedHeader {
		return csv.asCSV(err, warn)
	}
	plain, err := surveyFile(open, Plain, postgresEscapes)
	if err != nil {
		return CSV, err
	}
	needsQuotes := csv.doubledQuote != "" || csv.quotedRow || plain.misfits > csv.misfits
	escape := cmp.Or(plain.null, plain.possibleEscape())
	switch {
	case needsQuotes && csv.strayQuote == "":
		return csv.asCSV(nil, warn)
	case needsQuotes:
		return CSV, errDialect(csv.strayQuote)
	case escape != "" && plain.null == "" && plain.path != "" && csv.quoted == "":
		warn("%s, a path; reading the file without escapes. --format postgres decodes its backslashes", plain.path)
		return Plain, nil
	case escape != "":
		return CSV, errDialect(escape)
	case csv.quoted == "" && !csv.malformed:
		return Plain, nil
	case csv.malformed, csv.strayQuote != "":
		warn("the file is not valid CSV, so it is read without quotes, and each quote in it is stored")
		return Plain, nil
	case csv.needlessQuote != "":
		return CSV, errDialect(csv.needlessQuote)
	}
	warn("%s, as spreadsheets write it; reading the file as CSV. --format tsv keeps the quotes", csv.quoted)
	return CSV, nil
}

// CassandraVariant returns the dialect of a file that cqlsh has written, which depends on its version of Python.
func CassandraVariant(open Opener) (Dialect, error) {
	s, err := surveyFile(open, Cassandra, cassandraTwiceEscapes)
	if s.noEscape != "" || s.quotedBackslash != "" {
		return Cassandra, err
	}
	return cassandraTwice, err
}

// These patterns match the escapes that a program writes.
const (
	postgresEscapes       = `\\(?:[\\bfnrtv]|$)` // a delimiter is escaped too
	cassandraEscapes      = `\\[\\"nrt]|\\x[0-9a-f]{2}`
	cassandraTwiceEscapes = `\\"|\\\\(?:\\\\|[nrt]|x[0-9a-f]{2})`
)

// survey describes a file as one dialect splits it. Each string describes the first cell of its kind, or is empty.
type survey struct {
	// misfits counts the rows that do not have the width of the header.
	misfits int
	// malformed is true if a misplaced quote has ended the survey.
	malformed bool
	// quotedRow is true if a row has all its cells in quotes.
	quotedRow bool

	quoted        string
	doubledQuote  string // "a ""b"""
	needlessQuote string // "a", which a spreadsheet would write without quotes
	strayQuote    string // 12", which a CSV writer would put in quotes

	null            string // \N
	backslash       string
	noEscape        string // a backslash that the program would not write
	path            string // C:\temp
	escapedQuote    string // a \"b\"
	quotedBackslash string // "a\\b", which cqlsh quotes only before Python 3.10
}

// possibleEscape returns the first cell with a backslash, if all backslashes of the file can be escapes.
func (s *survey) possibleEscape() string {
	if s.noEscape != "" {
		return ""
	}
	return s.backslash
}

// asCSV decides what \N means in CSV. MySQL and others put text in quotes, and write null in this way.
func (s *survey) asCSV(err error, warn func(string, ...any)) (Dialect, error) {
	switch {
	case err != nil, s.null == "":
		return CSV, err
	case s.quoted == "":
		return CSV, errDialect(s.null)
	}
	warn(`%s; reading the file as CSV with \N for null. --format csv keeps it as text`, s.null)
	return csvWithNull, nil
}

func surveyFile(open Opener, dialect Dialect, escapes string) (s survey, _ error) {
	t, err := open(dialect)
	if err != nil {
		return s, err
	}
	escaped := regexp.MustCompile(`^(?:[^\\]|` + escapes + `)*$`)
	for {
		row, err := t.nextRaw()
		if errors.Is(err, ErrFieldCount) {
			s.misfits++
		} else if err != nil {
			s.malformed = errors.Is(err, ErrQuote)
			return s, nil // the import reports any other error
		}
		allQuoted := len(row.Cells) > 1
		for i, c := range row.Cells {
			s.add(c, Position{row.Line, i + 1}, t.Delimiter, escaped)
			allQuoted = allQuoted && c.Quoted
		}
		s.quotedRow = s.quotedRow || allQuoted
	}
}

func (s *survey) add(c Cell, at Position, delimiter rune, escaped *regexp.Regexp) {
	note := func(first *string, applies bool) {
		if applies && *first == "" {
			*first = describe(at, c)
		}
	}
	hasQuote := strings.Contains(c.Text, `"`)
	note(&s.strayQuote, hasQuote && !c.Quoted)
	if c.Quoted {
		note(&s.quoted, true)
		note(&s.doubledQuote, hasQuote)
		// Spreadsheets also quote commas and semicolons in tab-separated text. Between two quotes on different
		// lines, there may be whole rows.
		hasReason := c.Text == "" || c.Text != strings.TrimSpace(c.Text) || strings.ContainsAny(c.Text, ",;")
		note(&s.needlessQuote, !hasReason || strings.ContainsAny(c.Text, "\r\n"))
	}
	if strings.Contains(c.Text, `\`) {
		note(&s.backslash, true)
		note(&s.null, c.Text == `\N` && !c.Quoted)
		note(&s.noEscape, s.noEscape == "" && !escaped.MatchString(c.Text))
		note(&s.path, strings.HasPrefix(c.Text[1:], `:\`) && !strings.HasPrefix(c.Text[1:], `:\\`))
		note(&s.escapedQuote, !c.Quoted && strings.Contains(c.Text, `\"`))
		note(&s.quotedBackslash, c.Quoted && !strings.ContainsRune(c.Text, delimiter))
	}
}

// describe returns the position of a cell and its beginning, without control characters. Unlike %q, it
// leaves quotes and backslashes as the file has them.
func describe(at Position, c Cell) string {
	text := c.Text
	if c.Quoted {
		text = `"` + strings.ReplaceAll(text, `"`, `""`) + `"`
	}
	return fmt.Sprintf("%s has %.40s", at, strings.Map(func(c rune) rune {
		if unicode.IsPrint(c) {
			return c
		}
		return ' '
	}, text))
}
