package bulk

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"dynamo/cmd/dynamo/internal/progress"
	"dynamo/cmd/dynamo/textfile"
)

// csvSource turns the rows of a table into records.
type csvSource struct {
	table   *textfile.Table
	columns []column
	// exported is true if the file is read as an export: the key is not part of the value.
	exported bool
	// rounded matches a long number that a spreadsheet has shortened, such as 1.23457E+17.
	rounded       *regexp.Regexp
	meter         *progress.Meter
	warnedFormula bool
}

func openCSV(file *io.SectionReader, o SourceOptions, meter *progress.Meter) (func() (Record, error), error) {
	s := &csvSource{exported: len(o.Keys) == 0, rounded: regexp.MustCompile(`^\d[.,]\d+E\+\d\d$`), meter: meter}
	if s.exported {
		o.Keys = []string{keyColumn}
	}
	open := func(in io.Reader, warn func(string, ...any)) error {
		text, err := textfile.NewReader(in, textfile.Options{Encoding: o.Encoding, Warn: warn})
		if err != nil {
			return err
		}
		layout := textfile.Layout{Delimiter: o.Delimiter, HeaderLine: o.HeaderLine}
		// The header of an export is always on line 1. Skip header detection, which could be confused by
		// a data cell that contains "key".
		if s.exported && regexp.MustCompile(`^`+keyColumn+`,[^,\r\n]`).MatchString(text.Sample()) {
			layout.HeaderLine = cmp.Or(o.HeaderLine, 1)
		}
		s.table, err = textfile.NewTable(text, layout, o.Keys...)
		if errors.Is(err, textfile.ErrAmbiguousHeader) {
			return fmt.Errorf("%w; select the header with --header-line", err)
		}
		if errors.Is(err, textfile.ErrNoHeader) {
			return fmt.Errorf("%w; name the key column with --key", err)
		}
		return err
	}
	if err := open(io.NewSectionReader(file, 0, file.Size()), meter.Warnf); err != nil {
		return nil, err
	}
	raw := slices.Equal(s.table.Header, rawColumns())
	if raw {
		if !s.exported {
			return nil, errKeyWithExport
		}
		o.Texts = rawColumns()
	}
	var err error
	if s.columns, err = inferColumns(s.table, o, meter); err != nil {
		return nil, err
	}
	meter.Start(file.Size())
	if err := open(meteredReader{file, meter}, nil); err != nil {
		return nil, err
	}
	if len(s.table.Header) != len(s.columns) {
		return nil, errors.New("the file changed while it was read")
	}
	if raw {
		return groupSiblings(func() (Record, error) { return s.next(rawRecord) }), nil
	}
	return func() (Record, error) { return s.next(s.objectRecord) }, nil
}

func (s *csvSource) next(convert func(textfile.Row) (Record, error)) (Record, error) {
	row, err := s.table.Next()
	if errors.Is(err, textfile.ErrFieldCount) {
		return Record{}, recordError{err}
	}
	if err != nil {
		return Record{}, err
	}
	for i, c := range row.Cells {
		if row.Cells[i].Text = unescapeFormula(c.Text); row.Cells[i] != c && !s.exported && !s.warnedFormula {
			s.warnedFormula = true
			s.meter.Warnf("%s: removing the apostrophe that marks %.40q and similar cells as text", cellPosition(row, i), c.Text)
		}
	}
	r, err := convert(row)
	if r.Line = row.Line; err != nil {
		return r, recordError{err}
	}
	return r, nil
}

func cellPosition(row textfile.Row, i int) textfile.Position {
	return textfile.Position{Line: row.Line, Column: i + 1}
}

// objectRecord converts a row to a JSON object. Its fields are sorted, so that the order of the
// columns does not matter.
func (s *csvSource) objectRecord(row textfile.Row) (Record, error) {
	parts := make([]string, len(s.table.Required))
	for n, i := range s.table.Required {
		switch parts[n] = row.Cells[i].Trimmed(); {
		case parts[n] == "":
			return Record{}, cellPosition(row, i).Errorf("the key is empty")
		case !s.columns[i].fixed && s.rounded.MatchString(parts[n]):
			return Record{}, cellPosition(row, i).Errorf("the key %s looks rounded by a spreadsheet; --text %q accepts it", parts[n], s.columns[i].name)
		}
	}
	object := make(map[string]any, len(row.Cells))
	for i, cell := range row.Cells {
		c, trimmed := s.columns[i], strings.TrimSpace(cell.Text)
		switch {
		case s.exported && i == s.table.Required[0]:
		case trimmed == "" && (c.decimal != 0 || s.table.Header[i] == ""):
		case c.decimal == 0:
			object[c.name] = cell.Text
		default:
			number, ok := parseNumber(trimmed, c.decimal)
			if !ok {
				return Record{}, cellPosition(row, i).Errorf("%.40q is not a number with the decimal separator %q", trimmed, c.decimal)
			}
			object[c.name] = number
		}
	}
	var b bytes.Buffer
	err := newEncoder(&b).Encode(object)
	return Record{Key: strings.Join(parts, keySeparator), Values: []Value{{Bytes: bytes.TrimSpace(b.Bytes()), ContentType: mediaJSON}}}, err
}

// rawRecord converts a row with the columns of rawColumns.
func rawRecord(row textfile.Row) (Record, error) {
	at := textfile.Position{Line: row.Line}
	key, keyErr := base64.StdEncoding.DecodeString(row.Cells[3].Text)
	value, valueErr := base64.StdEncoding.DecodeString(row.Cells[4].Text)
	if err := cmp.Or(keyErr, valueErr); err != nil {
		return Record{}, at.Errorf("%w", err)
	}
	if len(value) == 0 {
		value = []byte(row.Cells[1].Text)
	} else if row.Cells[1].Text != "" {
		return Record{}, at.Errorf("both value and value_base64 are set")
	}
	r, err := batchLine{jsonKey: jsonKey{row.Cells[0].Text, key}, Value: Value{Bytes: value, ContentType: row.Cells[2].Text}}.record()
	if err != nil {
		return r, at.Errorf("%w", err)
	}
	return r, nil
}
