package bulk

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/clustertest"
	"dynamo/cmd/dynamo/internal/progress"
	"dynamo/internal/textfile"
)

// revised returns the value that the first row of file gives a key with the stored value, and all messages.
func revised(file, stored string, o SourceOptions) (value, messages string) {
	var log strings.Builder
	src, err := NewSource(strings.NewReader(file), o, progress.New(&log, "import"))
	if err != nil {
		return "", err.Error()
	}
	defer src.Close()
	r, err := src.next()
	if err != nil {
		return "", err.Error()
	}
	if r.row != nil {
		r.Values = r.row.revise(r.Values, []client.Sibling{{Value: []byte(stored), Deleted: stored == ""}}, 0)
	}
	return string(r.Values[0].Bytes), log.String()
}

const keptType = "stored fields keep their type"

func TestEditedCells(t *testing.T) {
	for _, tc := range []struct {
		stored, file  string
		o             SourceOptions
		want, message string
	}{
		{stored: `{ "b": false, "a": "1", "n": null }`, file: "key,a,b,n,x\nk,1,false,,", want: `{ "b": false, "a": "1", "n": null }`, message: keptType},
		{stored: `{"z":"1","b":false,"key":"k"}`, file: "key,b,z,new\nk,TRUE,2,3", want: `{"z":"2","b":true,"key":"k","new":3}`, message: keptType},
		{stored: `{"a":[1],"o":{}}`, file: "key,a,o\nk,\"[1, 2]\",\"{\"\"x\"\":1}\"", want: `{"a":[1,2],"o":{"x":1}}`},
		{stored: `{"t":"x","n":1,"b":true}`, file: "key,t,n,b\nk,,,", want: `{"t":""}`},
		{stored: `{"b":true}`, file: "key,b\nk, \nl,x", want: `{}`},
		{stored: `{"a":1,"gone":2,"key":"other"}`, file: "key,a\nk,1", want: `{"a":1}`},
		{stored: `{"a":1,"a":2,"b":1}`, file: "key,a,b\nk,2,5", want: `{"a":2,"b":5}`},
		{stored: `{"n":1}`, file: "key,n\nk,12345678901234567890", want: `{"n":12345678901234567890}`, message: "text where no stored field shows its type"},
		{stored: `{"n":1}`, file: "key,n\nk,n/a", want: `{"n":"n/a"}`, message: `line 2, column 2: "n/a" is not a number like the stored field "n"`},
		{stored: `{"b":true}`, file: "key,b\nk,0", want: `{"b":0}`, message: "stored as a number"},
		{stored: `{"a":[]}`, file: "key,a\nk,[1", want: `{"a":"[1"}`, message: "not an array"},
		// A spreadsheet has saved these.
		{stored: `{"n":1.5,"p":"+49 1","q":"=1"}`, file: "\ufeffn;key;p;q;_exported\r\n1,5;k;'+49 1;'=2;\r\nx;l;;;\r\ny;m;;;\r\n", want: `{"n":1.5,"p":"+49 1","q":"=2"}`, message: keptType},
		{stored: `{"n":1}`, file: "key;n\nk;1.234\nl;x\nm;y\n", want: `{"n":"1.234"}`, message: "is not a number"},
		{stored: `{"b":false}`, file: "key\tb\nk\tFALSE\n", want: `{"b":false}`},
		{stored: `{"a":"","n":null}`, file: `"key","a","n","x"` + "\n" + `"k","","",""`, want: `{"a":"","n":null}`},
		// A database has written these, and distinguishes null from "".
		{stored: `{"a":"","b":"x"}`, file: "key,a,b,c\nk,,\"\",", want: `{"a":null,"b":""}`, message: `the stored "" becomes null`},
		{stored: `{"a":null}`, file: "key,a\nk,\"\"", want: `{"a":""}`, message: `the stored null becomes ""`},
		// No stored field shows the type.
		{file: "key,b\nk,false", want: `{"b":"false"}`, message: `"false" and similar cells are stored as text`},
		{stored: `{"b":null}`, file: "key,b\nk,[]", want: `{"b":"[]"}`, message: "stored as text"},
		{stored: `[1]`, file: "key,a\nk,1", want: `{"a":1}`},
		{file: "key,b\nk,false", o: SourceOptions{Texts: []string{"b"}}, want: `{"b":"false"}`},
		// Flags take precedence.
		{stored: `{"a":"4,50","zip":"01"}`, file: "key,a,zip\nk,\"4,50\",01", o: SourceOptions{Decimal: ',', Texts: []string{"zip"}}, want: `{"a":4.50,"zip":"01"}`},
		{stored: `{"a":"3","zip":"1"}`, file: "key,a,zip\nk,3,1\nl,\"4,50\",2", o: SourceOptions{Decimal: ','}, want: `{"a":3,"zip":"1"}`, message: keptType},
		{stored: `{"a":1.234}`, file: "key,a\nk,1.234", o: SourceOptions{Decimal: ',', Numbers: []string{"a"}}, want: `{"a":1234}`},
		{stored: `{"a":"","b":null}`, file: "key,a,b\nk,,\nl,1,1", o: SourceOptions{Numbers: []string{"a", "b"}}, want: `{"b":null}`},
		{stored: `{"a":1,"b":"2"}`, file: "key,a,b,c\nk,1,2,", o: SourceOptions{Texts: []string{"a", "c"}, Numbers: []string{"b"}}, want: `{"a":"1","b":2}`},
		{stored: `{"a":"1"}`, file: "key,a\nk,1", o: SourceOptions{Columns: []string{"key", "a"}, HeaderLine: 1}, want: `{"a":1}`},
		{stored: `{"a":"1"}`, file: "key,a\nk,1", o: keys("key"), want: `{"a":1,"key":"k"}`},
		{stored: `{"a":"1"}`, file: "Key,a\nk,1", want: `{"a":1}`},
	} {
		got, log := revised(tc.file, tc.stored, tc.o)
		if got != tc.want || !strings.Contains(log, tc.message) || (tc.message == "" && log != "") {
			t.Errorf("%q over %s:\n got %s and %q\nwant %s and %q", tc.file, tc.stored, got, log, tc.want, tc.message)
		}
		if again, _ := revised(tc.file, got, tc.o); again != got {
			t.Errorf("%q over %s: a second import gives %s", tc.file, got, again)
		}
	}
}

func TestImportWarnsOfKeptTypes(t *testing.T) {
	for _, tc := range []struct {
		file   string
		stored []string
		warns  bool
	}{
		{"key,n\na,1\nb,4\n", []string{`{"n":"1"}`, ""}, true},
		{"key,n\na,4\nb,3\n", []string{`{}`, `{"n":"n/a"}`}, true},
		{"key,n\na,1.10\nb,1.2.3\nc,x\n", []string{`{"n":2}`, "", ""}, true},
		{"key,n\na,1\nb,4\n", []string{`{"n":"1"}`, `{"n":4}`}, true},
		{"key,n\na,2\nb,\n", []string{`{"n":"1"}`, ""}, true},
		// An earlier import has stored text because of a typo, or because the column was empty.
		{"key,n\na,1\nb,2\n", []string{`{"n":"1"}`, `{"n":"2x"}`}, true},
		{"key,n\na,1\n", []string{`{"n":""}`}, true},
		{"key,n,t\na,2,1\nb,,x\n", []string{`{"n":1,"t":"y"}`, `{"n":""}`}, false},
	} {
		var log strings.Builder
		src, err := NewSource(strings.NewReader(tc.file), SourceOptions{}, progress.New(&log, "import"))
		if err != nil {
			t.Fatal(err)
		}
		for _, stored := range tc.stored {
			r, err := src.next()
			if err != nil {
				t.Fatal(err)
			}
			r.row.revise(r.Values, []client.Sibling{{Value: []byte(stored), Deleted: stored == ""}}, 0)
		}
		src.Close()
		if strings.Contains(log.String(), keptType) != tc.warns {
			t.Errorf("%q over %q: got %q", tc.file, tc.stored, log.String())
		}
	}
}

func TestImportWarnsOfKeptDeadlines(t *testing.T) {
	inOneHour := time.Now().Add(time.Hour)
	for _, tc := range []struct {
		stored     string
		expires    time.Time
		defaultTTL time.Duration
		warns      bool
	}{
		{stored: "old"},
		{stored: "old", expires: inOneHour, warns: true},
		{stored: "new", expires: inOneHour, warns: true},
		{stored: "old", expires: inOneHour, defaultTTL: time.Minute, warns: true},
		{stored: "old", expires: inOneHour, defaultTTL: 2 * time.Hour},
		{stored: "old", defaultTTL: time.Minute, warns: true},
	} {
		var log strings.Builder
		row := exportedRow{exportedTable: &exportedTable{meter: progress.New(&log, "import")}}
		row.revise([]Value{{Bytes: []byte("new")}}, []client.Sibling{{Value: []byte(tc.stored), Expires: tc.expires}}, tc.defaultTTL)
		if strings.Contains(log.String(), "keep their expiry") != tc.warns {
			t.Errorf("%+v: got %q", tc, log.String())
		}
	}
}

func TestEmptyCellsCountTowardBatchSize(t *testing.T) {
	records := make(chan Record, batchRecords)
	row := &exportedRow{Row: textfile.Row{Cells: make([]textfile.Cell, 2000)}}
	for i := range batchRecords {
		records <- Record{Key: fmt.Sprint(i), row: row}
	}
	if n := len(collectBatch(records)); n > 50 {
		t.Errorf("a batch holds %d rows of %d cells", n, len(row.Cells))
	}
}

// exportCSV returns the CSV export of the keys k0, k1 and so on, and its messages.
func exportCSV(t rapid.TB, values ...string) (file, messages string) {
	var page listedPage
	for i, v := range values {
		page.Keys = append(page.Keys, listedKey{jsonKey: newJSONKey(fmt.Sprint("k", i)), Value: Value{Bytes: []byte(v)}})
	}
	body, _ := json.Marshal(page)
	cl, _ := client.New(client.Options{Endpoints: []string{"http://n1"}, HTTP: &http.Client{
		Transport: clustertest.Interceptor(func(*http.Request) (*http.Response, error) {
			return &http.Response{StatusCode: http.StatusOK, Header: http.Header{client.HeaderNode: {"n1"}}, Body: io.NopCloser(bytes.NewReader(body))}, nil
		}),
	}})
	var out, log strings.Builder
	e := Exporter{Client: cl, Meter: progress.New(&log, "export"), Format: FormatCSV, Prefix: "k"}
	if err := e.Export(context.Background(), &out); err != nil {
		t.Fatal(err)
	}
	return out.String(), log.String()
}

func TestUneditedRowsKeepTheirBytes(t *testing.T) {
	fields := rapid.SampledFrom([]string{
		`""`, `" "`, `"1"`, `" 1"`, `"007"`, `"true"`, `"null"`, `"[]"`, `"=1"`, `"'=1"`, `"a\r\nb"`, `"\\N"`, `"\u003c"`, `"\ud800"`, `"k0"`, `"1,5"`,
		`1`, `-1.50`, `1e5`, `12345678901234567890`, `true`, `null`, `[ 1, "a" ]`, `{}`,
	})
	rapid.Check(t, func(t *rapid.T) {
		values := make([]string, rapid.IntRange(1, 3).Draw(t, "keys"))
		for i := range values {
			var members []string
			for _, name := range rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", "=c", "key"}), 0, 4).Draw(t, "names") {
				members = append(members, fmt.Sprintf(`%q: %s`, name, fields.Draw(t, "field")))
			}
			values[i] = "{" + strings.Join(members, ", ") + "}"
		}
		file, _ := exportCSV(t, values...)
		if got, log := revised(file, values[0], SourceOptions{}); got != values[0] {
			t.Fatalf("%q has changed %s to %s\n%s", file, values[0], got, log)
		}
	})
}

func TestExportWarnsOfLostTypes(t *testing.T) {
	for values, want := range map[string]string{
		`{"t":"x","n":1.5,"key":"k0"} {"t":"1","n":-2} {"t":""}`: "",
		`{"t":"x","b":true,"a":[],"z":null}`:                     `"b, a, z"`,
		`{"zip":"10115"} {"zip":""}`:                             `"zip"`,
		`{"n":1} {"n":"x"}`:                                      `"n"`,
		`{"n":1e5}`:                                              `"n"`,
		`{"b":true} text`:                                        "",
	} {
		if _, log := exportCSV(t, strings.Fields(values)...); !strings.Contains(log, want) || strings.Contains(log, "warning") != (want != "") {
			t.Errorf("%s: got %q, want %q", values, log, want)
		}
	}
}

func TestCSVRoundTripKeepsDeadlinesAndMetadata(t *testing.T) {
	for layout, value := range map[string]string{"fields": `{"name":"%s","admin":false}`, "raw": "%s"} {
		withCluster(t, "siblings", func(t *testing.T, c *clustertest.Cluster) {
			c.Do("PUT", "/v1/keyspaces/ks", `{"ttl":"1h"}`)
			for key, ttl := range map[string]time.Duration{"ann": 2 * time.Hour, "bob": client.NoExpiry, "cy": 2 * time.Hour, "dan": client.NoExpiry} {
				o := client.CallOptions{TTL: ttl, Meta: &client.Metadata{"by": key}, ContentType: "text/x"}
				_, err := c.Client("n1").Put(t.Context(), "ks", key, fmt.Appendf(nil, value, key+"!"), o)
				c.Must(err)
			}
			deadline := c.Get("ks", "ann").Expires
			var file strings.Builder
			c.Must(exporter(c, FormatCSV).Export(t.Context(), &file))
			edited := strings.NewReplacer("ann!", "Ann", "bob!", "Bob").Replace(file.String())
			for _, counts := range []Counts{{Written: 2, Unchanged: 2}, {Unchanged: 4}} {
				if s := importText(t, c.Retrying(nil), "ks", edited); s.Counts != counts {
					t.Errorf("%s: %s, want %s", layout, s, counts)
				}
			}
			ann, bob := c.Get("ks", "ann"), c.Get("ks", "bob")
			if string(ann.Bytes) != fmt.Sprintf(value, "Ann") || !ann.Expires.Equal(deadline) || ann.Meta["by"] != "ann" || ann.ContentType != "text/x" || !bob.Expires.IsZero() {
				t.Errorf("%s: got %+v and %+v", layout, ann, bob)
			}
		})
	}
}

// A table that is imported every night must keep its keys alive, although it looks like an export.
func TestCSVImportRenewsDefaultTTL(t *testing.T) {
	for ttl, wantsRenewal := range map[string]bool{"1h": true, "0s": false} {
		withCluster(t, "lww", func(t *testing.T, c *clustertest.Cluster) {
			c.Do("PUT", "/v1/keyspaces/ks", `{"ttl":"`+ttl+`"}`)
			for _, key := range []string{"tea", "mug"} {
				_, err := c.Client("n1").Put(t.Context(), "ks", key, []byte(`{"price":4}`), client.CallOptions{TTL: time.Minute})
				c.Must(err)
			}
			importText(t, c.Retrying(nil), "ks", "key,price\ntea,4\nmug,5\n")
			for _, key := range []string{"tea", "mug"} {
				if left := time.Until(c.Get("ks", key).Expires); left <= 0 || (left > time.Minute) != wantsRenewal {
					t.Errorf("ttl %s: %s expires in %v, want renewal = %t", ttl, key, left, wantsRenewal)
				}
			}
		})
	}
}

func TestCSVRoundTripWithRetries(t *testing.T) {
	for _, policy := range []string{"lww", "siblings", "sum"} {
		withCluster(t, policy, func(t *testing.T, c *clustertest.Cluster) {
			for _, isStored := range []bool{false, true} {
				key, writes := fmt.Sprint(isStored), 0
				c.Set("ks", key, `{"admin":false,"n":5,"zip":"1"}`)
				s := importText(t, c.Retrying(func(r *http.Request) (*http.Response, error) {
					if r.Method == "POST" && r.URL.RawQuery == "" {
						writes++
						if writes == 1 && isStored {
							_, _ = c.RoundTrip(r)
						}
						if writes == 1 {
							return nil, io.ErrUnexpectedEOF
						}
					}
					return c.RoundTrip(r)
				}), "ks", "key,admin,n,zip\n"+key+",TRUE,7,2\n")
				if got := c.Dump("ks")[key]; got != `{"admin":true,"n":7,"zip":"2"}` || writes != 2 || s.Counts != (Counts{Written: 1}) {
					t.Errorf("%s, first attempt stored: %t: got %s after %d writes, and %s", policy, isStored, got, writes, s)
				}
			}
		})
	}
}

func FuzzRevise(f *testing.F) {
	f.Add("key,a,b,c,_exported\nk,TRUE,\"[1, 2]\",'=1,", `{"a":false,"b":[],"c":"=2","key":"k"}`)
	f.Fuzz(func(t *testing.T, file, stored string) {
		got, _ := revised(file, stored, SourceOptions{Format: FormatCSV})
		if got == "" || strings.Contains(file, "value_base64") {
			return
		}
		if again, _ := revised(file, got, SourceOptions{Format: FormatCSV}); !json.Valid([]byte(got)) || again != got {
			t.Errorf("the first import gives %s, and the second %s", got, again)
		}
	})
}
