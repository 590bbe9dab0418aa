package bulk

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"dynamo/client"
	"dynamo/cmd/dynamo/internal/clustertest"
	"dynamo/cmd/dynamo/internal/progress"
	"dynamo/internal/assert"
	"dynamo/sim"
)

func withCluster(t *testing.T, policy string, f func(*testing.T, *clustertest.Cluster)) {
	synctest.Test(t, func(t *testing.T) {
		file := sim.Config(3, 16)
		file.Limits.BatchLines = 20
		c := clustertest.Start(t, 1, file)
		c.CreateKeyspace("ks", policy)
		f(t, c)
	})
}

func importText(t *testing.T, c *client.Client, keyspace, file string, keys ...string) ImportSummary {
	t.Helper()
	meter := progress.New(t.Output(), "import")
	src, err := NewSource(strings.NewReader(file), SourceOptions{Keys: keys}, meter)
	assert.OK(t, err)
	defer src.Close()
	w, err := NewWriter(t.Context(), c, keyspace, meter)
	assert.OK(t, err)
	summary, err := Import(t.Context(), src, w)
	assert.OK(t, err)
	return summary
}

func exporter(c *clustertest.Cluster, format string) *Exporter {
	return &Exporter{Client: c.Retrying(nil), Meter: progress.New(io.Discard, ""), Keyspace: "ks", Format: format}
}

func TestRoundTrip(t *testing.T) {
	withCluster(t, "siblings", func(t *testing.T, c *clustertest.Cluster) {
		for _, text := range []string{"\xff\x00", "=1+1", "'=1", " a;\"b\"\r\n", "007", "\ufffd"} {
			c.Set("ks", text, text)
		}
		c.Set("ks", "empty", "")
		c.Set("ks", "siblings", "a", "b", "c")
		for i := range 100 {
			c.Set("ks", fmt.Sprint("k", i), "v")
		}
		want := c.Dump("ks")
		for _, format := range []string{FormatNDJSON, FormatJSON, FormatCSV} {
			var file strings.Builder
			e := exporter(c, format)
			e.Gzip = format == FormatJSON
			c.Must(e.Export(t.Context(), &file))
			c.CreateKeyspace(format, "siblings")
			c.Set(format, "siblings", "a", "old")
			for _, counts := range []Counts{{Written: 108}, {Unchanged: 108}} {
				if s := importText(t, c.Retrying(nil), format, file.String()); s.Counts != counts {
					t.Errorf("%s: %s, want %s", format, s, counts)
				}
			}
			c.Expect(format, want)
		}
	})
}

func TestRoundTripKeepsDeadlinesAndMetadata(t *testing.T) {
	withCluster(t, "siblings", func(t *testing.T, c *clustertest.Cluster) {
		c.Do("PUT", "/v1/keyspaces/ks", `{"ttl":"1h"}`)
		c.Do("PUT", "/v1/keyspaces/copy", `{"ttl":"2h"}`)
		c.Do("POST", "/v1/kv/ks", `{"op":"put","key":"brief","value_base64":"","ttl":5}
{"op":"put","key":"permanent","value_base64":"","ttl":0}
{"op":"put","key":"session","value_base64":"","meta":{"by":"ann"}}`)
		var file strings.Builder
		c.Must(exporter(c, FormatNDJSON).Export(t.Context(), &file))
		time.Sleep(10 * time.Second)
		for _, counts := range []Counts{{Written: 2, Expired: 1}, {Unchanged: 2, Expired: 1}} {
			if s := importText(t, c.Retrying(nil), "copy", file.String()); s.Counts != counts {
				t.Errorf("%s, want %s", s, counts)
			}
		}
		if v := c.Get("copy", "session"); v.Expires.IsZero() || !v.Expires.Equal(c.Get("ks", "session").Expires) || v.Meta["by"] != "ann" {
			t.Errorf("session: %+v", v)
		}
		if v := c.Get("copy", "permanent"); !v.Found || !v.Expires.IsZero() {
			t.Errorf("permanent: %+v", v)
		}
	})
}

func TestImportDoesNotDoubleSums(t *testing.T) {
	withCluster(t, "sum", func(t *testing.T, c *clustertest.Cluster) {
		for _, n := range []string{"5", "12"} { // a new key, then an existing one
			file, writes := "key,n\nk,"+n, 0
			// A second import runs between the read and the write, whose first response is lost.
			importText(t, c.Retrying(func(r *http.Request) (*http.Response, error) {
				if r.Method == "POST" && r.URL.RawQuery == "" {
					writes++
					if writes == 1 {
						importText(t, c.Retrying(nil), "ks", file)
						_, _ = c.RoundTrip(r)
						return nil, io.ErrUnexpectedEOF
					}
				}
				return c.RoundTrip(r)
			}), "ks", file)
			if writes != 2 {
				t.Errorf("%d write requests, want 2", writes)
			}
			c.Expect("ks", map[string]string{"k": `{"n":` + n + `}`})
			importText(t, c.Retrying(nil), "ks", file)
			c.Expect("ks", map[string]string{"k": `{"n":` + n + `}`})
		}

		siblings := `{"key":"k","value_base64":"eyJuIjo2fQ=="}` + "\n" + `{"key":"k","value_base64":"eyJuIjo3fQ=="}`
		if s := importText(t, c.Retrying(nil), "ks", siblings); s.Counts != (Counts{Refused: 1}) {
			t.Errorf("import of siblings: %s", s)
		}
	})
}

func TestImportCountsDuplicatesAndRefusals(t *testing.T) {
	withCluster(t, "siblings", func(t *testing.T, c *clustertest.Cluster) {
		file := "key,v\na,x\n" + strings.Repeat("k", 2000) + ",x\nbig," + strings.Repeat("x", 1<<20) + "\na,y\nshort\na,x\n"
		if s := importText(t, c.Retrying(nil), "ks", file); s.Duplicates != 1 || s.Refused != 4 {
			t.Errorf("%d duplicates, %s", s.Duplicates, s)
		}
		c.Expect("ks", map[string]string{"a": `{"v":"x"}`})
	})
}

func TestCSVExportEscapesFormulas(t *testing.T) {
	withCluster(t, "lww", func(t *testing.T, c *clustertest.Cluster) {
		c.Set("ks", "@a", `{"=f":"=1+1","n":-5}`)
		c.Set("ks", "b", `{"=f":"-1+2","list":[1,2],"s":"x;=1"}`)
		var file strings.Builder
		c.Must(exporter(c, FormatCSV).Export(t.Context(), &file))
		if want := "key,'=f,n,list,s,_exported\n'@a,'=1+1,-5,,,\nb,'-1+2,,\"[1,2]\",\"x;=1\",\n"; withoutStamps(file.String()) != want {
			t.Errorf("got\n%swant\n%s", &file, want)
		}
	})
}

func TestExportResumes(t *testing.T) {
	withCluster(t, "siblings", func(t *testing.T, c *clustertest.Cluster) {
		for _, key := range []string{"a", "b\xff", "c"} {
			c.Set("ks", key, "1", "2")
		}
		var whole strings.Builder
		c.Must(exporter(c, "").Export(t.Context(), &whole))
		name := filepath.Join(t.TempDir(), "export")
		for cut := 0; cut < whole.Len(); cut += 43 {
			interruptExport(t, c, name, "")
			c.Must(os.WriteFile(name+".partial", []byte(whole.String()[:cut]), 0o600))
			e := exporter(c, "")
			c.Must(e.ExportFile(t.Context(), name, true))
			if got, _ := os.ReadFile(name); string(got) != whole.String() || e.Summary != (ExportSummary{Keys: 3, Conflicts: 3}) {
				t.Fatalf("resumed at byte %d: %+v\n%s", cut, e.Summary, got)
			}
		}
	})
}

// interruptExport leaves the files of an export whose final rename has failed.
func interruptExport(t *testing.T, c *clustertest.Cluster, name, prefix string) {
	t.Helper()
	c.Must(os.RemoveAll(name))
	e := exporter(c, "")
	e.Prefix = prefix
	e.Client = c.Retrying(func(r *http.Request) (*http.Response, error) {
		c.Must(os.MkdirAll(name, 0o700))
		return c.RoundTrip(r)
	})
	if err := e.ExportFile(t.Context(), name, false); err == nil {
		t.Fatal("the export replaced a directory")
	}
	c.Must(os.Remove(name))
}

func TestExportResumesOnlyTheSameSource(t *testing.T) {
	withCluster(t, "lww", func(t *testing.T, c *clustertest.Cluster) {
		c.CreateKeyspace("other", "lww")
		for _, key := range []string{"a", "b1", "b2"} {
			c.Set("ks", key, "1")
		}
		name := filepath.Join(t.TempDir(), "export")
		interruptExport(t, c, name, "b")
		resume := func(keyspace, prefix string) error {
			e := exporter(c, "")
			e.Keyspace, e.Prefix = keyspace, prefix
			return e.ExportFile(t.Context(), name, true)
		}
		for keyspace, prefix := range map[string]string{"ks": "", "other": "b"} {
			if err := resume(keyspace, prefix); err == nil || !strings.Contains(err.Error(), "not from this export") {
				t.Errorf("resume of %s with prefix %q: %v", keyspace, prefix, err)
			}
		}
		c.Must(resume("ks", "b"))
		if left, _ := filepath.Glob(name + ".*"); len(left) > 0 {
			t.Errorf("the export left %q", left)
		}
	})
}

func TestFailedExportKeepsPreviousFile(t *testing.T) {
	withCluster(t, "lww", func(t *testing.T, c *clustertest.Cluster) {
		c.Set("ks", "a", "1")
		dir := t.TempDir()
		file := filepath.Join(dir, "nightly", "dump")
		c.Must(os.MkdirAll(filepath.Join(dir, "nightly", "sub"), 0o700))
		for link, target := range map[string]string{"link": "nightly/dump", "chain": filepath.Join(dir, "link"), "dir": "nightly/sub", "nightly/sub/up": "../dump"} {
			c.Must(os.Symlink(target, filepath.Join(dir, link)))
		}
		for _, name := range []string{"nightly/dump", "link", "chain", "dir/up"} {
			c.Must(os.RemoveAll(file))
			c.Must(exporter(c, "").ExportFile(t.Context(), filepath.Join(dir, name), false))
			c.Must(os.WriteFile(file, []byte("previous"), 0))
			c.Must(os.Chmod(file, 0o640))
			e := exporter(c, "")
			e.Keyspace = "unknown"
			err := e.ExportFile(t.Context(), filepath.Join(dir, name), false)
			if got, _ := os.ReadFile(file); err == nil || string(got) != "previous" {
				t.Errorf("%s: the export returned %v and left %q", name, err, got)
			}
			c.Must(exporter(c, "").ExportFile(t.Context(), filepath.Join(dir, name), false))
			got, _ := os.ReadFile(file)
			if info, err := os.Stat(file); err != nil || info.Mode() != 0o640 || !strings.Contains(string(got), `"key":"a"`) {
				t.Errorf("%s: the export wrote %q: %v, %v", name, got, info, err)
			}
		}
	})
}

func TestExportAndImportKeepEveryKey(t *testing.T) {
	pieces := rapid.SampledFrom([]string{
		"key", "KEY", "n", "value", " ", "\t", "\n", "\r", "'", `"`, `\`, `\N`, `\"`, "+1", "=", "-", ",", ";", "|", "\ufeff", "\u00a0", "\x1a",
		"1.23457E+17", "1.234", "2,5", "(2 rows)", "é",
	})
	text := rapid.Custom(func(t *rapid.T) string { return strings.Join(rapid.SliceOfN(pieces, 1, 2).Draw(t, "pieces"), "") })
	rapid.Check(t, func(t *rapid.T) {
		names := rapid.SliceOfN(text, 0, 2).Draw(t, "fields")
		keys := rapid.SliceOfNDistinct(text, 1, 4, rapid.ID).Draw(t, "keys")
		var page struct {
			Keys []listedKey `json:"keys"`
		}
		for _, key := range keys {
			object := make(map[string]string)
			for _, name := range names {
				object[name] = text.Draw(t, "value")
			}
			value, _ := json.Marshal(object)
			page.Keys = append(page.Keys, listedKey{jsonKey: newJSONKey(key), Value: Value{Bytes: value}})
		}
		body, _ := json.Marshal(page)
		cl, _ := client.New(client.Options{Endpoints: []string{"http://n1"}, HTTP: &http.Client{
			Transport: clustertest.Interceptor(func(*http.Request) (*http.Response, error) {
				header := http.Header{client.HeaderNode: {"n1"}}
				return &http.Response{StatusCode: http.StatusOK, Header: header, Body: io.NopCloser(bytes.NewReader(body))}, nil
			}),
		}})
		for _, format := range []string{FormatCSV, FormatNDJSON, FormatJSON} {
			var file strings.Builder
			e := Exporter{Client: cl, Meter: progress.New(io.Discard, ""), Format: format}
			assert.OK(t, e.Export(t.Context(), &file))
			var got []string
			src, err := NewSource(strings.NewReader(file.String()), SourceOptions{}, e.Meter)
			if err == nil {
				err = src.each(func(r Record) error { got = append(got, r.Key); return nil }, func(err error) { t.Error(err) })
				src.Close()
			}
			if err != nil || !slices.Equal(got, keys) {
				t.Fatalf("%q has the keys %q, %v, want %q", file.String(), got, err, keys)
			}
		}
	})
}
