package textfile

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"dynamo/internal/slicesx"
)

// headerCandidate is a row that has all required names.
type headerCandidate struct {
	line, offset int
	delimiter    rune
	cells        []Cell
}

func (c headerCandidate) hasSeveralNames() bool {
	return slices.IndexFunc(c.cells, Cell.filled) < len(c.cells)-1
}

// findHeader locates the header in sample, on the given line unless that is 0. A row with only one
// non-empty cell may be a title, so it is chosen only if no candidate has several.
func findHeader(sample, delimiters string, line int, required []string, warn func(string, ...any)) (headerCandidate, error) {
	candidates := headerCandidates(sample, delimiters, line, required)
	if len(candidates) == 0 && line != 0 {
		return headerCandidate{}, fmt.Errorf("%w: line %d does not have the columns %q", ErrNoHeader, line, required)
	}
	if len(candidates) == 0 {
		first, _, _ := strings.Cut(sample, "\n")
		return headerCandidate{}, fmt.Errorf("%w: no row has the columns %q; line 1 is %.200q", ErrNoHeader, required, strings.TrimSpace(first))
	}
	first := max(0, slices.IndexFunc(candidates, headerCandidate.hasSeveralNames))
	header := candidates[first]
	at := Position{Line: header.line}
	if line == 0 && len(required) > 0 && header.looksLikeData(sample, required) {
		return header, at.Errorf("%w: this line has %q, but looks like data", ErrAmbiguousHeader, required)
	}
	for _, other := range candidates[first+1:] {
		if other.line == header.line && other.hasSeveralNames() {
			return header, at.Errorf("the delimiter could be %q or %q", header.delimiter, other.delimiter)
		}
		if other.line <= header.line {
			continue
		}
		switch signs := header.signsOfData(sample, other, required); {
		case signs < 2:
			return header, at.Errorf("%w: this line may be a title, because line %d also has %q", ErrAmbiguousHeader, other.line, required)
		case signs == 2:
			warn("reading line %d as the header and line %d as data, although both have %q", header.line, other.line, required)
			warn = func(string, ...any) {}
		}
	}
	if line == 0 && !header.hasSeveralNames() {
		rest := strings.TrimLeft(sample[nextLine(sample, header.offset):], " \r\n"+delimiters)
		for _, d := range delimiters {
			if len(firstRow(rest, d)) > len(header.cells) {
				return header, at.Errorf("%w: this line may be a title, because it has one name and the next row has several cells", ErrAmbiguousHeader)
			}
		}
	}
	return header, nil
}

// signsOfData counts the signs that c is the header and a later candidate is one of its rows, as "Bob,2,ID"
// below "name,id,state". The alternative is that c is a title, as "Sorted by;id" above "id;price".
func (c headerCandidate) signsOfData(sample string, later headerCandidate, required []string) (signs int) {
	const certain = 4
	whole := wholeRow(sample[later.offset:], c.delimiter, CSV)
	row := trimRow(whole)
	switch {
	case len(row) > len(c.cells), len(whole) < min(2, len(c.cells)), later.delimiter != c.delimiter && len(c.cells) == 1 && later.hasSeveralNames():
		return 0
	case len(row) > 1 && slices.Equal(foldedNames(row), foldedNames(c.cells)): // a repetition
		return certain
	case !hasNames(row, required):
		return certain
	}
	isRequired := func(cell Cell) bool {
		return slices.ContainsFunc(required, func(name string) bool { return SameName(name, cell.Text) })
	}
	hasDigit := func(cell Cell) bool { return strings.ContainsFunc(cell.Text, unicode.IsDigit) }
	above := firstRow(sample[nextLine(sample, c.offset):later.offset], c.delimiter)
	for _, sign := range []bool{
		slices.ContainsFunc(row, hasDigit) || len(row) < len(c.cells),
		hasDigit(row[0]) && !isRequired(row[0]),
		// The names are spelled differently.
		slices.ContainsFunc(row, func(cell Cell) bool { return isRequired(cell) && !slices.Contains(names(c.cells), cell.Trimmed()) }),
		// Another row lies between the two.
		len(above) > 0 && len(above) <= len(c.cells),
		// c is not a label with a value.
		len(c.cells) > 2 || isRequired(c.cells[0]),
	} {
		if sign {
			signs++
		}
	}
	return signs
}

// looksLikeData reports whether c is probably a row of a file without a header, which happens to have
// a cell such as "ID". That takes two of three signs.
func (c headerCandidate) looksLikeData(sample string, required []string) bool {
	fullRows := 0
	for offset := 0; offset < c.offset; offset = nextLine(sample, offset) {
		if row := firstRow(sample[offset:], c.delimiter); len(row) == len(c.cells) && len(row) > 1 {
			fullRows++
		} else {
			fullRows = 0
		}
	}
	belowRows := fullRows > 1 || (fullRows == 1 && len(c.cells) > 2)
	hasNumber := slices.ContainsFunc(c.cells, func(cell Cell) bool { return isNumber(cell.Text) && !isYear(cell.Text) })
	// A matrix has numbers as names, after the name of its key.
	otherSpelling := !slices.Contains(names(c.cells), required[0]) && (c.line > 1 || !SameName(c.cells[0].Text, required[0]))
	if belowRows {
		return hasNumber || otherSpelling
	}
	return hasNumber && otherSpelling
}

func isNumber(text string) bool {
	return strings.ContainsFunc(text, unicode.IsDigit) && strings.Trim(text, "0123456789+-.,eE ") == ""
}

func isYear(text string) bool {
	year, _ := strconv.Atoi(strings.TrimSpace(text))
	return year >= 1900 && year <= 2100
}

// findDelimiter returns the delimiter with which most of the first lines have the cells of layout.Columns.
func findDelimiter(sample string, layout Layout) (best rune, _ error) {
	most := -1
	for _, d := range layout.delimiters() {
		fits := 0
		for line, offset := 0, 0; line < maxHeaderLine && offset < len(sample); line, offset = line+1, nextLine(sample, offset) {
			if slices.ContainsFunc([]Dialect{Plain, CSV, Cassandra}, func(dialect Dialect) bool {
				row := wholeRow(sample[offset:], d, dialect)
				return len(row) == len(layout.Columns) && slices.ContainsFunc(row, Cell.filled)
			}) {
				fits++
			}
		}
		if fits > most {
			best, most = d, fits
		}
	}
	switch first, _, _ := strings.Cut(strings.TrimSpace(sample), "\n"); {
	case most > 0 || first == "" || layout.Delimiter != 0:
		return best, nil
	case len(sample) > sampleBytes/2 && len(first) > len(sample)/2:
		return 0, errors.New("the first row is too long to detect the delimiter")
	default:
		return 0, fmt.Errorf("no row has %d columns; the first is %.200q", len(layout.Columns), strings.TrimSpace(first))
	}
}

func headerCandidates(sample, delimiters string, onlyLine int, required []string) (found []headerCandidate) {
	last := cmp.Or(onlyLine, maxHeaderLine)
	for line, offset := 1, 0; line <= last && offset < len(sample); line, offset = line+1, nextLine(sample, offset) {
		if line < onlyLine {
			continue
		}
		for _, d := range delimiters {
			if cells := firstRow(sample[offset:], d); len(cells) > 0 && hasNames(cells, required) {
				found = append(found, headerCandidate{line, offset, d, cells})
			}
		}
	}
	return found
}

// nextLine returns the start of the line after the one at offset, or the length of text.
func nextLine(text string, offset int) int {
	end := strings.IndexAny(text[offset:], "\r\n")
	if end < 0 {
		return len(text)
	}
	if strings.HasPrefix(text[offset+end:], "\r\n") {
		end++
	}
	return offset + end + 1
}

// firstRow returns the first row of text without trailing empty cells, or nil if it is malformed.
func firstRow(text string, delimiter rune) []Cell { return trimRow(wholeRow(text, delimiter, CSV)) }

func wholeRow(text string, delimiter rune, d Dialect) []Cell {
	t := Table{Delimiter: delimiter, dialect: d, in: &Reader{in: bufio.NewReader(strings.NewReader(text))}}
	row, _ := t.readRow() // without cells after an error
	return row.Cells
}

func trimRow(cells []Cell) []Cell {
	n := len(cells)
	for n > 0 && !cells[n-1].filled() {
		n--
	}
	return cells[:n]
}

func hasNames(cells []Cell, required []string) bool {
	found := foldedNames(cells)
	return slicesx.All(required, func(name string) bool { return name != "" && slices.Contains(found, fold(name)) })
}
