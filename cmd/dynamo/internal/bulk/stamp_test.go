package bulk

import (
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/clustertest"
	"dynamo/cmd/dynamo/internal/progress"
)

func exportedCSV(t *testing.T, c *clustertest.Cluster) string {
	var file strings.Builder
	c.Must(exporter(c, FormatCSV).Export(t.Context(), &file))
	return file.String()
}

func withoutStamps(file string) string {
	return regexp.MustCompile(`(?m),[vr][0-9a-f]{8}-[0-9a-f]{16}(-x)?$`).ReplaceAllString(file, ",")
}

func TestCSVImportKeepsChangesSinceTheExport(t *testing.T) {
	for _, policy := range []string{"lww", "siblings", "sum"} {
		// A field with the name of the column gives an export of whole values.
		for _, form := range []string{`{"credit":%d,"name":%q}`, `{"_exported":1,"credit":%d,"name":%q}`} {
			withCluster(t, policy, func(t *testing.T, c *clustertest.Cluster) {
				user := func(credit int, name string) string { return fmt.Sprintf(form, credit, name) }
				exported := map[string]string{"u1": user(5, "Frist"), "u2": user(5, "Bob"), "u3": user(5, "Cy"), "u4": user(5, "=1+1"), "u5": user(5, "Frist")}
				for key, value := range exported {
					c.Set("ks", key, value)
				}
				original := exportedCSV(t, c)
				file := strings.ReplaceAll(original, "Frist", "First")
				c.Set("ks", "u2", user(25, "Bob"))
				c.Set("ks", "u5", user(25, "Frist"))
				c.Do("DELETE", "/v1/kv/ks/u3", "")

				out, log := importOrPreview(t, c.Retrying(nil), file, true)
				if strings.Count(log, "refused: ") != 3 || strings.Count(out, "\n") != 2 || !strings.Contains(log, ": 1, such as") {
					t.Errorf("%s: the dry run prints %s%s", policy, out, log)
				}
				for _, want := range []Counts{{Written: 1, Unchanged: 1, Refused: 3}, {Unchanged: 2, Refused: 3}} {
					if s := importText(t, c.Retrying(nil), "ks", file); s.Counts != want {
						t.Errorf("%s: %s, want %s", policy, s, want)
					}
				}
				c.Expect("ks", map[string]string{"u1": user(5, "First"), "u2": user(25, "Bob"), "u4": user(5, "=1+1"), "u5": user(25, "Frist")})

				c.CreateKeyspace("copy", policy)
				importText(t, c.Retrying(nil), "copy", original)
				c.Expect("copy", exported)
				importText(t, c.Retrying(nil), "ks", withoutStamps(original))
				c.Expect("ks", exported)
			})
		}
	}
}

func TestStampsApplyWithKeyFlag(t *testing.T) {
	withCluster(t, "lww", func(t *testing.T, c *clustertest.Cluster) {
		c.Set("ks", "a", `{"n":1}`)
		c.Set("ks", "b", `{"n":1}`)
		file := exportedCSV(t, c)
		c.Set("ks", "a", `{"n":2}`)
		importText(t, c.Retrying(nil), "ks", file, "key")
		c.Expect("ks", map[string]string{"a": `{"n":2}`, "b": `{"key":"b","n":1}`})
	})
}

func TestStampsOfSiblings(t *testing.T) {
	withCluster(t, "siblings", func(t *testing.T, c *clustertest.Cluster) {
		c.Set("ks", "a", "one", "two")
		c.Set("ks", "b", "one", "two")
		file := strings.ReplaceAll(exportedCSV(t, c), "two", "2")
		c.Set("ks", "b", "one", "three")
		if s := importText(t, c.Retrying(nil), "ks", file); s.Counts != (Counts{Written: 1, Refused: 1}) {
			t.Errorf("got %s", s)
		}
	})
}

func TestCSVExportKeepsLifetimes(t *testing.T) {
	withCluster(t, "lww", func(t *testing.T, c *clustertest.Cluster) {
		c.Do("PUT", "/v1/keyspaces/ks", `{"ttl":"1h"}`)
		_, err := c.Client("n1").Put(t.Context(), "ks", "session", []byte(`{"n":1}`), client.CallOptions{TTL: time.Minute})
		c.Must(err)
		file := exportedCSV(t, c)
		if s := importText(t, c.Retrying(nil), "ks", file); s.Counts != (Counts{Unchanged: 1}) {
			t.Errorf("the same keyspace: %s", s)
		}
		c.CreateKeyspace("copy", "lww")
		if s := importText(t, c.Retrying(nil), "copy", file); s.Counts != (Counts{Refused: 1}) {
			t.Errorf("another keyspace: %s", s)
		}
	})
}

// As a new key, a row of an export gives exactly its value, or is refused.
func TestCSVExportMovesOnlyWhatItCan(t *testing.T) {
	fields := rapid.SampledFrom([]string{`""`, `" "`, `"1"`, `" 1"`, `"007"`, `"x"`, `"=1"`, `"k0"`, `1`, `-1.50`, `1e5`, `true`, `null`, `[]`})
	rapid.Check(t, func(t *rapid.T) {
		values := make([]string, rapid.IntRange(1, 3).Draw(t, "keys"))
		for i := range values {
			var members []string
			for _, name := range rapid.SliceOfNDistinct(rapid.SampledFrom([]string{"a", "=b", "key"}), 0, 3, rapid.ID).Draw(t, "names") {
				members = append(members, fmt.Sprintf(`%q:%s`, name, fields.Draw(t, "field")))
			}
			values[i] = "{" + strings.Join(members, ",") + "}"
		}
		file, _ := exportCSV(t, values...)
		src, err := NewSource(strings.NewReader(file), SourceOptions{}, progress.New(new(strings.Builder), ""))
		if err != nil {
			t.Fatal(err)
		}
		defer src.Close()
		for _, value := range values {
			r, err := src.next()
			if err != nil {
				t.Fatal(err)
			}
			a := assignment{Record: r, given: r.Values}
			a.compare(nil, 0)
			var got, want any
			_, _ = json.Unmarshal(a.Values[0].Bytes, &got), json.Unmarshal([]byte(value), &want)
			if reflect.DeepEqual(got, want) != (a.refusal == nil) {
				t.Fatalf("%q gives %s for %s, and the refusal %v", file, a.Values[0].Bytes, value, a.refusal)
			}
		}
	})
}

func TestDamagedStamps(t *testing.T) {
	const rest = "0123abcd-0123456789abcdef"
	checkSources(t, []sourceCase{
		{file: "key,n,_exported\na,1,v" + rest + "\nb,2,\n", o: withoutKey(), want: `a={"n":1} b={"n":2}`},
		{file: "_exported;n;key\n v" + rest + "-x;1;a\n", o: withoutKey(), want: `a={"n":1}`},
		{file: "key,n,_exported\na,1,v" + rest[:20] + "\nb,2,\n", o: withoutKey(), want: `b={"n":2}`, message: "line 2, column 3: no export has written"},
		{file: "id,_exported\na,yes\n", message: "rename the column"},
		{file: "key,value,content_type,_exported\na,x,text/plain,r" + rest, o: withoutKey(), message: "other columns"},
	})
}

// withRival returns a client before whose first writes another client changes the key.
func withRival(c *clustertest.Cluster, times int, change func()) *client.Client {
	return c.Retrying(func(r *http.Request) (*http.Response, error) {
		if isWrite := r.Method == http.MethodPost && !r.URL.Query().Has("r"); isWrite && times > 0 {
			times--
			change()
		}
		return c.RoundTrip(r)
	})
}

func TestWriteDuringImportUnderLWW(t *testing.T) {
	const fields, whole = `{"name":%q,"paid":%d}`, `{"_exported":1,"name":%q,"paid":%d}`
	for name, tc := range map[string]struct {
		form, options string
		hasNoStamps   bool
		rivals        int
		want          Counts
		wantName      string
		wantPaid      int
	}{
		"a row of fields":        {form: fields, rivals: 1, want: Counts{Refused: 1}, wantName: "Frist", wantPaid: 50},
		"a row of a whole value": {form: whole, rivals: 1, want: Counts{Refused: 1}, wantName: "Frist", wantPaid: 50},
		"w=1":                    {form: fields, options: `"w":1`, rivals: 1, want: Counts{Refused: 1}, wantName: "Frist", wantPaid: 50},
		"a row without a stamp":  {form: fields, hasNoStamps: true, rivals: 1, want: Counts{Written: 1}, wantName: "First"},
		"a key that never rests": {form: fields, hasNoStamps: true, rivals: 100, want: Counts{Refused: 1}, wantName: "Frist", wantPaid: 50},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, "lww", func(t *testing.T, c *clustertest.Cluster) {
				c.Set("ks", "ann", fmt.Sprintf(tc.form, "Frist", 0))
				c.Do("PUT", "/v1/keyspaces/ks", "{"+tc.options+"}")
				file := strings.ReplaceAll(exportedCSV(t, c), "Frist", "First")
				if tc.hasNoStamps {
					file = withoutStamps(file)
				}
				cl := withRival(c, tc.rivals, func() { c.Set("ks", "ann", fmt.Sprintf(tc.form, "Frist", 50)) })
				if s := importText(t, cl, "ks", file); s.Counts != tc.want {
					t.Errorf("got %s, want %s", s, tc.want)
				}
				c.Expect("ks", map[string]string{"ann": fmt.Sprintf(tc.form, tc.wantName, tc.wantPaid)})
			})
		})
	}
}

func TestOnlyMissingKeepsAConcurrentWriteUnderLWW(t *testing.T) {
	for onlyMissing, want := range map[bool]string{false: "restored", true: "by a client"} {
		withCluster(t, "lww", func(t *testing.T, c *clustertest.Cluster) {
			w, err := NewWriter(t.Context(), withRival(c, 1, func() { c.Set("ks", "a", "by a client") }), "ks", progress.New(t.Output(), ""))
			c.Must(err)
			w.OnlyMissing = onlyMissing
			c.Must(w.Write(t.Context(), []Record{{Key: "a", Values: []Value{{Bytes: []byte("restored"), ContentType: "text/plain"}}}}))
			if w.Counts().Refused != 0 {
				t.Errorf("got %s", w.Counts())
			}
			c.Expect("ks", map[string]string{"a": want})
		})
	}
}
