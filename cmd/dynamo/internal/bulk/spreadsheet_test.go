package bulk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"strings"
	"sync"
	"testing"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/clustertest"
	"dynamo/cmd/dynamo/internal/progress"
	"dynamo/internal/assert"
)

func TestRespelledCells(t *testing.T) {
	for _, tc := range []struct {
		field, cell string
		isKept      bool
	}{
		{`"01061"`, "1061", true},
		{`"000"`, "0", true},
		{`"1.10"`, "1.1", true},
		{`".5"`, "0.5", true},
		{`" 12"`, "12", true},
		{`"1,234"`, "1234", true},
		{`"12e3"`, "1.20E+04", true},
		{`"true"`, "TRUE", true},
		{`"112233445566778891"`, "1.12233445566779E+017", true},
		{`"112233445566778891"`, "1.12233E+17", true},
		{`"112233445566778891"`, "112233445566778000", true},
		{`100000000000000001`, "1E+17", true},
		{`7.692024e+06`, "7.69E+06", true},
		{`-9.996e-07`, "-1.00E-06", true},
		{`1.50`, "1.5", true},
		{`1234.5`, `1 234.5`, true},
		{`-3.125`, "−3.125", true},
		{`5`, "5.0", true},
		{`0.30000000000000004`, "0.3", true},
		{`3.141592653589793`, "3.141592654", true},
		// These are edits.
		{`"1061"`, "01061", false},
		{`"4930"`, "+4930", false},
		{`"1.1"`, "1.10", false},
		{`"01061"`, "1062", false},
		{`"TRUE"`, "true", false},
		{`"112233445566778891"`, "112233445566778890", false},
		{`1700000000123`, "1700000000000", false},
		{`7.692024e+06`, "7.70E+06", false},
		{`1500`, "2E+03", false},
		{`1.25e-7`, "1.3e-7", false},
		{`19.99`, "20", false},
		{`3.141592653589793`, "3.14", false},
		{`1e-12`, "0", false},
		{`-5`, "5", false},
		{`1`, "1E+999999999", false},
	} {
		stored, file := `{"a":`+tc.field+"}", "key,a\nk,"+tc.cell
		got, log := revised(file, stored, SourceOptions{})
		if (got == stored) != tc.isKept || strings.Contains(log, "a spreadsheet seems") != tc.isKept {
			t.Errorf("%s over %s: got %s and %q", tc.cell, tc.field, got, log)
		}
		if tc.isKept && strings.Contains(log, "because stored fields keep their type") {
			t.Errorf("%s over %s is not stored, but got %q", tc.cell, tc.field, log)
		}
		if got, _ := revised(file, stored, SourceOptions{Texts: []string{"a"}}); got != `{"a":"`+tc.cell+`"}` {
			t.Errorf("%s over %s with --text: got %s", tc.cell, tc.field, got)
		}
		raw, want := strings.Join(rawColumns(), ",")+"\nk,"+tc.cell+",,,", tc.cell
		if tc.isKept && tc.field != "5" { // a whole value is text, whose added zeros count
			want = cellText([]byte(tc.field))
		}
		if got, _ := revised(raw, cellText([]byte(tc.field)), SourceOptions{}); got != want {
			t.Errorf("%s over the whole value %s: got %s, want %s", tc.cell, tc.field, got, want)
		}
		if got, _ := revised(raw, cellText([]byte(tc.field)), SourceOptions{Texts: []string{"value"}}); got != tc.cell {
			t.Errorf("%s over the whole value %s with --text: got %s", tc.cell, tc.field, got)
		}
	}
}

func TestRespelledCellsWithDecimalCommas(t *testing.T) {
	const stored = `{"a":1.50,"b":7.692024e+06,"c":"4,50","d":1234,"e":1234.5}`
	for _, o := range []SourceOptions{{}, {Decimal: ','}} {
		if got, log := revised("key;a;b;c;d;e\nk;1,5;7,69E+06;4,5;1,234;1.234,5\nl;1;1;x;0,5;1\n", stored, o); got != strings.Replace(stored, "1234,", "1.234,", 1) {
			t.Errorf("decimal %q: got %s and %q", o.Decimal, got, log)
		}
	}
}

func TestRoundedKeys(t *testing.T) {
	for key, isRounded := range map[string]bool{
		"1.12233445566779E+017": true, "1.2E+100": true, "1.2E+9": true, "1E+17": true, "-1,5E+17": true, "1.23E-05": true,
		"2E-14": false, "2.5e-05": false, "12E5": false, "1E+": false, "E+17": false, "1.5E+17x": false,
	} {
		for _, file := range []string{"key;n\n%s;1\n", strings.Join(rawColumns(), ";") + "\n%s;1;;;\n"} {
			file = fmt.Sprintf(file, key)
			if got, log := parse(file, SourceOptions{}); (got == "") != isRounded || strings.Contains(log, "looks rounded") != isRounded {
				t.Errorf("%q: got %q and %q", file, got, log)
			}
			if got, log := parse(file, SourceOptions{Texts: []string{"key"}}); !strings.HasPrefix(got, key+"=") {
				t.Errorf("%q with --text: got %q and %q", file, got, log)
			}
		}
	}
}

func TestExportWarnsOfFragileKeys(t *testing.T) {
	withCluster(t, "lww", func(t *testing.T, c *clustertest.Cluster) {
		for key, warns := range map[string]bool{
			"00777": true, "1.10": true, "12e3": true, "112233445566778891": true, "770": false, "-1.5": false, "+49": false, "u007": false,
		} {
			c.Set("ks", key, "x")
			var log strings.Builder
			e := exporter(c, FormatCSV)
			e.Meter, e.Prefix = progress.New(&log, ""), key
			c.Must(e.Export(t.Context(), io.Discard))
			if strings.Contains(log.String(), "a spreadsheet changes keys") != warns {
				t.Errorf("%s: got %q", key, &log)
			}
		}
	})
}

// importOrPreview returns the records that a dry run prints, and the messages.
func importOrPreview(t *testing.T, cl *client.Client, file string, isDryRun bool) (printed, messages string) {
	t.Helper()
	var out, log strings.Builder
	meter := progress.New(&log, "import")
	src, err := NewSource(strings.NewReader(file), SourceOptions{}, meter)
	assert.OK(t, err)
	defer src.Close()
	w, err := NewWriter(t.Context(), cl, "ks", meter)
	assert.OK(t, err)
	if isDryRun {
		_, err = Preview(t.Context(), src, &out, meter, func(context.Context) (*Writer, error) { return w, nil })
	} else {
		_, err = Import(t.Context(), src, w)
	}
	assert.OK(t, err)
	return out.String(), log.String()
}

func TestChangedColumnsAreNamed(t *testing.T) {
	withCluster(t, "lww", func(t *testing.T, c *clustertest.Cluster) {
		long := strings.Repeat("é", 100)
		c.Set("ks", "007", `{"day":"2024-1-5","name":"Bond"}`)
		c.Set("ks", "ann", `{"day":"2024-1-6","name":"Ann","note":"`+long+`a`+long+`","old":1}`)
		c.Set("ks", "bob", `{"day":"2024-1-7","name":"Bob"}`)
		file := "key,day,name,note\ncy,,,\n7,2024-01-05,Bond,\nann,2024-01-06,Ann," + long + "\u00a0" + long + "\nbob,2024-01-07,Bob,\n"
		excerpt := "..." + strings.Repeat("é", 12) + "%s" + strings.Repeat("é", 37) + "..."
		want := `dynamo: changed cells in column "day": 2, such as "2024-1-6" to "2024-01-06" for key "ann" in line 4
dynamo: changed cells in column "note": 1, such as ` + fmt.Sprintf(excerpt+" to "+excerpt, "a", `\u00a0`) + ` for key "ann" in line 4
dynamo: changed cells in column "old": 1, such as 1 to nothing for key "ann" in line 4
dynamo: new keys: 2, such as "7" in line 3; if you have not added it, a spreadsheet may have changed a key, as from 007 to 7
`
		before := c.Dump("ks")
		if _, log := importOrPreview(t, c.Retrying(nil), file, true); log != want {
			t.Errorf("dry run: got\n%swant\n%s", log, want)
		}
		c.Expect("ks", before)

		// A write that is planned again counts once.
		var lose sync.Once
		lossy := c.Retrying(func(r *http.Request) (_ *http.Response, err error) {
			if r.Method == "POST" && r.URL.RawQuery == "" {
				lose.Do(func() { err = io.ErrUnexpectedEOF })
			}
			if err != nil {
				return nil, err
			}
			return c.RoundTrip(r)
		})
		if _, log := importOrPreview(t, lossy, file, false); log != want {
			t.Errorf("import: got\n%swant\n%s", log, want)
		}
		if _, log := importOrPreview(t, c.Retrying(nil), file, false); log != "" {
			t.Errorf("second import: got %s", log)
		}
	})
}

func TestDryRunComparesEveryBatch(t *testing.T) {
	withCluster(t, "siblings", func(t *testing.T, c *clustertest.Cluster) {
		c.Set("ks", "first", "007")
		c.Set("ks", "last", "1/2")
		rows := []string{strings.Join(rawColumns(), ","), "first,7,,,"}
		for i := range batchRecords {
			rows = append(rows, fmt.Sprintf("k%d,x,,,", i))
		}
		out, log := importOrPreview(t, c.Retrying(nil), strings.Join(rows, "\n")+"\nlast,01/02/27,,,\n", true)
		if !strings.Contains(out, `"value":"007"`) || strings.Count(out, "\n") != previewRecords {
			t.Errorf("printed %s", out)
		}
		if !strings.Contains(log, `column "value": 1, such as "1/2" to "01/02/27"`) || !strings.Contains(log, "new keys: 500,") {
			t.Errorf("got %s", log)
		}
	})
}

func TestDryRunWithoutCluster(t *testing.T) {
	for file, wantsCluster := range map[string]bool{"key,n\na,1\n": true, `{"key":"a","value_base64":"MQ=="}`: false} {
		var out, log strings.Builder
		meter := progress.New(&log, "import")
		src, err := NewSource(strings.NewReader(file), SourceOptions{}, meter)
		assert.OK(t, err)
		_, err = Preview(t.Context(), src, &out, meter, func(context.Context) (*Writer, error) { return nil, errors.New("no node") })
		src.Close()
		if err != nil || !strings.Contains(out.String(), `"key":"a"`) || strings.Contains(log.String(), "not what would change: no node") != wantsCluster {
			t.Errorf("%q: got %q, %q, %v", file, &out, &log, err)
		}
	}
}

func FuzzRespelled(f *testing.F) {
	f.Add("7.692024e+06", "7.69E+06")
	f.Fuzz(func(t *testing.T, before, text string) {
		looksRounded(text)
		if !isRespelled(before, text, 0) || isBoolean(before) {
			return
		}
		was, _ := parseNumber(strings.TrimSpace(before), '.')
		shown, _ := parseNumber(text, '.')
		a, _ := was.Float64()
		b, _ := shown.Float64()
		if math.Abs(a-b) > math.Abs(b)/100+1e-9 {
			t.Errorf("%q counts as %q", text, before)
		}
	})
}
