package bulk

// NULL or \N without quotes is null in every column. But many programs write the text NULL in the same way, so import
// says what it has done unless the file leaves no doubt, and --text keeps the word.

import (
	"cmp"
	"strings"

	"dynamo/cmd/dynamo/internal/progress"
	"dynamo/internal/textfile"
)

// tableStyle describes how the program that has written a table marks texts and nulls.
type tableStyle struct {
	// hasQuotedEmpty is true after "", which a CSV writer uses to distinguish an empty text from null.
	hasQuotedEmpty bool
	// hasEscapedNull is true after \N.
	hasEscapedNull bool
	// hasQuotedWord is true after a cell such as "Ann", which only a writer that quotes every text puts in quotes.
	hasQuotedWord bool
	// These describe the cells without quotes.
	hasBareNumber, hasBareText bool
}

// add takes a cell, and its text without the spaces around it.
func (s *tableStyle) add(c textfile.Cell, text string) {
	switch {
	case c.Null:
		s.hasEscapedNull = s.hasEscapedNull || text != textfile.NullWord
	case c.Quoted && c.Text == "":
		s.hasQuotedEmpty = true
	case c.Quoted:
		// SQLite quotes spaces, apostrophes and all characters outside ASCII.
		s.hasQuotedWord = s.hasQuotedWord || !strings.ContainsFunc(c.Text, func(c rune) bool { return c <= '\'' || c > 'z' || c == ',' || c == ';' })
	case text == "", s.hasBareNumber && s.hasBareText:
	default:
		_, isNumber := parseNumber(text, '.')
		if !isNumber {
			_, isNumber = parseNumber(text, ',')
		}
		s.hasBareNumber, s.hasBareText = s.hasBareNumber || isNumber, s.hasBareText || !isNumber
	}
}

func (s *tableStyle) quotesAllTexts() bool { return s.hasQuotedWord && !s.hasBareText }

// nullStats has the first NULL and the first \N of a column that could be text. A position is zero if there is none.
type nullStats struct{ word, escape textfile.Position }

func (s *nullStats) add(text string, at textfile.Position) {
	switch text {
	case textfile.NullWord:
		s.word = cmp.Or(s.word, at)
	case textfile.NullEscape:
		s.escape = cmp.Or(s.escape, at)
	}
}

// isNull reports whether a cell of the column is stored as null.
func (c *column) isNull(cell textfile.Cell) bool {
	if !cell.Null {
		return false
	}
	text := cell.Trimmed()
	return (text != textfile.NullWord || !c.keepsNullWord) && (text != textfile.NullEscape || !c.keepsNullEscape)
}

// nullReader decides in which columns of a table the words for null are text.
type nullReader struct {
	table         *textfile.Table
	dialect       textfile.Dialect
	style         tableStyle
	isFormatNamed bool
}

// isFromMySQLClient is true for the output of "mysql -e". INTO OUTFILE writes no header.
func (r nullReader) isFromMySQLClient() bool {
	return r.dialect.IsMySQL() && r.table.HasHeader() && r.table.Delimiter == '\t'
}

// keepsWord reports whether NULL is text in a column. isText is true if --text names it. People also need that flag for
// postal codes, so it has no effect on the cells that are known to be null.
func (r nullReader) keepsWord(isText bool) bool {
	switch {
	case r.dialect.IsMySQL() && r.style.hasEscapedNull: // one export has one way to write null
		return true
	case r.isFromMySQLClient(), r.style.quotesAllTexts():
		return false
	}
	return isText
}

// keepsEscape is like keepsWord for \N, which is so rare as a text that it also needs --format.
func (r nullReader) keepsEscape(isText bool) bool {
	return isText && r.isFormatNamed
}

// report warns of the cells that can be either null or text.
func (r nullReader) report(columns []column, stats []columnStats, meter *progress.Meter) {
	var words, keptWords, escapes, keptEscapes columnList
	for i, c := range columns {
		nulls := stats[i].nulls
		switch {
		case c.keepsNullWord:
			keptWords.add(c.name, nulls.word)
		case c.decimal == 0 && !r.style.quotesAllTexts():
			words.add(c.name, nulls.word)
		}
		if c.keepsNullEscape {
			keptEscapes.add(c.name, nulls.escape)
		} else {
			escapes.add(c.name, nulls.escape)
		}
	}
	format, advice := FormatCSV, "--text with the name of a column keeps it as text"
	if r.dialect == textfile.Plain {
		format = FormatTSV
	}
	if r.isFromMySQLClient() {
		advice = "the client writes the text NULL in the same way, so if the table has that, export it again with INTO OUTFILE"
	} else if r.style.hasEscapedNull {
		advice += ", and so do --format mysql and postgres"
	}
	words.warn(meter, "NULL stands for null", advice)
	escapes.warn(meter, `\N stands for null`, "--format "+format+" with --text and the name of a column keeps it as text")
	keptEscapes.warn(meter, `\N is text because of --text`, "without that flag, it is null")
	if r.table.Delimiter == '\t' && !r.dialect.IsMySQL() && !r.style.hasEscapedNull {
		keptWords.warn(meter, "NULL is text because of --text", "if the mysql client has written the file, --format mysql reads it as null")
	}
}

// columnList has the columns that one warning is about, and the first such cell of the first.
type columnList struct {
	names []string
	first textfile.Position
}

// add ignores a zero position.
func (l *columnList) add(name string, at textfile.Position) {
	if at.Line > 0 {
		l.names, l.first = append(l.names, name), cmp.Or(l.first, at)
	}
}

func (l *columnList) warn(meter *progress.Meter, fact, advice string) {
	if len(l.names) > 0 {
		meter.Warnf("%s: %s in the columns %.200q; %s", l.first, fact, strings.Join(l.names, ", "), advice)
	}
}
