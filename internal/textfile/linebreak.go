package textfile

import (
	"errors"
	"slices"
)

// rawRow is a result of nextRaw.
type rawRow struct {
	Row
	err error
}

// peek returns the row that follows the next n rows, without consuming any.
func (t *Table) peek(n int) rawRow {
	for len(t.ahead) <= n {
		row, err := t.nextRaw()
		t.ahead = append(t.ahead, rawRow{row, err})
	}
	return t.ahead[n]
}

// take consumes the next row.
func (t *Table) take() (Row, error) {
	t.previous = t.peek(0)
	t.ahead = slices.Delete(t.ahead, 0, 1)
	return t.previous.Row, t.previous.err
}

func (t *Table) isShort(r rawRow) bool {
	return errors.Is(r.err, ErrFieldCount) && len(r.Cells) < len(t.Header)
}

// checkWhole returns an error if row fits the header, but a neighboring line shows that it may be only
// part of a row. The dialect Plain writes a line break in a cell as it is, which splits the row. If the
// cell is the first or the last one, one of the parts still has the width of the header.
func (t *Table) checkWhole(above rawRow, row Row) error {
	const cause = "%w on line %d, so this cell may be cut at a line break; a table without quotes cannot represent one"
	if t.dialect != Plain {
		return nil
	}
	// Keys rarely have line breaks, so a single cell above a key is taken for the end of the previous row.
	if t.isShort(above) && len(above.Cells) == 1 && !slices.Contains(t.Required, 0) {
		return Position{row.Line, 1}.Errorf(cause, ErrFieldCount, above.Line)
	}
	below := t.peek(0)
	if !t.isShort(below) || t.shortLinesFormRow() {
		return nil
	}
	return Position{row.Line, len(row.Cells)}.Errorf(cause, ErrFieldCount, below.Line)
}

// shortLinesFormRow reports whether the next lines add up to one row that has line breaks in its inner cells.
func (t *Table) shortLinesFormRow() bool {
	const maxLines = 16 // bounds the memory for looking ahead
	cells := len(t.peek(0).Cells)
	if cells == 1 {
		return false
	}
	for n := 1; n < maxLines && cells < len(t.Header) && t.isShort(t.peek(n)); n++ {
		cells += len(t.peek(n).Cells) - 1
	}
	return cells == len(t.Header)
}
