package bulk

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dynamo/cmd/dynamo/internal/progress"
	"dynamo/internal/assert"
)

// databaseColumns are those of each table. The first is its key.
func databaseColumns() []string { return []string{"id", "name", "price", "day", "note"} }

// databaseTables returns the rows that each database exports. A key is a number in the database.
func databaseTables() map[string][][]any {
	return map[string][][]any{
		"plain": {
			{1, "Ann Lee", 9.5, "2024-01-02", "Köln"},
			{2, "O'Neil", -3.25, "1999-12-31", "a, b"},
		},
		"gaps": {
			{1, "Ann", 9.5, "2024-01-02", ""},
			{2, nil, nil, nil, "x"},
			{3, "Zoë", 0.25, "2024-03-04", nil},
		},
		"digits": {
			{1, "3.10", 9.5, "2024-01-02", "5550100"},
			{2, "3.9", 1.5, "2024-01-03", "5550101"},
		},
		// No "" shows that an empty cell is null.
		"unset": {
			{1, "Ann", 9.5, "2024-01-02", nil},
		},
		"words": {
			{1, "NULL", 9.5, nil, ""},
			{2, "Ann", nil, "2024-01-02", `\N`},
		},
		"escapes": {
			{1, `CORP\bob`, nil, "2024-01-02", ""},
			{2, `"Heroes"`, 1.5, nil, "a\tb, c|d"},
			{3, `12"`, 2.5, "2024-01-03", "Flat 2\nMain Street\r\nTown"},
			{4, ` C:\new\`, 3.5, "2024-01-04", nil},
		},
		// No \N shows that these two have escapes.
		"backslash": {
			{1, "Ann", 9.5, "2024-01-02", `CORP\bob`},
		},
		"breaks": {
			{1, "Ann", 9.5, "2024-01-02", "Flat 2\nMain Street"},
			{2, "Bob", 1.5, "2024-01-03", "x"},
		},
	}
}

// databaseExport is a usual way to export a table.
type databaseExport struct {
	database, name string
	// command has the arguments of the database's client, with $table, and $file unless it prints the rows.
	command  []string
	noHeader bool
	// format is the one that its user chooses if a message asks for one.
	format string
	// again lists the tables for which a message asks for another export.
	again string
	// loses lists the tables that get the same file as other values do, so that no import can notice it. The manual says so.
	loses string
}

func databaseExports() []databaseExport {
	const (
		all      = "SELECT * FROM $table"
		outfile  = " INTO OUTFILE '$file'"
		commas   = outfile + " FIELDS TERMINATED BY ','"
		enclosed = commas + ` OPTIONALLY ENCLOSED BY '"'`
		header   = "SELECT 'id', 'name', 'price', 'day', 'note' UNION ALL "
		display  = "plain gaps digits unset words escapes backslash breaks"
	)
	args := func(args ...string) []string { return args }
	return []databaseExport{
		{"mariadb", "client.tsv", args("-e", all), false, FormatMySQL, "words", "digits"},
		{"mariadb", "client-no-header.tsv", args("-N", "-e", all), true, FormatMySQL, "", "digits"},
		{"mariadb", "outfile.tsv", args("-e", all+outfile), true, FormatMySQL, "", "digits"},
		{"mariadb", "outfile-quotes.tsv", args("-e", all+outfile+` FIELDS OPTIONALLY ENCLOSED BY '"'`), true, FormatMySQL, "", ""},
		{"mariadb", "outfile-crlf.tsv", args("-e", all+outfile+` LINES TERMINATED BY '\r\n'`), true, FormatMySQL, "", "digits"},
		{"mariadb", "outfile.csv", args("-e", all+enclosed), true, FormatMySQL, "", ""},
		{"mariadb", "outfile-no-quotes.csv", args("-e", all+commas), true, FormatMySQL, "", "digits"},
		{"mariadb", "outfile-all-quotes.csv", args("-e", all+commas+` ENCLOSED BY '"' LINES TERMINATED BY '\r\n'`), true, FormatMySQL, "", "digits"},
		{"mariadb", "outfile-header.csv", args("-e", header+all+enclosed), false, FormatMySQL, "", "digits"},
		{"mariadb", "outfile-no-escapes.csv", args("-e", all+enclosed+" ESCAPED BY ''"), true, FormatMySQL, "escapes", ""},
		{"mariadb", "table.txt", args("-t", "-e", all), false, FormatMySQL, display, ""},

		{"postgres", "copy.tsv", args("-c", "COPY $table TO STDOUT"), true, FormatPostgres, "", "digits"},
		{"postgres", "copy-header.tsv", args("-c", "COPY $table TO STDOUT (HEADER)"), false, FormatPostgres, "", "digits"},
		{"postgres", "copy.csv", args("-c", "COPY $table TO STDOUT (FORMAT csv, HEADER)"), false, FormatCSV, "", "digits unset"},
		{"postgres", "copy-quotes.csv", args("-c", "COPY $table TO STDOUT (FORMAT csv, HEADER, FORCE_QUOTE (name, note))"), false, FormatCSV, "", "unset"},
		{"postgres", "copy-null.csv", args("-c", `COPY $table TO STDOUT (FORMAT csv, HEADER, NULL '\N')`), false, FormatCSV, "", "digits"},
		{"postgres", "client.csv", args("--csv", "-P", "null=NULL", "-c", all), false, FormatCSV, "", "digits"},
		{"postgres", "client.txt", args("-A", "-P", "null=NULL", "-c", all), false, FormatTSV, "escapes breaks", "digits"},
		{"postgres", "client.ndjson", args("-At", "-c", "SELECT row_to_json(t) FROM $table t"), false, "", "", ""},
		{"postgres", "table.txt", args("-c", all), false, FormatTSV, display, ""},

		{"sqlite", "client.json", args("-json", all), false, "", "", ""},
		{"sqlite", "client.csv", args("-csv", "-header", all), false, FormatCSV, "", "digits unset"},
		{"sqlite", "client-null.csv", args("-csv", "-header", "-nullvalue", "NULL", all), false, FormatCSV, "", "digits"},
		{"sqlite", "client.txt", args("-list", "-header", all), false, FormatTSV, "escapes breaks", "digits gaps unset words"},
		{"sqlite", "client.tsv", args("-tabs", "-header", "-nullvalue", "NULL", all), false, FormatTSV, "escapes breaks", "digits"},
		{"sqlite", "dump.sql", args(".dump $table"), false, "", display, ""},

		{"mariadb-dump", "dump.sql", args("--skip-dump-date", "shop", "$table"), false, "", display, ""},
		{"pg_dump", "dump.sql", args("--data-only", "--table", "$table"), false, "", "", "digits"},
	}
}

func (e databaseExport) path(table string) string {
	return filepath.Join("testdata", "databases", e.database, table+"."+e.name)
}

// TestDatabaseExports imports the files that TestRealDatabases has recorded from MariaDB 10.11, PostgreSQL 15
// and SQLite 3.40.
func TestDatabaseExports(t *testing.T) {
	for _, e := range databaseExports() {
		for table := range databaseTables() {
			file, err := os.ReadFile(e.path(table))
			assert.OK(t, err)
			e.check(t, table, string(file))
		}
	}
}

// check imports a file as a user who knows its origin, but sets a flag only if a message names it.
func (e databaseExport) check(t *testing.T, table, file string) {
	t.Helper()
	o, want := SourceOptions{Name: e.name, Keys: []string{"id"}}, databaseTables()[table]
	if e.noHeader {
		o.Columns = databaseColumns()
	}
	for {
		got, log := importRows(file, o)
		again, loses := slices.Contains(strings.Fields(e.again), table), slices.Contains(strings.Fields(e.loses), table)
		isRight := reflect.DeepEqual(got, want)
		switch {
		case isRight && (again || loses):
			t.Errorf("%s gives the database's values, but is listed as an exception", e.path(table))
		case isRight:
		case e.follow(log, want, &o):
			continue
		case again && strings.Contains(log, "export ") && (got == nil || table == "words"):
		case loses && table == "digits":
			o.Texts = []string{"name", "note"}
			if got, log := importRows(file, o); !reflect.DeepEqual(got, want) {
				t.Errorf("%s with --text: got %#v and %q", e.path(table), got, log)
			}
		case loses && reflect.DeepEqual(withoutNulls(got), withoutNulls(want)):
		default:
			t.Errorf("%s with --format %q and --text %q:\n got %#v and %q\nwant %#v", e.path(table), o.Format, o.Texts, got, log, want)
		}
		return
	}
}

// follow sets a flag that the messages name, and reports whether they name a new one.
func (e databaseExport) follow(log string, rows [][]any, o *SourceOptions) bool {
	if o.Format == "" && e.format != "" && regexp.MustCompile(`--format[^;\n]* `+e.format).MatchString(log) {
		o.Format = e.format
		return true
	}
	for _, m := range regexp.MustCompile(`(\S+) stands for null in the columns "(.*)"; .*--text`).FindAllStringSubmatch(log, -1) {
		for name := range strings.SplitSeq(m[2], ", ") {
			i := slices.Index(databaseColumns(), name)
			if !slices.Contains(o.Texts, name) && slices.ContainsFunc(rows, func(row []any) bool { return row[i] == m[1] }) {
				o.Texts = append(o.Texts, name)
				return true
			}
		}
	}
	return false
}

// withoutNulls replaces nulls and missing fields by empty texts.
func withoutNulls(rows [][]any) (cells []any) {
	cells = slices.Concat(rows...)
	for i, cell := range cells {
		if cell == nil || cell == missingField {
			cells[i] = ""
		}
	}
	return cells
}

const missingField = "(missing)"

// importRows returns the records of a file in the form of databaseTables, and all messages.
func importRows(file string, o SourceOptions) (rows [][]any, messages string) {
	var log strings.Builder
	src, err := NewSource(strings.NewReader(file), o, progress.New(&log, "import"))
	if err == nil {
		defer src.Close()
		err = src.each(func(r Record) error {
			var id int
			var fields map[string]any
			if _, err := fmt.Sscan(r.Key, &id); err != nil {
				return err
			}
			if err := json.Unmarshal(r.Values[0].Bytes, &fields); err != nil {
				return err
			}
			row := []any{id}
			for _, name := range databaseColumns()[1:] {
				field, ok := fields[name]
				if !ok {
					field = missingField
				}
				row = append(row, field)
			}
			rows = append(rows, row)
			return nil
		}, func(err error) { fmt.Fprintln(&log, err) })
	}
	if err != nil {
		fmt.Fprintln(&log, err)
	}
	return rows, log.String()
}
