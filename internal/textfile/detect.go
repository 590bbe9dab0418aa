package textfile

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode"
)

// Detection is the dialect of a file, and the reason for it.
type Detection struct {
	Dialect Dialect
	// Reason describes the cell that has decided. It is empty if there is no doubt.
	Reason string
	// Alternative is another dialect that would fit the file, or else Dialect.
	Alternative Dialect
}

// DetectDialect reads a whole file up to three times to find its dialect. open returns a new Reader of the
// file. A layout.Dialect other than CSV is kept, apart from the choice between the variants of cqlsh.
func DetectDialect(open func() (*Reader, error), layout Layout, required ...string) (Detection, error) {
	d := detector{open: open, layout: layout, required: required}
	if layout.Dialect == Cassandra {
		s, err := d.survey(Cassandra)
		return certain(s.cassandraVariant(), ""), err
	}
	t, err := d.table(layout.Dialect)
	switch {
	case err != nil:
		return Detection{}, err
	case !layout.Dialect.hasQuotes() && !t.displayed && !t.inDump:
		return d.checkUnquoted(t), nil
	case t.dialect != CSV: // set by the caller, or by the start of the file
		return certain(t.dialect, ""), nil
	case t.Delimiter == '\t' || t.Delimiter == '|':
		if t.in.skipTo(`"\`) {
			return d.plainOrCSV(t.quotedHeader)
		}
		if !t.quotedHeader {
			return certain(Plain, ""), nil
		}
	case t.in.skipTo(`\`):
		return d.cassandraOrCSV()
	}
	return Detection{}, nil
}

func certain(d Dialect, reason string) Detection { return Detection{d, reason, d} }

type detector struct {
	open     func() (*Reader, error)
	layout   Layout
	required []string
}

func (d detector) table(dialect Dialect) (*Table, error) {
	in, err := d.open()
	if err != nil {
		return nil, err
	}
	d.layout.Dialect = dialect
	return NewTable(in, d.layout, d.required...)
}

// checkUnquoted keeps the dialect without quotes that the caller has set, but reports CSV as an alternative if
// all quotes are where CSV would put them. The same sqlite3 command writes either one, depending on its version.
func (d detector) checkUnquoted(t *Table) Detection {
	if !t.in.skipTo(`"`) {
		return certain(t.dialect, "")
	}
	csv, csvErr := d.survey(CSV)
	unquoted, unquotedErr := d.survey(t.dialect)
	fitsCSV := csvErr == nil && unquotedErr == nil && !csv.malformed && csv.strayQuote == "" && csv.misfits <= unquoted.misfits
	swallowsRows := t.dialect == Postgres && csv.multiline != ""
	if !fitsCSV || swallowsRows {
		return certain(t.dialect, "")
	}
	return Detection{t.dialect, unquoted.leadingQuote, CSV}
}

// plainOrCSV decides for the delimiters that databases use without quotes.
func (d detector) plainOrCSV(quotedHeader bool) (Detection, error) {
	csv, err := d.survey(CSV)
	if err != nil {
		return Detection{}, err
	}
	plain, err := d.survey(Plain)
	if quotedHeader || err != nil {
		return csv.asCSV(), nil
	}
	// unquoted is the evidence that quotes are ordinary characters.
	var unquoted string
	switch {
	case csv.malformed && (plain.misfits > 0 || (csv.doubledQuote != "" && plain.null == "")):
		return Detection{}, nil // the import stops at the defect
	case csv.malformed:
		unquoted = plain.leadingQuote
	case plain.misfits > csv.misfits:
		return csv.asCSV(), nil
	case csv.multiline != "" && plain.width > 1: // CSV would swallow complete rows
		unquoted = csv.multiline
	case csv.strayQuote != "":
		unquoted = csv.strayQuote
	case csv.doubledQuote != "":
		return csv.asCSV(), nil
	case csv.unquotedText && !csv.fitsSQLite:
		unquoted = csv.needlessQuote
	}
	fitsPostgres := plain.backslash != "" && plain.notPostgres == ""
	quotesSuggestCSV := unquoted == "" && plain.leadingQuote != ""
	switch {
	case fitsPostgres && plain.null != "" && plain.path == "" && quotesSuggestCSV:
		return Detection{Postgres, plain.leadingQuote, CSV}, nil
	case fitsPostgres && plain.null != "" && plain.path == "":
		return certain(Postgres, plain.null), nil
	case fitsPostgres && (plain.null != "" || (plain.path == "" && !quotesSuggestCSV)):
		return Detection{Postgres, cmp.Or(plain.null, plain.backslash), Plain}, nil
	case plain.leadingQuote != "" && unquoted != "":
		return Detection{Plain, unquoted, CSV}, nil
	case plain.leadingQuote != "":
		return Detection{CSV, plain.leadingQuote, Plain}, nil
	case fitsPostgres || plain.null != "":
		return Detection{Plain, cmp.Or(plain.null, plain.backslash), Postgres}, nil
	}
	return certain(Plain, ""), nil // no cell is quoted
}

// cassandraOrCSV decides for a file with backslashes and the usual delimiters of CSV.
func (d detector) cassandraOrCSV() (Detection, error) {
	csv, csvErr := d.survey(CSV)
	cassandra, err := d.survey(Cassandra)
	if err = cmp.Or(csvErr, err); err != nil {
		return Detection{}, err
	}
	variant := cassandra.cassandraVariant()
	switch {
	case cassandra.malformed || cassandra.notCassandra != "" || cassandra.strayQuote != "" || cassandra.misfits > csv.misfits:
		return csv.asCSV(), nil
	case csv.malformed || csv.strayQuote != "" || csv.misfits > cassandra.misfits:
		return certain(variant, cmp.Or(cassandra.escapedQuote, cassandra.backslash)), nil
	case cassandra.escapedQuote != "" || csv.path != "" || cassandra.backslash == "":
		return Detection{}, nil
	case len(d.layout.Columns) > 0: // cqlsh writes no header by default
		return Detection{variant, cassandra.backslash, CSV}, nil
	}
	return Detection{CSV, cassandra.backslash, Cassandra}, nil
}

// survey describes a file as one dialect would split it. Each string describes the first cell of its
// kind, or is empty.
type survey struct {
	// misfits counts the rows that do not have the width of the header.
	width, misfits int
	// malformed is true if a misplaced quote has ended the survey.
	malformed bool

	leadingQuote  string // "a, in a dialect without quotes
	strayQuote    string // a quote in an unquoted cell, which CSV writers avoid
	doubledQuote  string // "a ""b"""
	escapedQuote  string // a \"b\"
	needlessQuote string // "a"
	multiline     string
	hasQuoted     bool
	unquotedText  bool // an unquoted cell has letters, so the writer does not quote all text
	fitsSQLite    bool // the quoted cells are exactly those that sqlite3 -tabs quotes since 3.52

	backslash, null           string
	path                      string // C:\temp
	notPostgres, notCassandra string // a backslash that the program would not write
	escapedOnce               string // a cell that cannot be cassandraTwice
}

// asCSV decides for CSV. It suggests Postgres only for a file without quoted cells, whose quotes that
// dialect would keep.
func (s *survey) asCSV() Detection {
	switch {
	case s.null == "":
		return Detection{}
	case s.hasQuoted:
		return Detection{csvWithNull, s.null, CSV}
	}
	return Detection{CSV, s.null, Postgres}
}

func (s *survey) cassandraVariant() Dialect {
	if s.escapedOnce != "" {
		return Cassandra
	}
	return cassandraTwice
}

func (d detector) survey(dialect Dialect) (*survey, error) {
	s := &survey{}
	t, err := d.table(dialect)
	if err != nil {
		return s, err
	}
	s.width, s.fitsSQLite = len(t.Header), t.Delimiter == '\t'
	p := newEscapePatterns()
	for {
		row, err := t.nextRaw()
		switch {
		case err == io.EOF:
			return s, nil
		case errors.Is(err, ErrFieldCount):
			s.misfits++
		case err != nil:
			s.malformed = errors.Is(err, ErrQuote)
			return s, nil // the import reports any other error
		}
		for i, c := range row.Cells {
			s.add(c, Position{row.Line, i + 1}, t, p)
		}
	}
}

// escapePatterns match whole cells whose backslashes are as a program writes them, except for path.
type escapePatterns struct{ postgres, cassandra, cassandraTwice, path *regexp.Regexp }

func newEscapePatterns() escapePatterns {
	cell := func(escapes string) *regexp.Regexp { return regexp.MustCompile(`^(?:[^\\]|` + escapes + `)*$`) }
	return escapePatterns{
		postgres:       cell(`\\[\\bfnrtv]`),
		cassandra:      cell(`\\[\\"nrt]|\\x[0-9a-f]{2}`),
		cassandraTwice: cell(`\\"|\\\\(?:\\\\|[nrt]|x[0-9a-f]{2})`),
		path:           regexp.MustCompile(`\b[A-Za-z]:\\[^\\]`),
	}
}

func (s *survey) add(c Cell, at Position, t *Table, p escapePatterns) {
	note := func(first *string, applies bool) {
		if applies && *first == "" {
			*first = describe(at, c, t.dialect)
		}
	}
	quotes := strings.Count(c.Text, `"`)
	if t.dialect.hasEscapes() {
		note(&s.escapedQuote, strings.Contains(c.Text, `\"`))
		quotes -= strings.Count(c.Text, `\"`)
	}
	if c.Quoted {
		s.hasQuoted = true
		note(&s.doubledQuote, quotes > 0)
		note(&s.multiline, strings.ContainsAny(c.Text, "\r\n"))
		// Spreadsheets also quote commas and semicolons in tab-separated text.
		note(&s.needlessQuote, c.filled() && c.Text == strings.TrimSpace(c.Text) && !strings.ContainsAny(c.Text, "\",;\t|\r\n"))
	} else {
		note(&s.leadingQuote, quotes > 0 && strings.HasPrefix(strings.TrimLeft(c.Text, " "), `"`))
		note(&s.strayQuote, quotes > 0)
		s.unquotedText = s.unquotedText || (c.filled() && !isNumber(c.Text) && c.Text != `\N`)
	}
	if c.Text != "" && c.Quoted != strings.ContainsFunc(c.Text, sqliteQuotes) {
		s.fitsSQLite = false
	}
	if !strings.Contains(c.Text, `\`) {
		return
	}
	note(&s.backslash, true)
	note(&s.null, c.Text == `\N` && !c.Quoted)
	note(&s.path, p.path.MatchString(c.Text))
	note(&s.notPostgres, c.Text != `\N` && c.Text != endOfData && !p.postgres.MatchString(c.Text))
	note(&s.notCassandra, !p.cassandra.MatchString(c.Text))
	// Only the older writer quotes a cell because of its backslashes.
	note(&s.escapedOnce, !p.cassandraTwice.MatchString(c.Text) || (c.Quoted && !strings.ContainsRune(c.Text, t.Delimiter)))
}

// sqliteQuotes reports whether sqlite3 puts a cell with this character in quotes.
func sqliteQuotes(c rune) bool { return c <= ' ' || c >= unicode.MaxASCII || c == '"' || c == '\'' }

// describe returns the position of a cell and its beginning, as the file has it.
func describe(at Position, c Cell, d Dialect) string {
	text := c.Text
	if c.Quoted && d == CSV {
		text = strings.ReplaceAll(text, `"`, `""`)
	}
	if c.Quoted {
		text = `"` + text + `"`
	}
	text, _, _ = strings.Cut(text, "\n")
	return at.String() + " has " + printable(text)
}

// printable returns the first 40 characters of text without control characters. Unlike %q, it leaves
// quotes and backslashes as they are.
func printable(text string) string {
	return fmt.Sprintf("%.40s", strings.Map(func(c rune) rune {
		if unicode.IsPrint(c) {
			return c
		}
		return ' '
	}, text))
}
