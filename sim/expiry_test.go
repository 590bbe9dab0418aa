package sim

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"dynamo/client"
	"dynamo/internal/assert"
	"dynamo/node/config"
)

// httpUser calls the keyspace "ks" through the HTTP API of one node.
type httpUser struct {
	*client.Client
	t   *testing.T
	key string
}

// withHTTPUsers runs a test through a primary of its key, and through a node that has to forward.
func withHTTPUsers(t *testing.T, ks config.Keyspace, test func(u httpUser)) {
	simulate(t, newOptions(4, 1, ks), func(t *testing.T, h *Harness) {
		for _, position := range []int{0, 3} {
			u := httpUser{t: t, key: fmt.Sprint("k", position)}
			at, err := h.Node("n1").Requests().Locate("ks", []byte(u.key))
			assert.OK(u.t, err)
			u.Client, err = client.New(client.Options{Endpoints: []string{"http://" + at.PreferenceList[position]}, HTTP: &http.Client{Transport: h.Cluster}, FailFast: true})
			assert.OK(u.t, err)
			test(u)
		}
	})
}

func (u httpUser) put(value string, o client.CallOptions) client.Result {
	u.t.Helper()
	o.W = "all"
	r, err := u.PutWithResult(u.t.Context(), "ks", u.key, []byte(value), o)
	assert.OK(u.t, err)
	return r
}

// want checks a read and the listing. An empty value stands for none, and a zero ttl for no deadline.
func (u httpUser) want(value string, ttl time.Duration, meta client.Metadata) client.Value {
	u.t.Helper()
	v, err := u.Get(u.t.Context(), "ks", u.key, client.CallOptions{})
	assert.OK(u.t, err)
	if v.Found != (value != "") || string(v.Bytes) != value || !expiresIn(v.Expires, ttl) || !maps.Equal(v.Meta, meta) {
		u.t.Fatalf("got %q in %+v at %v; want %q for %v with %v", v.Bytes, v, time.Now(), value, ttl, meta)
	}
	page, err := u.List(u.t.Context(), "ks", u.key, "", 0)
	assert.OK(u.t, err)
	if (len(page.Keys) == 1) != v.Found {
		u.t.Fatalf("the listing has %q, but found is %t", page.Keys, v.Found)
	}
	return v
}

func expiresIn(deadline time.Time, ttl time.Duration) bool {
	if ttl == 0 {
		return deadline.IsZero()
	}
	return (time.Until(deadline) - ttl).Abs() <= time.Second
}

// wantBody sends a request and looks for texts in the response.
func (u httpUser) wantBody(method, target, body string, texts ...string) {
	u.t.Helper()
	parsed, err := url.Parse(target)
	assert.OK(u.t, err)
	resp, err := u.Do(u.t.Context(), client.Request{Method: method, Path: parsed.Path, Query: parsed.Query(), Body: []byte(body)})
	if resp == nil {
		u.t.Fatal(err)
	}
	for _, text := range texts {
		if !strings.Contains(string(resp.Body), text) {
			u.t.Errorf("%s %s %.100s: no %s in %s", method, target, body, text, resp.Body)
		}
	}
}

func cartOf(teas int) string { return fmt.Sprintf(`{"items":{"tea":%d}}`, teas) }

func TestValuesExpire(t *testing.T) {
	const century = 100 * 365 * 24 * time.Hour
	meta := client.Metadata{"owner": "Zoë <b>", "empty": ""}
	for _, ks := range []config.Keyspace{
		keyspace("ks", config.PolicySiblings), keyspace("ks", config.PolicyLWW), builtinKeyspace("cart", false), builtinKeyspace("cart", true),
	} {
		ks.TTL = time.Hour
		withHTTPUsers(t, ks, func(u httpUser) {
			u.put(cartOf(1), client.CallOptions{TTL: 2 * time.Second, Meta: &meta})
			time.Sleep(1990 * time.Millisecond)
			old := u.want(cartOf(1), time.Millisecond, meta)
			time.Sleep(20 * time.Millisecond)
			if u.want("", 0, nil).Context == "" {
				u.t.Error("the 404 has no context")
			}
			u.wantBody("GET", "/v1/kv/ks/"+u.key+"?resolve=false", "", "has expired")
			u.wantBody("GET", "/v1/explain/ks/"+u.key, "", `"expired":true`, `"status":404`)
			_, err := u.Put(u.t.Context(), "ks", u.key, nil, client.CallOptions{IfMatch: old.ETag})
			if e, ok := errors.AsType[*client.Error](err); !ok || e.Status != http.StatusPreconditionFailed {
				u.t.Errorf("If-Match on an expired value: got %v, want 412", err)
			}

			r := u.put(cartOf(1), client.CallOptions{IfNoneMatch: true})
			if v := u.want(cartOf(1), time.Hour, nil); v.Count != 1 || !v.Expires.Equal(r.Expires) {
				u.t.Errorf("created %+v, read %+v", r, v)
			}
			r = u.put(cartOf(2), client.CallOptions{Context: r.Context, TTL: century})
			u.want(cartOf(2), century, nil)
			u.put(cartOf(3), client.CallOptions{Context: r.Context, TTL: client.NoExpiry})
			u.want(cartOf(3), 0, nil)
		})
	}
}

func TestSiblingsExpireSeparately(t *testing.T) {
	for _, ks := range []config.Keyspace{keyspace("ks", config.PolicySiblings), builtinKeyspace("lww", false)} {
		withHTTPUsers(t, ks, func(u httpUser) {
			u.put("lasting", client.CallOptions{})
			before := u.want("lasting", 0, nil)
			time.Sleep(time.Second)
			u.put("brief", client.CallOptions{TTL: time.Second, Meta: &client.Metadata{"By": "bob"}})
			u.wantBody("GET", "/v1/kv/ks/"+u.key+"?resolve=false", "", "X-Dynamo-Meta-By: bob", "X-Dynamo-Expires: ")
			u.wantBody("GET", "/v1/kv/ks?values=true", "", `"meta":{"by":"bob"}`)
			for _, wait := range []time.Duration{1010 * time.Millisecond, 6 * time.Second} { // before and after the sweep
				time.Sleep(wait)
				if v := u.want("lasting", 0, nil); v.ETag != before.ETag || v.Count != 1 || v.Merged != "" {
					u.t.Errorf("got %+v, want %+v", v, before)
				}
				u.wantBody("GET", "/v1/conflicts/ks", "", `"conflicts":[]`)
			}
		})
	}
}

func TestOperationsKeepDeadlineAndMetadata(t *testing.T) {
	withHTTPUsers(t, builtinKeyspace("cart", true), func(u httpUser) {
		u.wantBody("PUT", "/v1/keyspaces/ks", `{"ttl":10}`, `"ttl":"10s"`)
		add := func(o client.CallOptions, teas int, ttl time.Duration, meta client.Metadata) {
			u.t.Helper()
			r, err := u.Apply(u.t.Context(), "ks", u.key, []byte(`{"add":{"tea":1}}`), o)
			assert.OK(u.t, err)
			if !u.want(cartOf(teas), ttl, meta).Expires.Equal(r.Expires) {
				u.t.Errorf("the response has the deadline %v", r.Expires)
			}
		}
		meta := client.Metadata{"by": "ann"}
		add(client.CallOptions{Meta: &meta, IdempotencyKey: "ann/1"}, 1, 10*time.Second, meta)
		time.Sleep(4 * time.Second)
		add(client.CallOptions{}, 2, 6*time.Second, meta)
		add(client.CallOptions{TTL: client.NoExpiry}, 3, 0, meta)
		add(client.CallOptions{}, 4, 0, meta)
		same := []byte(cartOf(4))
		_, err := u.ApplyChange(u.t.Context(), "ks", u.key, same, same, client.CallOptions{TTL: time.Second, Meta: &client.Metadata{"a": "b"}})
		assert.OK(u.t, err)
		u.want(cartOf(4), time.Second, client.Metadata{"a": "b"})
		time.Sleep(2 * time.Second)
		add(client.CallOptions{}, 1, 10*time.Second, nil)
		if r := u.apply(addTea, client.CallOptions{IdempotencyKey: "ann/1"}); !r.Replayed {
			u.t.Errorf("got %+v", r)
		}
		u.want(cartOf(1), 10*time.Second, nil)
	})
}

func TestRetryReportsFirstDeadline(t *testing.T) {
	withHTTPUsers(t, builtinKeyspace("cart", true), func(u httpUser) {
		o := client.CallOptions{Context: u.want("", 0, nil).Context, TTL: 3 * time.Second}
		first := u.put(cartOf(1), o)
		for range 2 {
			time.Sleep(2 * time.Second)
			if retry := u.put(cartOf(1), o); !retry.Expires.Equal(first.Expires) {
				u.t.Errorf("the retry expires at %v, the stored value at %v", retry.Expires, first.Expires)
			}
		}
		u.want("", 0, nil)
	})
}

func TestBatchAttributes(t *testing.T) {
	withHTTPUsers(t, keyspace("ks", config.PolicyLWW), func(u httpUser) {
		line := func(key, fields string) string {
			return fmt.Sprintf(`{"op":"put","key":%q,"value_base64":"dg==",%s}`+"\n", key, fields)
		}
		const deadline = `"expires":"2040-01-02T03:04:05.678Z"`
		u.wantBody("POST", "/v1/kv/ks", line(u.key, `"ttl":60,"meta":{"By":" ann"}`)+line("a", deadline)+line("b", `"expires":"1999-01-01T00:00:00+01:00"`), deadline)
		u.want("v", time.Minute, client.Metadata{"by": "ann"})
		u.wantBody("POST", "/v1/kv/ks", `{"op":"get","key":"a"}`+"\n"+`{"op":"get","key":"b"}`, deadline, "has expired")
		u.wantBody("GET", "/v1/kv/ks?meta=true", "", deadline, `"meta":{"by":"ann"}`)
		for fields, cause := range map[string]string{
			`"ttl":-1`: "not a valid TTL", `"ttl":"soon"`: "not a valid TTL", `"ttl":1,` + deadline: "cannot be combined",
			`"expires":"tomorrow"`: "RFC 3339", `"expires":"1970-01-01T00:00:00Z"`: "after 1970",
			`"meta":{"a b":"c"}`: "header name", `"meta":{"a":"b\r\nc: d"}`: "control characters", `"meta":{"a":"","A":""}`: "more than once",
		} {
			u.wantBody("POST", "/v1/kv/ks", line("c", fields), `"status":400`, cause)
		}
		u.wantBody("POST", "/v1/kv/ks", `{"op":"delete","key":"a","ttl":5}`, "takes no ttl")
		u.wantBody("PUT", "/v1/keyspaces/ks", `{"ttl":"7y"}`, `"status":400`, "not a valid TTL")
	})
}

func TestInvalidAttributeHeaders(t *testing.T) {
	withHTTPUsers(t, keyspace("ks", config.PolicySiblings), func(u httpUser) {
		largest := client.Metadata{"a": strings.Repeat("x", 2047)}
		for cause, header := range map[string]http.Header{
			`X-Dynamo-TTL: "-1"`: {"x-dynamo-ttl": {"-1"}},
			`X-Dynamo-TTL: ""`:   {"X-Dynamo-TTL": {""}},
			"a response header":  {"X-Dynamo-Expires": {"Wed, 02 Jan 2030 15:04:05 GMT"}},
			"more than once":     {"X-Dynamo-TTL": {"1", "2"}},
			"the limit is 2048":  {"X-Dynamo-Meta-A": {largest["a"]}, "X-Dynamo-Meta-B": {""}},
			"header name":        {"X-Dynamo-Meta-": {"v"}},
			"UTF-8":              {"X-Dynamo-Meta-A": {"Zo\xeb"}},
		} {
			_, err := u.Do(u.t.Context(), client.Request{Method: "PUT", Path: client.Path("kv", "ks", u.key), Header: header})
			if e, ok := errors.AsType[*client.Error](err); !ok || e.Status != http.StatusBadRequest || !strings.Contains(e.Detail, cause) {
				u.t.Errorf("%s: got %v, want 400 with that cause", cause, err)
			}
		}
		u.put("v", client.CallOptions{Meta: &largest})
		u.want("v", 0, largest)
	})
}
