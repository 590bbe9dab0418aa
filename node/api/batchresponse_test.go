package api

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/schema"
)

func plainResult() schema.BatchResult {
	return schema.BatchResult{Status: 204, Answer: schema.Answer{Context: strings.Repeat("AQx0", 20), ETag: `"5f399db2f2f43573"`}}
}

// checkPlainResult compares appendPlainResult with encoding/json, and reports whether it has taken the result.
func checkPlainResult(t *testing.T, r schema.BatchResult) bool {
	t.Helper()
	got, ok := appendPlainResult(nil, &r)
	var want bytes.Buffer
	assert.OK(t, newJSONEncoder(&want).Encode(&r))
	if ok && !bytes.Equal(got, want.Bytes()) {
		t.Errorf("got %s, want %s", got, &want)
	}
	return ok
}

func FuzzPlainResult(f *testing.F) {
	for _, text := range []string{"", "a", `"`, `""`, `\`, "\n", "<&>", "\x7f", "\xff", "\u2028"} {
		f.Add(204, text, `"a"`)
		f.Add(204, "a", text)
		f.Add(204, "a", `"`+text+`"`)
	}
	f.Add(200, "a", `"a"`)
	f.Fuzz(func(t *testing.T, status int, context, etag string) {
		checkPlainResult(t, schema.BatchResult{Status: status, Answer: schema.Answer{Context: context, ETag: etag}})
	})
}

// A field that is added to the result must not be left out.
func TestPlainResultOmitsNoField(t *testing.T) {
	if !checkPlainResult(t, plainResult()) {
		t.Error("the result of a put is not plain")
	}
	for _, field := range reflect.VisibleFields(reflect.TypeFor[schema.BatchResult]()) {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		isSet := field.Anonymous
		for _, value := range []string{`"YWJj"`, `true`, `1`, `"2030-01-01T00:00:00Z"`, `{"a":"b"}`, `[{}]`} {
			if r := plainResult(); json.Unmarshal([]byte(`{"`+name+`":`+value+`}`), &r) == nil {
				isSet = true
				checkPlainResult(t, r)
			}
		}
		if !isSet {
			t.Errorf("no value fits the field %s", name)
		}
	}
}

func BenchmarkBatchResult(b *testing.B) {
	var line bytes.Buffer
	encoder, r := newJSONEncoder(&line), plainResult()
	for name, write := range map[string]func(){
		"plain": func() { plain, _ := appendPlainResult(line.AvailableBuffer(), &r); line.Write(plain) },
		"json":  func() { _ = encoder.Encode(&r) },
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				line.Reset()
				write()
			}
		})
	}
}
