package textfile

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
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
	return CSV, cmp.Or(err, csv.ruleOutMySQL())
}

// RuleOutMySQL returns ErrDialect if a file that is otherwise known to be CSV may have the escapes of MySQL.
func RuleOutMySQL(open Opener) error {
	t, err := open(CSV)
	if err != nil || !t.in.skipTo(`\`) {
		return err
	}
	csv, err := surveyFile(open, CSV, "")
	return cmp.Or(err, csv.ruleOutMySQL())
}

func errDialect(cell string) error { return fmt.Errorf("%s, and %w", cell, ErrDialect) }

func csvOrPlain(open Opener, quotedHeader bool, warn func(string, ...any)) (Dialect, error) {
	csv, err := surveyFile(open, CSV, "")
	if err != nil || quotedHeader {
		return CSV, cmp.Or(err, csv.ruleOutMySQL())
	}
	plain, err := surveyFile(open, Plain, tabEscapes)
	if err != nil {
		return CSV, err
	}
	needsQuotes := csv.doubledQuote != "" || csv.quotedRow || plain.misfits > csv.misfits
	escape := cmp.Or(plain.nullWithBackslash(), plain.possibleEscape(), plain.enclosedQuote)
	switch {
	case needsQuotes && csv.strayQuote == "":
		return CSV, csv.ruleOutMySQL()
	case needsQuotes:
		return CSV, errDialect(csv.strayQuote)
	case escape != "" && plain.null == "" && plain.path != "" && csv.quoted == "":
		warn("%s, a path; reading the file without escapes. --format postgres or mysql decodes its backslashes", plain.path)
		return Plain, nil
	case escape != "":
		return CSV, errDialect(escape)
	case csv.quoted == "" && !csv.malformed:
		return Plain, nil
	case csv.malformed, csv.strayQuote != "":
		warn("the file is not valid CSV, so it is read without quotes, and each quote in it is stored")
		return Plain, nil
	case csv.needlessQuote != "", csv.null != "": // no spreadsheet has written this
		return CSV, errDialect(cmp.Or(csv.needlessQuote, csv.quoted))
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
	// PostgreSQL and MySQL escape a delimiter too, and MySQL a NUL. But scans\01.png is a path.
	tabEscapes = `(?:\\0)*\\(?:[\\bfnrtv]|$)|(?:\\0)+(?:[^\\\d]|$)`
	// In CSV, an escaped quote or delimiter ends the cell.
	mysqlEscapes          = `(?:\\0)*\\(?:[\\"\r\n]|$)|(?:\\0)+(?:[^\\\d]|$)`
	cassandraEscapes      = `\\[\\"nrt]|\\x[0-9a-f]{2}`
	cassandraTwiceEscapes = `\\"|\\\\(?:\\\\|[nrt]|x[0-9a-f]{2})`
)

// survey describes a file as one dialect splits it. Each string describes the first cell of its kind, or is empty.
type survey struct {
	hasHeader bool
	// misfits counts the rows that do not have the width of the header, and rowsWithCR those that end with CR.
	rows, misfits, rowsWithCR int
	// isComplete is true if no error has ended the survey.
	isComplete bool
	// malformed is true if a misplaced quote has ended the survey.
	malformed bool
	// quotedRow is true if a row has all its cells in quotes.
	quotedRow bool

	quoted        string
	doubledQuote  string // "a ""b"""
	needlessQuote string // "a", which a spreadsheet would write without quotes
	strayQuote    string // 12", which a CSV writer would put in quotes
	bareText      string // a, which ENCLOSED BY would put in quotes

	null            string // \N
	backslash       string // any other backslash
	noEscape        string // a backslash that the program would not write
	path            string // C:\temp
	escapedQuote    string // a \"b\"
	quotedBackslash string // "a\\b", which cqlsh quotes only before Python 3.10
	enclosedQuote   string // "a \"b\"" as a whole, in a dialect without quotes
	notMySQL        string // a backslash that MySQL would not write in CSV
	innerBackslash  string // a\b, unlike C:\
}

// possibleEscape returns the first cell with a backslash, if all backslashes of the file can be escapes.
func (s *survey) possibleEscape() string {
	if s.noEscape != "" {
		return ""
	}
	return s.backslash
}

// nullWithBackslash describes a \N and another backslash, if the file has both. That one may then be an escape.
func (s *survey) nullWithBackslash() string {
	if s.null == "" || s.backslash == "" {
		return ""
	}
	return s.null + ", but " + s.backslash
}

// ruleOutMySQL returns ErrDialect if a survey in the dialect CSV may have met the escapes of MySQL.
func (s *survey) ruleOutMySQL() error {
	switch {
	case s.nullWithBackslash() != "":
		return errDialect(s.nullWithBackslash())
	case s.backslash == "" || s.notMySQL != "" || s.doubledQuote != "":
		return nil
	case s.innerBackslash != "" && (!s.hasHeader || s.quotedBackslash != ""): // MySQL writes no header, but people add one
		return errDialect(s.innerBackslash)
	case s.misfits > 0: // an escaped delimiter or line break has split a cell
		return errDialect(s.backslash)
	}
	return nil
}

// escapePatterns match the cells whose backslashes can all be escapes: of the program in question, and of MySQL.
type escapePatterns struct{ program, mysql *regexp.Regexp }

// surveyFile reads a whole file. escapes is the pattern for survey.noEscape, and may be empty.
func surveyFile(open Opener, dialect Dialect, escapes string) (s survey, _ error) {
	t, err := open(dialect)
	if err != nil {
		return s, err
	}
	s.hasHeader = t.HasHeader()
	whole := func(escapes string) *regexp.Regexp { return regexp.MustCompile(`^(?:[^\\]|` + escapes + `)*$`) }
	patterns := escapePatterns{whole(escapes), whole(mysqlEscapes)}
	for {
		row, err := t.nextRaw()
		if errors.Is(err, ErrFieldCount) {
			s.misfits++
		} else if err != nil {
			s.isComplete, s.malformed = err == io.EOF, errors.Is(err, ErrQuote)
			return s, nil // the import reports any other error
		}
		s.rows++
		if strings.HasSuffix(row.Cells[len(row.Cells)-1].Text, "\r") {
			s.rowsWithCR++
		}
		allQuoted := len(row.Cells) > 1
		for i, c := range row.Cells {
			s.add(c, Position{row.Line, i + 1}, t, patterns)
			allQuoted = allQuoted && c.Quoted
		}
		s.quotedRow = s.quotedRow || allQuoted
	}
}

func (s *survey) add(c Cell, at Position, t *Table, escaped escapePatterns) {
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
		note(&s.needlessQuote, s.needlessQuote == "" && !spreadsheetMayQuote(c.Text))
	} else if s.bareText == "" && t.dialect.IsMySQL() {
		note(&s.bareText, isBareText(c.Text))
	}
	switch {
	case !strings.Contains(c.Text, `\`):
	case strings.TrimSpace(c.Text) == NullEscape:
		note(&s.null, !c.Quoted)
		note(&s.noEscape, true)
		note(&s.notMySQL, c.Quoted)
	default:
		note(&s.backslash, true)
		note(&s.noEscape, s.noEscape == "" && !escaped.program.MatchString(c.Text))
		note(&s.notMySQL, s.notMySQL == "" && t.dialect == CSV && !escaped.mysql.MatchString(c.Text))
		note(&s.innerBackslash, strings.Contains(c.Text[:len(c.Text)-1], `\`))
		note(&s.path, strings.HasPrefix(c.Text[1:], `:\`) && !strings.HasPrefix(c.Text[1:], `:\\`))
		note(&s.quotedBackslash, c.Quoted && !strings.ContainsRune(c.Text, t.Delimiter))
		if !c.Quoted && strings.Contains(c.Text, `\"`) {
			note(&s.escapedQuote, true)
			note(&s.enclosedQuote, c.Text[0] == '"' && strings.Count(c.Text, `"`) == strings.Count(c.Text, `\"`)+2)
		}
	}
}

// spreadsheetMayQuote reports whether a spreadsheet has a reason to quote text between tabs. It also quotes commas
// and semicolons there. Between two quotes on different lines, there may be whole rows.
func spreadsheetMayQuote(text string) bool {
	hasReason := text == "" || text != strings.TrimSpace(text) || strings.ContainsAny(text, ",;")
	return hasReason && !strings.ContainsAny(text, "\r\n")
}

// isBareText reports whether text has letters, and is not a number, a null or a part of a text in quotes.
func isBareText(text string) bool {
	if !strings.ContainsFunc(text, unicode.IsLetter) || strings.HasPrefix(text, `"`) || text == NullWord || text == NullEscape {
		return false
	}
	_, err := strconv.ParseFloat(text, 64)
	return err != nil || strings.IndexFunc(text, unicode.IsLetter) == 0 // ParseFloat accepts the name Nan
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
