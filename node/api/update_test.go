package api

import (
	"context"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/node/model/causal"
	"dynamo/node/model/kv"
	"dynamo/node/problem"
	"dynamo/node/replication/coordinator"
	"dynamo/node/schema"
	"dynamo/node/services/listing"
)

// recordingKV records writes and returns the same response to every request.
type recordingKV struct {
	KV
	response coordinator.Response
	writes   chan coordinator.WriteRequest
}

func (r recordingKV) Get(context.Context, coordinator.ReadRequest) (coordinator.Response, error) {
	return r.response, nil
}

func (r recordingKV) Write(_ context.Context, w coordinator.WriteRequest) (coordinator.Response, error) {
	w.RequestID = ""
	r.writes <- w
	return r.response, nil
}

func (r recordingKV) List(context.Context, listing.Request) (listing.Page, error) {
	return listing.Page{Entries: []listing.Entry{{Key: []byte("k"), Answer: &r.response}}}, nil
}

func startRecording(t *testing.T, a coordinator.Response) (*testServer, chan coordinator.WriteRequest) {
	kv := recordingKV{response: a, writes: make(chan coordinator.WriteRequest, 100)}
	return start(t, func(o *Options) { o.KV = kv }), kv.writes
}

func marshal(t *testing.T, v any) string {
	t.Helper()
	b, err := json.Marshal(v)
	assert.OK(t, err)
	return string(b)
}

// TestOperationBodies sends each body as a POST and as a batch line.
func TestOperationBodies(t *testing.T) {
	h, writes := startRecording(t, coordinator.Response{Result: kv.Result{Token: "next"}})
	const maxValue = 1 << 20
	h.admin.spaces["ks"] = schema.KeyspaceInfo{MaxValueBytes: maxValue}
	value := func(s, contentType string) *causal.Value {
		return &causal.Value{Bytes: []byte(s), ContentType: contentType}
	}
	change := func(base, value string) string {
		return marshal(t, schema.Change{Base: new([]byte(base)), Value: new([]byte(value))})
	}
	none, six := &causal.Value{Deleted: true}, value("6", defaultContentType)
	longest, largest := strings.Repeat("o", maxValue), strings.Repeat("v", maxValue)
	for _, c := range []struct {
		name, contentType, body string
		status                  int
		base, value             *causal.Value
	}{
		{"operation", mediaJSON, `{"add":1}`, 204, nil, value(`{"add":1}`, mediaJSON)},
		{"longest operation", "text/plain", longest, 204, nil, value(longest, "text/plain")},
		{"operation too long", "text/plain", longest + "o", 413, nil, nil},
		{"merge patch", "Application/Merge-Patch+JSON ; charset=utf-8", "{}", 204, nil, value("{}", mediaMergePatch)},
		{"JSON Patch", "application/JSON-patch+json; charset=utf-8", "[]", 415, nil, nil},
		{"change", mediaChange, `{"base_base64":"NQ==","value_base64":"Ng==","content_type":"a/b"}`, 204, value("5", "a/b"), value("6", "a/b")},
		{"absent base", strings.ToUpper(mediaChange) + ";v=1", "\ufeff" + `{"value_base64":"Ng=="}`, 204, none, six},
		{"null base", mediaChange, `{"base_base64":null,"value_base64":"Ng=="}`, 204, none, six},
		{"empty base", mediaChange, change("", "6"), 204, value("", defaultContentType), six},
		{"largest change", mediaChange, change(largest, largest), 204, value(largest, defaultContentType), value(largest, defaultContentType)},
		{"base too large", mediaChange, change(largest+"v", ""), 413, nil, nil},
		{"value too large", mediaChange, change("", largest+"v"), 413, nil, nil},
		{"no value", mediaChange, `{"base_base64":"NQ=="}`, 400, nil, nil},
		{"misspelled base", mediaChange, `{"base":"NQ==","value_base64":"Ng=="}`, 400, nil, nil},
		{"bad content type", mediaChange, `{"value_base64":"Ng==","content_type":"a\nb"}`, 400, nil, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			h.do(t, "POST", "/v1/kv/ks/k", c.body, "Content-Type: "+c.contentType, "Idempotency-Key: web/7", "X-Dynamo-Context: seen").want(t, c.status)
			line := schema.BatchLine{Op: "update", Key: new("k"), Value: new([]byte(c.body)), ContentType: c.contentType, Context: "seen", IdempotencyKey: "web/7"}
			if got := lines(t, h.do(t, "POST", "/v1/kv/ks", marshal(t, line)))[0]; got["status"] != float64(c.status) {
				t.Fatalf("batch: %v", got)
			}
			if c.value == nil {
				if len(writes) > 0 {
					t.Error("a rejected operation reached the coordinator")
				}
				return
			}
			want := coordinator.WriteRequest{Keyspace: "ks", Key: []byte("k"), Token: "seen", IdempotencyKey: "web/7", Operation: true, Base: c.base, Value: *c.value}
			for range 2 {
				if got := <-writes; !reflect.DeepEqual(got, want) {
					t.Errorf("request %.300s", fmt.Sprint(got.Base, got))
				}
			}
		})
	}
}

// A small max_value_bytes does not lower the limit of operations.
func TestOperationLargerThanValues(t *testing.T) {
	h, _ := startRecording(t, coordinator.Response{Result: kv.Result{Token: "next"}})
	h.admin.spaces["ks"] = schema.KeyspaceInfo{MaxValueBytes: 100}
	longest := strings.Repeat("o", kv.MaxOperationBytes)
	h.do(t, "POST", "/v1/kv/ks/k", longest).want(t, 204)
	h.do(t, "POST", "/v1/kv/ks/k", longest+"o").want(t, 413)
}

func TestOperationRequests(t *testing.T) {
	h, writes := startRecording(t, coordinator.Response{Result: kv.Result{Token: "next"}, Value: &causal.Value{Bytes: []byte("6")}})
	const patchType = "Content-Type: " + mediaMergePatch
	for _, method := range []string{"POST", "PATCH"} {
		a := h.do(t, method, "/v1/kv/ks/?key=..&return=value&w=3", "{}", patchType, `If-Match: "e"`).want(t, 200)
		if w := <-writes; string(a.body) != "6" || string(w.Key) != ".." || !w.Operation || !w.ReturnValue || w.IfMatch != `"e"` || w.W != 3 {
			t.Errorf("%s: request %+v, answer %q", method, w, a.body)
		}
		h.do(t, method, "/v1/kv/ks/k", "{}", patchType, "Sec-Fetch-Site: cross-site").problem(t, 403, "forbidden")
		h.do(t, method, "/v1/kv/ks/", "{}", patchType).problem(t, 400, "bad_key")
		h.do(t, method, "/v1/kv/none/k", "{}", patchType).problem(t, 404, "keyspace_unknown")
	}
	for _, media := range []string{"", mediaJSON, mediaJSONPatch, mediaChange} {
		if a := h.do(t, "PATCH", "/v1/kv/ks/k", "{}", "Content-Type: "+media).want(t, 415); a.Header.Get("Accept-Patch") != mediaMergePatch {
			t.Errorf("%q: %v", media, a.Header)
		}
	}
}

func TestOperationRefusals(t *testing.T) {
	h := start(t)
	h.kv.setBefore(func(_ context.Context, key []byte) error {
		return &problem.Error{Code: problem.Code(key), Detail: "refused"}
	})
	if got := h.do(t, "POST", "/v1/kv/ks/method_not_allowed", "{}").want(t, 405).Header.Get("Allow"); got != "GET, HEAD, PUT, DELETE" {
		t.Errorf("Allow: got %s, want %s", got, "GET, HEAD, PUT, DELETE")
	}
	if p := h.do(t, "POST", "/v1/kv/ks/history_unreachable", "{}").problem(t, 503, "history_unreachable"); p["maybe_stored"] != false {
		t.Errorf("problem %v", p)
	}
}

func TestIdempotencyKey(t *testing.T) {
	h, writes := startRecording(t, coordinator.Response{})
	longest := strings.Repeat("k", 128)
	for _, method := range []string{"PUT", "DELETE", "POST", "PATCH"} {
		longName := longest[:65] + "/1"
		cases := map[string]string{ // an empty result means 400
			"web/7": "web/7", `"web/7"`: "web/7", `"a\"b\\"`: `a"b\`, `"` + longest + `"`: longest, longName: longName, "/1": "/1",
			"": "", `""`: "", `"a`: "", `"a\`: "", `"a\b"`: "", `"a", "b"`: "", "für": "", longest + "k": "", "a\r\nIdempotency-Key: b": "",
		}
		for header, want := range cases {
			a := h.do(t, method, "/v1/kv/ks/k", "", "Content-Type: "+mediaMergePatch, "idempotency-key: "+header)
			if want == "" {
				a.problem(t, 400, "bad_request")
				continue
			}
			a.want(t, 204)
			if got := (<-writes).IdempotencyKey; got != want {
				t.Errorf("%s with %s: key %q, want %q", method, header, got, want)
			}
		}
	}
	got := lines(t, h.do(t, "POST", "/v1/kv/ks", `{"op":"delete","key":"k","idempotency_key":"a"}
		{"op":"get","key":"k","idempotency_key":"a"}
		{"op":"delete","key":"k","idempotency_key":"\n"}`))
	if fmt.Sprint(got[0]["status"], got[1]["status"], got[2]["status"]) != "204 400 400" || (<-writes).IdempotencyKey != "a" {
		t.Errorf("batch: %v", got)
	}
	if line := marshal(t, schema.BatchLine{}); strings.Contains(line, "idempotency") {
		t.Errorf("a 0.2 node would reject %s", line)
	}
}

func TestKeepHeader(t *testing.T) {
	h, writes := startRecording(t, coordinator.Response{})
	for header, want := range map[string]coordinator.Keep{
		"ttl\r\nX-Dynamo-Keep-Sent: true": {TTL: true, IsSent: true}, "ttl\r\nX-Dynamo-Keep-Sent: false": {TTL: true}, "\r\nX-Dynamo-Keep-Sent: true": {},
		"": {}, "ttl": {TTL: true}, "Meta": {Metadata: true}, "TTL=5 ,, meta": {TTL: true, ExpiresMs: 5000, Metadata: true},
	} {
		h.do(t, "PUT", "/v1/kv/ks/k", "", "X-Dynamo-Keep: "+header).want(t, 204)
		if got := (<-writes).Keep; got != want {
			t.Errorf("%q: got %+v, want %+v", header, got, want)
		}
	}
	for _, header := range []string{"all", "5", "ttl=", "ttl=-1", "ttl=99999999999999999", "ttl\r\nX-Dynamo-TTL: 5", "ttl\r\nX-Dynamo-Keep-Sent: yes"} {
		h.do(t, "PUT", "/v1/kv/ks/k", "", "X-Dynamo-Keep: "+header).problem(t, 400, "bad_request")
	}
	h.do(t, "POST", "/v1/kv/ks/k", "", "X-Dynamo-Keep: ttl").problem(t, 400, "bad_request")
}

func TestReplaceHeader(t *testing.T) {
	h, writes := startRecording(t, coordinator.Response{})
	for headers, want := range map[string]bool{
		"true\r\nX-Dynamo-Context: c": true, "True\r\nIf-Match: *": true, "true\r\nIf-None-Match: *": true, "false": false,
	} {
		h.do(t, "PUT", "/v1/kv/ks/k", "", "X-Dynamo-Replace: "+headers).want(t, 204)
		if got := (<-writes).Replace; got != want {
			t.Errorf("%q: got %v, want %v", headers, got, want)
		}
	}
	for _, headers := range []string{"true", "yes\r\nX-Dynamo-Context: c"} {
		h.do(t, "PUT", "/v1/kv/ks/k", "", "X-Dynamo-Replace: "+headers).problem(t, 400, "bad_request")
	}
	for _, method := range []string{"POST", "DELETE"} {
		h.do(t, method, "/v1/kv/ks/k", "", "X-Dynamo-Replace: true\r\nX-Dynamo-Context: c").problem(t, 400, "bad_request")
	}
}

func TestIfGoneHeader(t *testing.T) {
	const prefix = "X-Dynamo-Context: c\r\nX-Dynamo-If-Gone: "
	h, writes := startRecording(t, coordinator.Response{})
	for headers, refuses := range map[string]bool{"refuse": true, "Refuse": true, "mark": false, "refuse\r\nX-Dynamo-Retry-Age: 0": false} {
		h.do(t, "PUT", "/v1/kv/ks/k", "", prefix+headers).want(t, 204)
		if got := <-writes; got.RefuseIfGone != refuses || got.MarkIfGone == refuses {
			t.Errorf("%q: got refuse %v and mark %v", headers, got.RefuseIfGone, got.MarkIfGone)
		}
	}
	h.do(t, "PUT", "/v1/kv/ks/k", "", prefix+"true").problem(t, 400, "bad_request")
	h.do(t, "PUT", "/v1/kv/ks/k", "", "X-Dynamo-If-Gone: refuse").problem(t, 400, "bad_request")
	h.do(t, "DELETE", "/v1/kv/ks/k", "", prefix+"refuse").problem(t, 400, "bad_request")
}

// TestWriteConditions sends each set of conditions as headers and as the fields of a batch line.
func TestWriteConditions(t *testing.T) {
	type fields = map[string]string
	headers := fields{"if_match": "If-Match", "if_none_match": "If-None-Match", "if_gone": "X-Dynamo-If-Gone"}
	methods := fields{"put": "PUT", "delete": "DELETE", "update": "POST"}
	all, update := []string{"put", "delete", "update"}, []string{"update"}
	h, writes := startRecording(t, coordinator.Response{})
	for _, c := range []struct {
		ops    []string
		fields fields
		// want is nil if the write must get 400.
		want *coordinator.WriteRequest
	}{
		{all, fields{"if_match": `"a"`}, &coordinator.WriteRequest{IfMatch: `"a"`}},
		{all, fields{"if_match": `W/"a", "b"`}, &coordinator.WriteRequest{IfMatchAny: []string{`"a"`, `"b"`}}},
		{all, fields{"if_match": "*"}, &coordinator.WriteRequest{IfMatch: "*"}},
		{all, fields{"if_none_match": "*"}, &coordinator.WriteRequest{IfNoneMatch: true}},
		{all, fields{"if_match": `"a"`, "if_none_match": "*"}, &coordinator.WriteRequest{IfMatch: `"a"`, IfNoneMatch: true}},
		{all, fields{"if_match": ""}, nil},
		{all, fields{"if_match": "a"}, nil},
		{all, fields{"if_none_match": ""}, nil},
		{all, fields{"if_none_match": `"a"`}, nil},
		{update, fields{"if_gone": "refuse"}, &coordinator.WriteRequest{RefuseIfGone: true}},
		{update, fields{"if_gone": "refuse", "if_match": "*"}, &coordinator.WriteRequest{IfMatch: "*"}},
		{update, fields{"if_gone": "refuse", "if_none_match": "*"}, nil},
		{all, fields{"if_gone": "mark"}, nil},
		{all, fields{"if_gone": ""}, nil},
		{[]string{"put", "delete"}, fields{"if_gone": "refuse"}, nil},
	} {
		for _, op := range c.ops {
			line, sent := fields{"op": op, "key": "k"}, []string{"X-Dynamo-Retry-Age: 1"}
			if op != "delete" {
				line["value_base64"] = ""
			}
			for name, value := range c.fields {
				line[name] = value
				sent = append(sent, headers[name]+": "+value)
			}
			status := 204
			if c.want == nil {
				status = 400
			}
			h.do(t, methods[op], "/v1/kv/ks/k", "", sent...).want(t, status)
			if got := lines(t, h.do(t, "POST", "/v1/kv/ks", marshal(t, line), sent[0]))[0]; got["status"] != float64(status) {
				t.Fatalf("%v: got %v, want status %d", line, got, status)
			}
			for len(writes) > 0 {
				w := <-writes
				got := coordinator.WriteRequest{IfMatch: w.IfMatch, IfMatchAny: w.IfMatchAny, IfNoneMatch: w.IfNoneMatch, RefuseIfGone: w.RefuseIfGone, MarkIfGone: w.MarkIfGone}
				if !reflect.DeepEqual(&got, c.want) {
					t.Errorf("%v: got %+v, want %+v", line, got, c.want)
				}
			}
		}
	}
	for line, status := range map[string]float64{
		`{"op":"get","key":"k","if_match":"*"}`:                                      400,
		`{"op":"get","key":"k","if_none_match":"*"}`:                                 400,
		`{"op":"get","key":"k","if_gone":"refuse"}`:                                  400,
		`{"op":"put","key":"k","value_base64":"","replace":true,"if_match":"\"a\""}`: 204,
	} {
		if got := lines(t, h.do(t, "POST", "/v1/kv/ks", line))[0]; got["status"] != status {
			t.Errorf("%s: got %v, want status %v", line, got, status)
		}
	}
}

func TestInexactAndPrivateResponses(t *testing.T) {
	h, _ := startRecording(t, coordinator.Response{Result: kv.Result{Token: "own", Inexact: "legacy", ETag: `"e"`}, Private: true, Value: &causal.Value{}})
	check := func(a testResponse, cacheControl string) {
		t.Helper()
		if g := a.Header.Get; g("X-Dynamo-Context") != "own" || g("X-Dynamo-Inexact") != "legacy" || g("Cache-Control") != cacheControl {
			t.Errorf("%s: %v", a.Status, a.Header)
		}
	}
	const private = "no-store"
	check(h.do(t, "GET", "/v1/kv/ks/k", "").want(t, 200), private)
	check(h.do(t, "GET", "/v1/kv/ks/k", "", `If-None-Match: "e"`).want(t, 304), private)
	for _, method := range []string{"PUT", "DELETE", "POST"} {
		check(h.do(t, method, "/v1/kv/ks/k", "").want(t, 204), "")
	}
	for query, want := range map[string]string{"values=true": private, "meta=true": "no-cache"} {
		a := h.do(t, "GET", "/v1/kv/ks?"+query, "")
		if !strings.Contains(string(a.body), `"inexact":"legacy"`) || a.Header.Get("Cache-Control") != want {
			t.Errorf("%s: %v %s", query, a.Header, a.body)
		}
	}
	for _, line := range []string{`{"op":"get","key":"k"}`, `{"op":"put","key":"k","value_base64":""}`} {
		if got := lines(t, h.do(t, "POST", "/v1/kv/ks", line))[0]; got["inexact"] != "legacy" {
			t.Errorf("%s: %v", line, got)
		}
	}
	for deleted, want := range map[bool]string{false: "there is no such key", true: "the key was deleted"} {
		h, _ := startRecording(t, coordinator.Response{Result: kv.Result{Token: "own", Inexact: "legacy"}, Private: true, Deleted: deleted})
		a := h.do(t, "GET", "/v1/kv/ks/k", "")
		check(a, private)
		line := lines(t, h.do(t, "POST", "/v1/kv/ks", `{"op":"get","key":"k"}`))[0]
		if got := a.problem(t, 404, "not_found")["detail"]; got != want || line["detail"] != want {
			t.Errorf("details %q and %q, want %q", got, line["detail"], want)
		}
	}
}

func TestGetIfMatch(t *testing.T) {
	h := start(t)
	h.do(t, "GET", "/v1/kv/ks/k", "", "If-Match: *").want(t, 404)
	etag := h.do(t, "PUT", "/v1/kv/ks/k", "v").Header.Get("ETag")
	for header, status := range map[string]int{etag: 200, "W/" + etag: 200, `"no", ` + etag: 200, "*": 200, `"no"`: 412} {
		h.do(t, "GET", "/v1/kv/ks/k", "", "If-Match: "+header).want(t, status)
	}
	h.do(t, "HEAD", "/v1/kv/ks/k", "", `If-Match: "no"`, "If-None-Match: "+etag).want(t, 412)
}

func FuzzDecodeChange(f *testing.F) {
	f.Add([]byte(`{"base_base64":"NQ==","value_base64":"Ng==","content_type":"a/b"}`))
	f.Add([]byte(`{"stored":"2027-01-08T12:00:00Z"}`))
	f.Add([]byte("null"))
	f.Fuzz(func(t *testing.T, body []byte) {
		r := coordinator.WriteRequest{Value: causal.Value{Bytes: body}}
		err := decodeChange(&r, 8)
		base, value := r.Base, r.Value
		if err == nil && (len(base.Bytes) > 8 || len(value.Bytes) > 8 || (!value.Deleted && value.ContentType != safeContentType(value.ContentType))) {
			t.Errorf("accepted %v, %v", base, value)
		}
	})
}
