package bulk

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func format(name string, texts ...string) SourceOptions {
	return SourceOptions{Format: name, Texts: texts}
}

func TestWordsForNull(t *testing.T) {
	const null = `1={"id":"1","v":null}`
	var cases []sourceCase
	for _, word := range []string{"NULL", `\N`} {
		for _, d := range []string{",", ";", "\t", "|", " , "} {
			cases = append(cases, sourceCase{file: "id" + d + "v\r\n1" + d + word + "\r\n", want: null, message: word + ` stands for null in the columns "v"`})
		}
		text := fmt.Sprintf(`1={"id":"1","v":%q}`, word)
		cases = append(cases,
			sourceCase{file: "id,v\n1,\"" + word + "\"\n", want: text},
			sourceCase{file: "id,v\n1," + word, o: format(FormatCSV), want: null, message: "--text"},
			sourceCase{file: "id,v\n" + word + ",1", message: "the key is empty, because " + word + " without quotes stands for null"},
			sourceCase{file: "key,v,_exported\n" + word + "," + word + ",\n", o: withoutKey(), want: fmt.Sprintf(`%s={"v":%[1]q}`, word)},
			sourceCase{file: "key,value,content_type,key_base64,value_base64\n" + word + "," + word + ",,,\n", o: withoutKey(), want: word + "=" + word},
		)
	}
	checkSources(t, append(cases, []sourceCase{
		{file: "id,v\n1,null\n2,Null\n3,NULLS\n4,\\n\n", want: `1={"id":"1","v":"null"} 2={"id":"2","v":"Null"} 3={"id":"3","v":"NULLS"} 4={"id":"4","v":"\\n"}`},
		{file: "id,v\n1,NULL\n2,5\n", want: null + ` 2={"id":"2","v":5}`},
		{file: "id,v\n1,NULL\n2,\"Ann\"\n", want: null + ` 2={"id":"2","v":"Ann"}`},
		{file: "id,v\n1,NULL\n2,\"Ann Lee\"\n", want: null + ` 2={"id":"2","v":"Ann Lee"}`, message: "--text"}, // as from SQLite
		{file: "a,b\nx,NULL\n", o: keys("a", "b"), want: `x/={"a":"x","b":null}`, message: "--text"},
		// --text keeps only the words that can be text.
		{file: "id,v\nNULL,NULL\n", o: format("", "id", "v"), want: `NULL={"id":"NULL","v":"NULL"}`},
		{file: "id\tv\n1\tNULL\n", o: format("", "v"), want: `1={"id":"1","v":"NULL"}`, message: "--format mysql reads it as null"},
		{file: "id\tv\n1\tNULL\n2\t5\n", o: format(FormatMySQL, "v"), want: null + ` 2={"id":"2","v":"5"}`, message: "INTO OUTFILE"},
		{file: "\"id\",\"v\"\n\"1\",NULL\n", o: format("", "v"), want: null},
		{file: "id,v\n1,\\N\n", o: format("", "v"), want: null, message: "--format csv with --text"},
		{file: "id,v\n1,\\N\n", o: format(FormatCSV, "v"), want: `1={"id":"1","v":"\\N"}`, message: `\N is text because of --text`},
		{file: "id\tv\n1\t\\N\n", o: format(FormatMySQL, "v"), want: null},
		// These write null in another way.
		{file: "id\tv\n1\tNULL\n", o: format(FormatPostgres), want: `1={"id":"1","v":"NULL"}`},
		{file: "id\tv\n1\t\\N\n2\tNULL\n3\t5\n", o: format(FormatMySQL), want: null + ` 2={"id":"2","v":"NULL"} 3={"id":"3","v":"5"}`},
	}...))
}

func TestExportKeepsWordsForNull(t *testing.T) {
	const value = `{"a":"NULL","b":"\\N","c":"C:\\new","n":5,"v":"x"}`
	file, _ := exportCSV(t, value)
	withoutStamp := strings.Replace(file[:strings.LastIndex(file, ",")], ",_exported", "", 1)
	withoutQuotes := strings.ReplaceAll(file, `"`, "") // as a spreadsheet saves it
	for _, file := range []string{file, withoutStamp, withoutQuotes, strings.ReplaceAll(withoutQuotes, ",", ";")} {
		for _, stored := range []string{"", value} {
			if got, log := revised(file, stored, SourceOptions{}); got != value || log != "" {
				t.Errorf("%q over %s: got %s and %q", file, stored, got, log)
			}
		}
	}
	for stored, want := range map[string]string{`{"v":"NULL"}`: `{"v":"NULL"}`, `{"v":"x"}`: `{"v":null}`, `{"v":1}`: `{"v":null}`} {
		if got, log := revised("key,v\nk,NULL\n", stored, SourceOptions{}); got != want || strings.Contains(log, "stays text") != (stored == want) {
			t.Errorf("NULL over %s: got %s and %q", stored, got, log)
		}
	}
}

func TestNumbersInQuotes(t *testing.T) {
	checkSources(t, []sourceCase{
		{file: "id,v\n1,\"3.10\"\n", want: `1={"id":"1","v":"3.10"}`},
		{file: "id,v,n\n\"a\",\"007\",\n\"b\",\"\",-.5\n", want: `a={"id":"a","n":null,"v":"007"} b={"id":"b","n":-0.5,"v":""}`},
		{file: "id;v;n\na;\"1.234\";1,5\n", want: `a={"id":"a","n":1.5,"v":"1.234"}`},
		{file: "id;v;n\na;\"1,5\";1.234\n", o: SourceOptions{Decimal: '.'}, want: `a={"id":"a","n":1.234,"v":"1,5"}`},
		{file: "id,v\n1,\"3.10\"\n2,4\n", want: `1={"id":"1","v":"3.10"} 2={"id":"2","v":"4"}`, message: `line 2, column 2: "3.10" is in quotes`},
		{file: "id,v\n1,\"N/A\"\n2,4\n", want: `1={"id":"1","v":"N/A"} 2={"id":"2","v":"4"}`, message: "--number"},
		{file: "id,v\n1,\"3.10\"\n", o: SourceOptions{Numbers: []string{"v"}}, want: `1={"id":"1","v":3.10}`},
		// These quotes say nothing.
		{file: "id,v\n\"1\",\"3.10\"\n", want: `1={"id":"1","v":3.10}`},
		{file: "id,v,w\na,\"3.10\",NULL\n", want: `a={"id":"a","v":3.10,"w":null}`, message: "for null"},
		{file: "id,v\n1,\"1,5\"\n2,4\n", o: SourceOptions{Decimal: ','}, want: `1={"id":"1","v":1.5} 2={"id":"2","v":4}`},
		{file: "id\tv\n1\t\"1,5\"\n", o: SourceOptions{Decimal: ',', Format: FormatCSV}, want: `1={"id":"1","v":1.5}`},
		{file: "id,v\n1,\"\"\n2,4\n", want: `1={"id":"1"} 2={"id":"2","v":4}`},
		{file: "key,v,n,_exported\na,\"3\",4,\n", o: withoutKey(), want: `a={"n":4,"v":3}`},
	})
}

func TestEscapesOfMySQLNeedTheirFormat(t *testing.T) {
	noHeader := columns("id", "v")
	var cases []sourceCase
	for _, tc := range []sourceCase{
		{file: "id,v\n1,\\N\n2,\"C:\\dir\"\n"},
		{file: "id;v\n1;\"C:\\\\dir\"\n2;\\N\n"},
		{file: "\"id\"\t\"v\"\n1\t\\N\n2\t\"a\\\\b\"\n"},
		{file: "id,v\n1,\"CORP\\\\bob\"\n"},
		{file: "id\tv\n1\ta\\0b\n"},
		{file: "key,v\n1,\\N\n2,a\\\\b\n", o: withoutKey()},
		{file: "1,\"a\\\nb\"\n", o: noHeader},
		{file: "1,a\\\nb\n", o: noHeader},
		{file: "1,\"say \\\"hi\\\"\"\n", o: noHeader},
		{file: "1\t\"say \\\"hi\\\"\"\n", o: noHeader},
	} {
		tc.message = "mysql"
		cases = append(cases, tc)
	}
	// These only resemble them.
	for _, text := range []string{`\\server\share`, `C:\`, `CORP\Nancy`, `\d+\\`, `scans\01.png`} {
		want := fmt.Sprintf(`1={"id":"1","v":%q}`, text)
		cases = append(cases, sourceCase{file: "id,v\n1,\"" + text + "\"\n", want: want}, sourceCase{file: "1," + text + "\n", o: noHeader, want: want})
	}
	checkSources(t, append(cases, []sourceCase{
		{file: "id,v\n1,a\\\\b\n", want: `1={"id":"1","v":"a\\\\b"}`},
		{file: "id,v\n1,\"{\"\"a\"\":\"\"\\\\\"\"}\"\n", want: `1={"id":"1","v":"{\"a\":\"\\\\\"}"}`},
		{file: "id,v\n1,\"\\N\"\n2,C:\\dir\n", want: `1={"id":"1","v":"\\N"} 2={"id":"2","v":"C:\\dir"}`},
		{file: "id\tv\n1\tscans\\01.png\n", want: `1={"id":"1","v":"scans\\01.png"}`},
		{file: "id\tv\n1\t{\"a\":\"\\\"\"}\n", want: `1={"id":"1","v":"{\"a\":\"\\\"\"}"}`},
		{file: "id,v\n1,\\N\n2,C:\\dir\n", o: format(FormatCSV), want: `1={"id":"1","v":null} 2={"id":"2","v":"C:\\dir"}`, message: "for null"},
	}...))
}

func TestFormatMySQL(t *testing.T) {
	mysql := format(FormatMySQL)
	checkSources(t, []sourceCase{
		{file: "id\tv\n1\t\"Heroes\"\n", o: mysql, want: `1={"id":"1","v":"\"Heroes\""}`},
		{file: "id\tv\n1\ta\r\n", o: mysql, want: `1={"id":"1","v":"a\r"}`},
		{file: "id\tv\r\n1\ta\\tb\\0\\Z\r\n", o: mysql, want: `1={"id":"1","v":"a\tb\u0000\u001a"}`},
		{file: "id,v\n1,\"a\"\n", o: mysql, want: `1={"id":"1","v":"a"}`},
		{file: "1\t\"a\"\n", o: SourceOptions{Format: FormatMySQL, Columns: []string{"id", "v"}}, want: `1={"id":"1","v":"a"}`, message: "so they are removed"},
		// MySQL has written these with other options, or not at all.
		{file: "id,v\n1,\"C:\\dir\"\n", o: mysql, message: `the cell has \d, and MySQL does not write this by default; if the file has no escapes`},
		{file: "id,v\n1,\"a \"\"b\"\"\"\n", o: mysql, message: "without ESCAPED BY"},
		{file: "id,v\n1,Ann\n2,\"Bob Lee\"\n", o: mysql, message: "set --format to csv"},
		{file: "id,v\n1,\"Ann\"\n2,\"Bo", o: mysql, message: "the quote is never closed"},
		{file: "id\tv\n1\ta\nb\n", o: mysql, message: "the row has only 1"},
		{file: "id\tv\n1\ta\\", o: mysql, message: "ends with a single backslash"},
	})
}

// Whatever the options of INTO OUTFILE are, --format mysql gives the texts, or stores nothing.
func TestOutfileOfMySQL(t *testing.T) {
	texts := rapid.SliceOfN(rapid.SampledFrom([]string{"a", "N", "é", `\`, `"`, ",", "\t", "\n", "\r\n", "\x00", " "}), 0, 5)
	rapid.Check(t, func(t *rapid.T) {
		delimiter, end := rapid.SampledFrom([]string{",", "\t"}).Draw(t, "delimiter"), rapid.SampledFrom([]string{"\n", "\r\n"}).Draw(t, "end")
		quote, special := "", delimiter
		if rapid.Bool().Draw(t, "enclosed") {
			quote, special = `"`, `"`
		}
		escape := strings.NewReplacer(`\`, `\\`, "\x00", `\0`, special, `\`+special, end[:1], `\`+end[:1])
		file, want := "0"+delimiter+quote+"Ann"+quote+delimiter+`\N`+end, []string{`0={"a":"Ann","b":null,"id":"0"}`}
		for id := range rapid.IntRange(1, 3).Draw(t, "rows") {
			a, b := strings.Join(texts.Draw(t, "a"), ""), strings.Join(texts.Draw(t, "b"), "")
			file += fmt.Sprint(id+1) + delimiter + quote + escape.Replace(a) + quote + delimiter + quote + escape.Replace(b) + quote + end
			value, _ := json.Marshal(map[string]string{"id": fmt.Sprint(id + 1), "a": a, "b": b})
			want = append(want, fmt.Sprintf("%d=%s", id+1, value))
		}
		got, log := parse(file, SourceOptions{Format: FormatMySQL, Keys: []string{"id"}, Columns: []string{"id", "a", "b"}})
		isAmbiguous := quote == "" && delimiter == "," && strings.Contains(file, `,"`)
		if got != strings.Join(want, " ") && (got != "" || !isAmbiguous) {
			t.Fatalf("%q:\n got %s and %q\nwant %s", file, got, log, want)
		}
	})
}

func TestShortRows(t *testing.T) {
	const first, both = `1={"id":"1","n":5,"v":"a"}`, `1={"id":"1","n":5,"v":"a"} 2={"id":"2","v":""}`
	short := SourceOptions{ShortRows: true}
	checkSources(t, []sourceCase{
		{file: "id,v,n\n1,a,5\n2\n", want: first, message: "--short-rows"},
		{file: "id\tv\tn\n1\ta\t5\n2\n", message: "--short-rows"},
		{file: "1;a\n", o: columns("id", "v", "n"), message: "--short-rows"},
		{file: "id,v,n\n1,a,5\n2\n", o: short, want: both},
		{file: "id\tv\tn\n1\ta\t5\n2\n(2 rows)\n", o: short, want: both},
		{file: "1;a\n", o: SourceOptions{ShortRows: true, Columns: []string{"id", "v", "n"}}, want: `1={"id":"1","n":"","v":"a"}`},
		{file: "id,v,n\n1,a,5\n2,b,6,7\n", o: short, want: first, message: "the row has 4, the header 3\n"},
		{file: "id | v\n---+---\n1 | a\n", o: short, message: "formatted for display"},
		{file: "id|v\n-+-|a\n", want: `-+-={"id":"-+-","v":"a"}`},
	})
}

func TestStatementsAreNoTable(t *testing.T) {
	checkSources(t, []sourceCase{
		{file: "-- dump\nINSERT INTO t VALUES\n(1,'a'),\n(2,'b');\n", o: columns("id", "v"), message: "the file has SQL statements"},
		{file: "id,v\n1,\"BEGIN;\nINSERT INTO t\"\n", want: `1={"id":"1","v":"BEGIN;\nINSERT INTO t"}`},
		{file: "-- queries\nid,v\n1,INSERT INTO t\n", want: `1={"id":"1","v":"INSERT INTO t"}`, message: "the header is on line 2"},
	})
}
