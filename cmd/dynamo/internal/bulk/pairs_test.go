package bulk

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"dynamo/cmd/dynamo/internal/clustertest"
	"dynamo/cmd/dynamo/internal/progress"
	"dynamo/internal/assert"
	"dynamo/internal/textfile"
)

const (
	consulPair     = `{"key":"a","flags":0,"value":"ZGIx"}`
	etcdPair       = `{"key":"YQ==","create_revision":2,"mod_revision":2,"version":1,"value":"ZGIx"}`
	cloudflarePair = `{"key":"a","value":"db1","expiration_ttl":60}`
)

func etcdPage(rest string) string {
	return `{"header":{"revision":2},"kvs":[` + etcdPair + "]" + rest + "}\n"
}

func inFormat(format string) SourceOptions { return SourceOptions{Keys: []string{}, Format: format} }

func TestPairsInAllForms(t *testing.T) {
	for format, file := range map[string]string{
		FormatEtcd: readTestdata(t, "etcdctl-3.4.json"),
		FormatConsul: `[{"key":"app/empty","flags":0,"value":""},{"key":"app/host","flags":0,"value":"ZGIx"},` +
			`{"key":"app/zoë","flags":0,"value":"eyJuIjoxfQ=="},{"key":"lock","flags":7,"value":"bWU="}]`,
		FormatCloudflare: `[{"key":"app/empty","value":""},{"key":"app/host","value":"db1"},` +
			`{"key":"app/zoë","value":"{\"n\":1}"},{"key":"lock","value":"bWU=","base64":true}]`,
	} {
		var indented bytes.Buffer
		assert.OK(t, json.Indent(&indented, []byte(file), "", "\t"))
		for name, form := range map[string]string{
			"as written": file,
			"indented":   indented.String(),
			"CRLF":       "\r\n" + strings.ReplaceAll(indented.String(), "\n", "\r\n"),
			"BOM":        "\ufeff" + file,
			"gzip":       gzipped(file),
			"UTF-16":     encoded(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), indented.String()),
		} {
			want, refusals := `app/empty= app/host=db1 app/zoë={"n":1} lock=me`, 0
			if format == FormatEtcd { // its lock has a lease
				want, refusals = strings.TrimSuffix(want, " lock=me"), 1
			}
			if got, log := parse(form, inFormat(format)); got != want || strings.Count(log, "line ") != refusals {
				t.Errorf("%s, %s: got %s\n%s", format, name, got, log)
			}
			if got, log := parse(form, SourceOptions{}); got != "" || !strings.Contains(log, "--format "+format) || strings.Contains(log, "--key") {
				t.Errorf("%s, %s, without --format: got %s\n%s", format, name, got, log)
			}
		}
	}
}

func TestPairs(t *testing.T) {
	consul, etcd, cloudflare := inFormat(FormatConsul), inFormat(FormatEtcd), inFormat(FormatCloudflare)
	checkSources(t, []sourceCase{
		{file: `[]`, o: consul},
		{file: "", o: consul, message: "the input is empty"},
		{file: `[{"key":"a","flags":1.0,"value":"eA=="},{"key":"b","flags":1.5,"value":""}]`, o: consul, want: "a=x", message: "whole number, not 1.5"},
		{file: consulPair + "\n" + `{"key":"b","value":"eA=="}`, o: consul, want: "a=db1 b=x"},
		{file: `[{"LockIndex":1,"Key":"a/","Flags":0,"Value":null,"Session":"s","CreateIndex":1,"ModifyIndex":1}]`, o: consul, message: `key "a/": it belongs to a session`},
		{file: `[{"LockIndex":1,"Key":"a/","Flags":0,"Value":null,"Session":"","CreateIndex":1,"ModifyIndex":1}]`, o: consul, want: "a/="},
		{file: `[{"key":"b","value":"db1"},` + consulPair + "]", o: consul, want: "a=db1", message: `key "b": the field "value" is not base64`},
		{file: `[{"key":"a","flags":-1,"value":""}]`, o: consul, message: "must be a whole number"},
		{file: `[{"key":"a","flags":0}]`, o: consul, message: `"value" is missing`},
		{file: `[{"key":"","value":""}]`, o: consul, message: "missing or empty"},
		{file: `[{"key":"a","Key":"b","value":""}]`, o: consul, message: "several fields"},
		{file: `[{"key":"a","value":"eA==","note":1}]`, o: consul, message: `has no field "note"`},
		{file: `[{"key":"a","value":"x","expirationTtl":60}]`, o: cloudflare, message: `has no field "expirationttl"`},

		{file: `{"header":{"revision":1}}`, o: etcd},
		{file: "[" + etcdPair + "]", o: etcd, want: "a=db1"},
		{file: `{"kvs":[{"key":"/w==","lease":"64","value":"eA=="}],"count":"1"}`, o: etcd, message: "it belongs to a lease"},
		{file: `{"kvs":[{"key":"/w==","lease":"0","value":"eA=="}],"count":"1"}`, o: etcd, want: "\xff=x"},
		{file: etcdPage(`,"more":true`) + etcdPage(""), o: etcd, want: "a=db1 a=db1"},
		{file: etcdPage(`,"more":true,"count":9`), o: etcd, want: "a=db1", message: "more keys than the file"},
		{file: `{"kvs":[{"key":"YQ==","mod_revision":2}]}`, o: etcd, want: "a=", message: "--keys-only"},
		{file: etcdPage("") + `{"error":"timeout","code":4}`, o: etcd, want: "a=db1", message: `etcd has reported the error "timeout"`},
		{file: strings.TrimSuffix(etcdPage(""), "}\n"), o: etcd, want: "a=db1", message: "ends inside"},
		{file: `{"action":"get","node":{}}`, o: etcd, message: `has no field "action"`},

		{file: `[{"key":"a","value":"ZGIx","base64":false,"expiration":null,"metadata":null}]`, o: cloudflare, want: "a=ZGIx"},
		{file: `[{"key":"a","value":"x","base64":"yes"}]`, o: cloudflare, message: "must be true or false"},
		{file: `[{"key":"a","value":{}}]`, o: cloudflare, message: "must be text, not an object"},
		{file: `[{"key":"a","value":null}]`, o: cloudflare, message: "null"},
		{file: `[{"key":"a","value":"\ud800"}]`, o: cloudflare, message: "surrogate"},
		{file: `[{"key":"a","value":"x","expiration":1800000000000}]`, o: cloudflare, message: "in seconds"},
		{file: `[{"name":"a","expiration":1}]`, o: cloudflare, message: "without their values"},

		// The wrong format would store values in the wrong encoding.
		{file: "[" + consulPair + "]", o: cloudflare, message: "--format consul"},
		{file: "[" + consulPair + "]", o: etcd, message: "--format consul"},
		{file: "[" + cloudflarePair + "]", o: consul, message: "--format cloudflare"},
		{file: etcdPage(""), o: consul, message: "--format etcd"},
		{file: etcdPage(""), o: inFormat(FormatNDJSON), message: "--format etcd"},
		{file: `{"header":{"revision":1}}`, o: withoutKey(), message: "--format etcd"},
		{file: etcdPage(""), o: keys("key"), message: "--format etcd"},
		{file: "[" + consulPair + "]", o: SourceOptions{Keys: []string{"key"}, Format: FormatConsul}, message: "cannot be combined"},

		// These are documents.
		{file: "[" + consulPair + "]", o: keys("key"), want: "a=" + consulPair, message: "--format consul"},
		{file: `{"key":"a","value":"x"}`, o: keys("key"), want: `a={"key":"a","value":"x"}`},
		{file: `{"key":"a","value":"x","version":1}`, o: keys("key"), want: `a={"key":"a","value":"x","version":1}`},
		{file: `{"key":"a","value":"x","owner":"ann"}`, o: withoutKey(), message: "with --key"},
		{file: `{"key":"a","value":1}`, o: withoutKey(), message: "with --key"},
		{file: etcdPage(""), o: keys("header.revision"), want: "2=" + strings.TrimSpace(etcdPage(""))},
	})
}

func TestPairsKeepExpiryAndMetadata(t *testing.T) {
	withCluster(t, "lww", func(t *testing.T, c *clustertest.Cluster) {
		load := func(format, file string, want Counts) {
			meter := progress.New(t.Output(), "import")
			src, err := NewSource(strings.NewReader(file), inFormat(format), meter)
			assert.OK(t, err)
			w, err := NewWriter(t.Context(), c.Retrying(nil), "ks", meter)
			assert.OK(t, err)
			if s, err := Import(t.Context(), src, w); err != nil || s.Counts != want {
				t.Errorf("%s: %s, %v, want %s", format, s, err, want)
			}
		}
		deadline := time.Now().Add(time.Hour).Unix()
		consul := `[{"key":"flags","flags":18446744073709551615,"value":"e30=","namespace":"n","partition":"default"},{"key":"dir/","flags":0,"value":""}]`
		load(FormatConsul, consul, Counts{Written: 2})
		load(FormatConsul, consul, Counts{Unchanged: 2})
		load(FormatCloudflare, fmt.Sprintf(`[{"key":"at","value":"1","expiration":%d,"metadata":{ "By": "Zoë%s" }},
			{"key":"ttl","value":"1","expiration":1,"expiration_ttl":60},{"key":"past","value":"1","expiration":1},
			{"key":"long","value":"1","expiration_ttl":18446744073709551615}]`, deadline, "\x7f"), Counts{Written: 2, Expired: 1, Refused: 1})
		if v := c.Get("ks", "flags"); fmt.Sprint(v.Meta) != "map[consul-flags:18446744073709551615 consul-namespace:n]" || v.ContentType != mediaJSON {
			t.Errorf("flags: %+v", v)
		}
		if v := c.Get("ks", "at"); v.Expires.Unix() != deadline || v.Meta["cloudflare-metadata"] != `{"By":"Zoë\u007f"}` || v.ContentType != mediaBytes {
			t.Errorf("at: %+v", v)
		}
		if left := time.Until(c.Get("ks", "ttl").Expires); left <= 0 || left > time.Minute {
			t.Errorf("ttl: %v are left", left)
		}
	})
}

func TestEtcdExportOfAnySize(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: parses more than 24 MiB")
	}
	const valueBytes = 64 << 10
	const count = textfile.MaxRecordBytes/valueBytes + 5
	large := `{"key":"YmE=","mod_revision":2,"value":"` + strings.Repeat("eHh4", valueBytes/4) + `"},`
	file := `{"header":{},"kvs":[` + strings.Repeat(large, count-1) + etcdPair + "]}"
	if got, log := parse(file, inFormat(FormatEtcd)); strings.Count(got, "a=") != count || strings.Contains(log, "dynamo:") {
		t.Errorf("got %d of %d records, and %s", strings.Count(got, "a="), count, log)
	}
	checkSources(t, []sourceCase{{file: file, o: withoutKey(), message: "--format etcd"}})
}

func FuzzPairs(f *testing.F) {
	for _, seed := range []string{"[" + consulPair + "]", etcdPage(`,"more":true`), cloudflarePair, `[{"key":"a","value":"eA==","base64":true,"expiration":9,"metadata":[1]}]`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, file string) {
		parse(file, SourceOptions{})
		for _, format := range pairFormats() {
			src, err := NewSource(strings.NewReader(file), inFormat(format), progress.New(io.Discard, ""))
			if err != nil {
				continue
			}
			_ = src.each(func(r Record) error {
				if _, err := json.Marshal(r.Values); err != nil || r.Key == "" || len(r.Values) != 1 || r.Values[0].Bytes == nil {
					t.Errorf("%s: invalid record %+v: %v", format, r, err)
				}
				return nil
			}, func(error) {})
		}
	})
}
