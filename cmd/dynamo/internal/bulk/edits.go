package bulk

// An import cannot tell every change by a spreadsheet from an edit, such as a date in another format. So it names each
// column in which it changes a stored value, and the user can see whether those are the edited ones.

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"

	"dynamo/cmd/dynamo/internal/progress"
)

const (
	// maxEditedColumns bounds the report. It lets each column of an export be renamed.
	maxEditedColumns = 2 * maxFieldColumns
	// An example shows exampleRunes of a value, and begins at most exampleLeadBytes before the first difference.
	exampleRunes     = 50
	exampleLeadBytes = 24
)

// edit is the change of one cell of a stored value. An edit of keyColumn without values is a new key.
type edit struct {
	column string
	// before and after are JSON or quoted text, or empty for an absent field.
	before, after string
}

func (e edit) isNewKey() bool { return e == edit{column: keyColumn} }

// columnEdits counts the edits of a column, and has one as an example.
type columnEdits struct {
	edit
	key         string
	line, count int
}

// isSuspectKey reports whether the example is a new key that a spreadsheet may have made of a number or a date.
func (c columnEdits) isSuspectKey() bool {
	return c.isNewKey() && startsWithDigit(c.key)
}

// plus returns the sum of two counts. Its example is the earlier one, unless only the other is a suspect key.
func (c columnEdits) plus(other columnEdits) columnEdits {
	count, isBetter := c.count+other.count, other.line < c.line
	if c.isSuspectKey() != other.isSuspectKey() {
		isBetter = other.isSuspectKey()
	}
	if c.count == 0 || isBetter {
		c = other
	}
	c.count = count
	return c
}

// editReport collects the edits of an import. It is safe for concurrent use.
type editReport struct {
	mu      sync.Mutex
	columns map[string]columnEdits
	newKeys columnEdits
	// isCutOff is true if more than maxEditedColumns have edits.
	isCutOff bool
}

// add counts the edits of a revised record.
func (r *editReport) add(record Record) {
	if record.row == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.columns == nil {
		r.columns = make(map[string]columnEdits)
	}
	for _, e := range record.row.edits {
		one := columnEdits{edit: e, key: record.Key, line: record.Line, count: 1}
		switch earlier, ok := r.columns[e.column]; {
		case e.isNewKey():
			r.newKeys = r.newKeys.plus(one)
		case ok || len(r.columns) < maxEditedColumns:
			one.before, one.after = excerpts(e.before, e.after)
			r.columns[e.column] = earlier.plus(one)
		default:
			r.isCutOff = true
		}
	}
}

// print prints a line for each column with edits.
func (r *editReport) print(meter *progress.Meter) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(r.columns)) {
		c := r.columns[name]
		meter.Printf("changed cells in column %.60q: %d, such as %s to %s for key %.100q in line %d", name, c.count, c.before, c.after, c.key, c.line)
	}
	if r.isCutOff {
		meter.Printf("further columns have changed cells too")
	}
	if c := r.newKeys; c.count > 0 {
		var advice string
		if c.isSuspectKey() {
			advice = "; if you have not added it, a spreadsheet may have changed a key, as from 007 to 7"
		}
		meter.Printf("new keys: %d, such as %.100q in line %d%s", c.count, c.key, c.line, advice)
	}
}

// excerpts returns the parts of two values around their first difference.
func excerpts(a, b string) (string, string) {
	start := 0
	for start < min(len(a), len(b)) && a[start] == b[start] {
		start++
	}
	for start = max(0, start-exampleLeadBytes); start > 0 && !utf8.RuneStart(a[start]); {
		start--
	}
	excerpt := func(text string) string {
		part := fmt.Sprintf("%.*s", exampleRunes, text[start:])
		if start+len(part) < len(text) {
			part += "..."
		}
		if start > 0 {
			part = "..." + part
		}
		return cmp.Or(escapeInvisible(part), "nothing")
	}
	return excerpt(a), excerpt(b)
}

// escapeInvisible escapes characters such as a line break or a no-break space, which may be the only difference.
func escapeInvisible(text string) string {
	var b strings.Builder
	for _, c := range text {
		if strconv.IsPrint(c) {
			b.WriteRune(c)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRune(c), "'"))
		}
	}
	return b.String()
}
