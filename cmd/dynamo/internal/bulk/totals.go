package bulk

// A row of totals is not a record. Neither its label nor its numbers prove that it is one: "total" is also a key in a
// table of translations, and 3 follows 1 and 2 by chance. So it must have both.

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"dynamo/cmd/dynamo/internal/progress"
	"dynamo/internal/textfile"
)

const (
	maxLabelBytes = 60
	// roundingTolerance is the relative error of a sum of fractions, which a spreadsheet rounds one by one for display.
	roundingTolerance = 1e-3
)

// totalsFinder finds the rows of totals in one pass through a table.
type totalsFinder struct {
	keys []int
	// typed has the columns that --number or --text names, whose cells are no labels.
	typed map[int]bool
	// stampIndex is the position of stampColumn, or -1. A row with a stamp is a stored key.
	stampIndex int
	// all has the sums of the columns, and group those since the last row of totals.
	all, group []columnSum
	// first is the first row, if it has a label. It may sum up the rows below it.
	first textfile.Row
	// last is the latest row that is not known to have totals.
	last textfile.Row
	// found has the position of each row's label, by its line.
	found map[int]int
}

// columnSum is the sum of a column with decimal points, and with decimal commas.
type columnSum struct {
	values  [2]float64
	addends int
}

func newTotalsFinder(t *textfile.Table, typed map[int]bool, stampIndex int) *totalsFinder {
	n := len(t.Header)
	return &totalsFinder{keys: t.Required, typed: typed, stampIndex: stampIndex, all: make([]columnSum, n), group: make([]columnSum, n), found: make(map[int]int)}
}

// add takes the next row, and reports whether it sums up rows above it.
func (f *totalsFinder) add(row textfile.Row) bool {
	if label, minAddends := f.label(row); label >= 0 && f.last.Cells == nil {
		f.first = row
	} else if label >= 0 && (f.sumsUp(row, f.all, 1, minAddends) || f.sumsUp(row, f.group, 1, minAddends)) {
		f.found[row.Line] = label
		clear(f.group)
		return true
	}
	f.last = row
	for i, c := range row.Cells {
		if values := amounts(c.Text); values != [2]float64{} {
			f.all[i].add(values)
			f.group[i].add(values)
		}
	}
	return false
}

func (s *columnSum) add(values [2]float64) {
	s.values[0], s.values[1], s.addends = s.values[0]+values[0], s.values[1]+values[1], s.addends+1
}

// finish checks the first row, after the last one has been added, and warns of a last row that has only the label.
func (f *totalsFinder) finish(meter *progress.Meter) {
	if _, minAddends := f.label(f.last); minAddends == 1 {
		meter.Warnf("line %d looks like a row of totals, but has the sum of no column, so it is imported like any other", f.last.Line)
	}
	if label, minAddends := f.label(f.first); label >= 0 && f.sumsUp(f.first, f.all, 2, minAddends+1) { // all includes the row itself
		f.found[f.first.Line] = label
	}
}

// label returns the position of a label of totals, or -1, and the least number of rows that such a label sums up.
// It is a key or the first cell. A label of several words may be a name, such as "Total Care", and so needs more proof.
func (f *totalsFinder) label(row textfile.Row) (position, minAddends int) {
	isFilled := func(c textfile.Cell) bool { return strings.TrimSpace(c.Text) != "" }
	first := slices.IndexFunc(row.Cells, isFilled)
	if first < 0 || (f.stampIndex >= 0 && isFilled(row.Cells[f.stampIndex])) {
		return -1, 0
	}
	for i, c := range row.Cells {
		if (i != first && !slices.Contains(f.keys, i)) || f.typed[i] || len(c.Text) > maxLabelBytes {
			continue
		}
		if !mayHaveTotalsWord(c.Text) {
			continue
		}
		words := strings.Fields(strings.ToLower(strings.TrimRight(c.Text, ": ")))
		isOtherText := func(other textfile.Cell) bool {
			return other != c && strings.ContainsFunc(other.Text, unicode.IsLetter)
		}
		switch {
		case len(words) == 0:
		case isTotalsWord(strings.Join(words, " ")):
			return i, 1
		case (isTotalsWord(words[0]) || isTotalsWord(words[len(words)-1])) && !slices.ContainsFunc(row.Cells, isOtherText):
			return i, 2
		}
	}
	return -1, 0
}

// mayHaveTotalsWord rules out most keys cheaply: a single word with a digit is none.
func mayHaveTotalsWord(text string) bool {
	hasDigit := false
	for i := range len(text) {
		if text[i] <= ' ' || text[i] >= utf8.RuneSelf {
			return true
		}
		hasDigit = hasDigit || isDigit(text[i])
	}
	return !hasDigit
}

func isTotalsWord(word string) bool {
	switch word {
	case "total", "totals", "grand total", "subtotal", "sub-total", "sum", "summe", "gesamt", "gesamtsumme", "zwischensumme", "ergebnis",
		"gesamtergebnis", "somme", "sous-total", "totale", "totaal", "eindtotaal", "suma", "soma", "summa", "razem", "celkem", "toplam",
		"итого", "всего", "合計", "合计", "总计", "総計", "합계":
		return true
	}
	return false
}

// sumsUp reports whether a cell of row, multiplied by factor, is the sum of its column.
func (f *totalsFinder) sumsUp(row textfile.Row, sums []columnSum, factor float64, minAddends int) bool {
	for i, c := range row.Cells {
		if sums[i].addends < minAddends || slices.Contains(f.keys, i) {
			continue
		}
		for notation, value := range amounts(c.Text) {
			tolerance := 1e-12
			if value != math.Trunc(value) || sums[i].values[notation] != math.Trunc(sums[i].values[notation]) {
				tolerance = roundingTolerance
			}
			if value != 0 && math.Abs(factor*value-sums[i].values[notation]) <= tolerance*math.Abs(value) {
				return true
			}
		}
	}
	return false
}

// amounts returns the number in a cell with a decimal point, and with a decimal comma, or 0. It ignores a currency.
func amounts(text string) (values [2]float64) {
	if text == "" || len(text) > maxLabelBytes || isClearlyText(text) || strings.ContainsFunc(text, unicode.IsLetter) {
		return values
	}
	// Most cells are plain, and have no separator of thousands. Parsing all in both notations would double the time.
	if _, fraction, _ := strings.Cut(text, "."); len(fraction) != 3 && !strings.Contains(text, ",") {
		if n, err := strconv.ParseFloat(text, 64); err == nil {
			return [2]float64{n, n}
		}
	}
	text = strings.TrimSpace(strings.Map(func(c rune) rune {
		if c == '$' || (c >= utf8.RuneSelf && unicode.Is(unicode.Sc, c)) {
			return -1
		}
		return c
	}, text))
	for i, decimal := range ".," {
		if number, ok := parseNumber(text, decimal); ok {
			values[i], _ = number.Float64() // infinite if it is too large
		}
	}
	return values
}
