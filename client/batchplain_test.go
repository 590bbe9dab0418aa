package client

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/schema"
)

// checkPlainLine compares appendPlainLine with encoding/json, and reports whether it has taken the line.
func checkPlainLine(t *testing.T, l schema.BatchLine) bool {
	t.Helper()
	got, ok := appendPlainLine(nil, &l)
	var want bytes.Buffer
	encoder := json.NewEncoder(&want)
	encoder.SetEscapeHTML(false)
	assert.OK(t, encoder.Encode(l))
	if ok && !bytes.Equal(got, want.Bytes()) {
		t.Errorf("got %s, want %s", got, &want)
	}
	return ok
}

func FuzzPlainLine(f *testing.F) {
	for _, text := range []string{"", "a", `"`, `\`, "\n", "<&>", "\x7f", "é", "\xff", "\u2028"} {
		f.Add("put", text, []byte(text), "", "", "")
		f.Add(text, "k", []byte(nil), "a", "b", "c")
		f.Add("get", "k", []byte(nil), text, "", "")
		f.Add("delete", "k", []byte(nil), "", text, "")
		f.Add("update", "k", []byte("{}"), "", "", text)
	}
	f.Fuzz(func(t *testing.T, op, key string, value []byte, contentType, context, idempotencyKey string) {
		item := BatchItem{Op: BatchOp(op), Key: key, Value: value, ContentType: contentType, Context: context}
		l := item.line()
		l.IdempotencyKey = idempotencyKey
		checkPlainLine(t, l)
	})
}

// A field that is added to the line must not be left out.
func TestPlainLineOmitsNoField(t *testing.T) {
	const plain = `{"op":"put","key":"k","value_base64":"YQ=="`
	for field := range reflect.TypeFor[schema.BatchLine]().Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		isSet := false
		for _, value := range []string{`"YWJj"`, `true`, `"1s"`, `1`, `{"a":"b"}`} {
			var l schema.BatchLine
			if json.Unmarshal([]byte(plain+`,"`+name+`":`+value+`}`), &l) == nil {
				isSet = true
				checkPlainLine(t, l)
			}
		}
		if !isSet {
			t.Errorf("no value fits the field %s", name)
		}
	}
	if item := (BatchItem{Op: BatchPut, Key: "k"}); !checkPlainLine(t, item.line()) {
		t.Error("a put is not a plain line")
	}
}

const plainResult = `{"status":204,"context":"AQAAAZx0k3v5Zm9vYmFyMTIBq83vEjRWeJCrze8SNFZ4kAEBBwBfOZ2y8vQ1c3RhbXBtYWM","etag":"\"5f399db2f2f43573\""}` + "\n"

// A line that begins with a space goes to encoding/json, and so do all that follow it.
func FuzzPlainResults(f *testing.F) {
	for _, line := range []string{
		plainResult, strings.TrimSpace(plainResult), "", `{"status":412,"code":"precondition_failed"}` + "\n",
		`{"status":204,"context":"","etag":"\"\""}` + "\r\n", `{"status":204,"context":"\u0061","etag":"\"b\""}` + "\n",
		`{"status":204,"context":"a","etag":"\"b\"","replayed":true}` + "\n", `{"status":204,"context":"a","etag":"\"b\"","etag":"\"c\""}` + "\n",
	} {
		f.Add([]byte(plainResult + line))
		f.Add([]byte(line + plainResult))
	}
	items := make([]BatchItem, 2)
	f.Fuzz(func(t *testing.T, body []byte) {
		got, err := decodeBatchResults(&Response{Body: body}, items)
		want, wantErr := decodeBatchResults(&Response{Body: append([]byte(" "), body...)}, items)
		if (err == nil) != (wantErr == nil) || !reflect.DeepEqual(got, want) {
			t.Fatalf("got %+v, %v; want %+v, %v", got, err, want, wantErr)
		}
	})
}

func BenchmarkBatchLine(b *testing.B) {
	item := BatchItem{Op: BatchPut, Key: "key-00000001", Value: make([]byte, 100)}
	var body bytes.Buffer
	encoder, l := json.NewEncoder(&body), item.line()
	for name, write := range map[string]func(){
		"plain": func() { line, _ := appendPlainLine(body.AvailableBuffer(), &l); body.Write(line) },
		"json":  func() { _ = encoder.Encode(l) },
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				body.Reset()
				write()
			}
		})
	}
}

func BenchmarkBatchResults(b *testing.B) {
	items := make([]BatchItem, 1000)
	for name, prefix := range map[string]string{"plain": "", "json": " "} {
		b.Run(name, func(b *testing.B) {
			resp := &Response{Body: []byte(prefix + strings.Repeat(plainResult, len(items)))}
			for b.Loop() {
				_, err := decodeBatchResults(resp, items)
				assert.OK(b, err)
			}
		})
	}
}
