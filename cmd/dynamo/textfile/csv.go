package textfile

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	// MaxRecordBytes limits the size of one record. It is large enough for the largest value in
	// base64.
	MaxRecordBytes = 24 << 20
	// MaxColumns bounds the cells of a row. It is the limit of common spreadsheets.
	MaxColumns = 16384
	// maxHeaderLine is the last line on which a header is detected.
	maxHeaderLine = 50
)

// Errors of tables.
var (
	// ErrNoHeader reports that no row has the required column names.
	ErrNoHeader = errors.New("no header found")
	// ErrAmbiguousHeader reports that a row could be the header or a title above it.
	ErrAmbiguousHeader = errors.New("ambiguous header")
	// ErrFieldCount reports a row that does not fit the header. Reading can continue after it.
	ErrFieldCount = errors.New("wrong number of fields")
)

// Cell is one field of a row.
type Cell struct {
	Text   string
	Quoted bool
}

// Trimmed returns the text without surrounding white space, unless it was quoted.
func (c Cell) Trimmed() string {
	if c.Quoted {
		return c.Text
	}
	return strings.TrimSpace(c.Text)
}

func (c Cell) filled() bool { return strings.TrimSpace(c.Text) != "" }

// Row has one cell for each column of its table.
type Row struct {
	Line  int
	Cells []Cell
}

// Table reads the rows of a CSV file. Unlike encoding/csv, it bounds the size of a row, accepts
// CR as a line ending, and preserves the line endings inside quotes.
type Table struct {
	// Header has the column names. A name may be empty.
	Header    []string
	Delimiter rune
	// Required has the indexes of the columns that were passed to NewTable.
	Required []int

	in *Reader
	// foldedHeader holds the column names in sorted order, normalized by fold.
	foldedHeader []string
	// padded is true if the header has spaces around its delimiters, so all cells are trimmed.
	padded bool
	buf    []byte
}

// Layout describes a CSV file. Fields that are zero are detected.
type Layout struct {
	Delimiter  rune
	HeaderLine int
}

// NewTable reads up to the header, which must have all required columns.
func NewTable(in *Reader, layout Layout, required ...string) (*Table, error) {
	delimiters := ",;\t|"
	if layout.Delimiter != 0 {
		delimiters = string(layout.Delimiter)
	}
	sample := in.Sample()
	header, err := findHeader(sample, delimiters, layout.HeaderLine, required)
	if err != nil {
		for range sample[:len(sample)/2] { // a wrong encoding is the more likely cause
			if _, readErr := in.Next(); readErr != nil && readErr != io.EOF {
				return nil, readErr
			}
		}
		return nil, err
	}
	for range sample[:header.offset] {
		if _, err := in.Next(); err != nil {
			return nil, err
		}
	}
	if title := strings.Trim(sample[:header.offset], " \r\n"+delimiters); title != "" {
		in.warn("the header is on line %d; skipping the text above it: %.60q", in.next.Line, title)
	}
	t := &Table{Delimiter: header.delimiter, in: in}
	row, err := t.readRow()
	if err != nil {
		return nil, err
	}
	t.Header, t.foldedHeader = names(row.Cells), foldedNames(row.Cells)
	for i, name := range t.Header {
		if first := slices.Index(t.Header, name); name != "" && first < i {
			return nil, Position{row.Line, i + 1}.Errorf("column %d is also named %.60q", first+1, name)
		}
		t.padded = t.padded || row.Cells[i].Trimmed() != row.Cells[i].Text
	}
	for _, name := range required {
		i, err := FindName(t.Header, name)
		if err != nil {
			return nil, Position{Line: row.Line}.Errorf("%w", err)
		}
		t.Required = append(t.Required, i)
	}
	return t, nil
}

func names(cells []Cell) []string {
	out := make([]string, len(cells))
	for i, c := range cells {
		out[i] = strings.TrimSpace(strings.TrimPrefix(c.Text, "\ufeff"))
	}
	return out
}

// foldedNames returns the texts of cells in sorted order, in lower case and without spaces, hyphens
// and underscores.
func foldedNames(cells []Cell) []string {
	out := names(cells)
	for i, name := range out {
		out[i] = fold(name)
	}
	slices.Sort(out)
	return out
}

// FindName returns the index of a column or field. Without an exact match it ignores letter case,
// spaces, hyphens and underscores. The index is -1 if the name is missing or ambiguous.
func FindName(all []string, name string) (int, error) {
	for _, match := range []func(string) bool{
		func(s string) bool { return s == name },
		func(s string) bool { return fold(s) == fold(name) },
	} {
		if i := slices.IndexFunc(all, match); i >= 0 {
			if slices.ContainsFunc(all[i+1:], match) {
				return -1, fmt.Errorf("several fields are named %q", name)
			}
			return i, nil
		}
	}
	return -1, fmt.Errorf("there is no field %q in %.200q", name, strings.Join(all, ", "))
}

func fold(name string) string {
	return strings.Map(func(c rune) rune {
		if unicode.IsSpace(c) || c == '_' || c == '-' {
			return -1
		}
		return unicode.ToLower(c)
	}, name)
}

// Next returns the next row, or io.EOF. It skips empty rows and repetitions of the header.
func (t *Table) Next() (Row, error) {
	for {
		row, err := t.readRow()
		if err != nil {
			return Row{}, err
		}
		if !slices.ContainsFunc(row.Cells, Cell.filled) {
			continue
		}
		width := len(t.Header)
		for len(row.Cells) < width && t.Header[len(row.Cells)] == "" {
			row.Cells = append(row.Cells, Cell{})
		}
		if n := len(row.Cells); n < width || slices.ContainsFunc(row.Cells[width:], Cell.filled) {
			return Row{}, Position{row.Line, min(n, width) + 1}.Errorf("%w: the row has %d, the header %d", ErrFieldCount, n, width)
		}
		row.Cells = row.Cells[:width]
		if width > 1 && t.isHeader(row) {
			for i, name := range names(row.Cells) {
				if fold(name) != fold(t.Header[i]) {
					return Row{}, Position{row.Line, i + 1}.Errorf("the header is repeated in another order; split the file at this line")
				}
			}
			t.in.warn("line %d repeats the header; skipping it", row.Line)
			continue
		}
		if t.padded {
			for i, c := range row.Cells {
				row.Cells[i].Text = c.Trimmed()
			}
		}
		return row, nil
	}
}

// isHeader reports whether row consists of the column names, in any order and letter case.
func (t *Table) isHeader(row Row) bool {
	// The first cell rules out most rows cheaply.
	_, found := slices.BinarySearch(t.foldedHeader, foldedNames(row.Cells[:1])[0])
	return found && slices.Equal(foldedNames(row.Cells), t.foldedHeader)
}

// readRow reads up to a CR or LF outside quotes. The LF of a CRLF thus yields an empty row.
func (t *Table) readRow() (Row, error) {
	row := Row{Line: t.in.next.Line}
	for room := MaxRecordBytes; len(row.Cells) < MaxColumns; {
		cell, end, err := t.readCell(Position{t.in.next.Line, len(row.Cells) + 1}, room)
		if err != nil && (err != io.EOF || len(row.Cells) == 0 && cell == Cell{}) {
			return Row{}, err
		}
		if row.Cells = append(row.Cells, cell); end != t.Delimiter {
			return row, nil
		}
		room -= len(cell.Text)
	}
	return Row{}, Position{Line: row.Line}.Errorf("the row has more than %d columns", MaxColumns)
}

// readCell returns a cell and the character after it. The last cell of the file comes with io.EOF.
func (t *Table) readCell(at Position, room int) (cell Cell, end rune, err error) {
	t.buf = t.buf[:0]
	blank, inQuotes, previous := true, false, rune(0)
	for len(t.buf) <= room {
		c, err := t.in.Next()
		switch {
		case err == io.EOF && inQuotes:
			return Cell{}, 0, at.Errorf("the quote is never closed")
		case err != nil, !inQuotes && (c == t.Delimiter || c == '\n' || c == '\r'):
			cell.Text = string(t.buf)
			return cell, c, err
		case c == '"' && inQuotes:
			inQuotes = false
		case c == '"' && cell.Quoted && previous == '"':
			inQuotes, t.buf = true, append(t.buf, '"')
		case c == '"' && blank:
			inQuotes, cell.Quoted, t.buf = true, true, t.buf[:0]
		case inQuotes || !cell.Quoted:
			t.buf = utf8.AppendRune(t.buf, c)
		case c != ' ' && c != '\t':
			return Cell{}, 0, at.Errorf(`text follows the closing quote; write a quote inside quotes as ""`)
		}
		blank, previous = blank && (c == ' ' || c == '\ufeff'), c
	}
	return Cell{}, 0, at.Errorf("the row is longer than %d MiB; a closing quote may be missing", MaxRecordBytes>>20)
}
