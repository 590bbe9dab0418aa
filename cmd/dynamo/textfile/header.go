package textfile

import (
	"bufio"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode"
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
func findHeader(sample, delimiters string, line int, required []string) (headerCandidate, error) {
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
	for _, other := range candidates[first+1:] {
		switch {
		case other.line == header.line && other.hasSeveralNames():
			return header, at.Errorf("the delimiter could be %q or %q", header.delimiter, other.delimiter)
		case other.line > header.line && !header.accepts(firstRow(sample[other.offset:], header.delimiter), required):
			return header, at.Errorf("%w: this line may be a title, because line %d also has %q", ErrAmbiguousHeader, other.line, required)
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

// accepts reports whether a later row that also contains the required names is consistent with c
// being the header. That is the case if the row repeats the header or is clearly data, such as
// "7,ID" below "id,state".
func (c headerCandidate) accepts(row []Cell, required []string) bool {
	if len(row) < 2 || len(row) > len(c.cells) {
		return false
	}
	return slices.Equal(foldedNames(row), foldedNames(c.cells)) ||
		!hasNames(row, required) ||
		strings.ContainsFunc(row[0].Text, unicode.IsDigit) &&
			!slices.ContainsFunc(required, func(name string) bool { return fold(name) == fold(row[0].Text) })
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
func firstRow(text string, delimiter rune) []Cell {
	t := Table{Delimiter: delimiter, in: &Reader{in: bufio.NewReader(strings.NewReader(text)), detected: true}}
	row, err := t.readRow()
	if err != nil {
		return nil
	}
	n := len(row.Cells)
	for n > 0 && !row.Cells[n-1].filled() {
		n--
	}
	return row.Cells[:n]
}

func hasNames(cells []Cell, required []string) bool {
	found := foldedNames(cells)
	return !slices.ContainsFunc(required, func(name string) bool { return name == "" || !slices.Contains(found, fold(name)) })
}
