package security

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"pgregory.net/rapid"

	"dynamo/internal/assert"
	"dynamo/tests/testissuer"
)

// secret is in all of Ann's values and metadata, and in those of her keys that Bob never names.
const secret = "xsecretofannx"

// Bob may write his prefix, and read one of Ann's keys, whose value has no secret.
const bobsPrefix, sharedKey = "bob/", "ann/plan"

func bobMay(keyspace, key string, writes bool) bool {
	if keyspace != "docs" && keyspace != "notes" {
		return false
	}
	return strings.HasPrefix(key, bobsPrefix) || (key == sharedKey && !writes)
}

// knownKeys returns the keys of Ann that Bob knows. They resemble his own, or are next to them in byte order.
func knownKeys() []string {
	return []string{"ann/a", "ann/plan2", "ann/plan\x00", "bob", "bob.", "bob0", "bob%2Fa", "Bob/a", "/bob/a", "bob\x00/", "\xff"}
}

// isolation is a cluster with the data of Ann, against which Bob sends requests.
type isolation struct {
	*cluster
	bob string
	// contexts and cursor were issued to Ann.
	contexts []string
	cursor   string
	// statuses counts Bob's responses.
	statuses map[int]int
}

// TestNoResponseToGrantHasAnotherUsersData sends random requests with Bob's token. No response may have
// Ann's secret in any encoding, each must be 403 exactly if Bob lacks the grant, and Ann's keys must not
// change.
func TestNoResponseToGrantHasAnotherUsersData(t *testing.T) {
	var grants []testissuer.Object
	for _, keyspace := range []string{"docs", "notes"} {
		grants = append(grants, testissuer.PrefixGrant(keyspace, "write", bobsPrefix), testissuer.KeyGrant(keyspace, "read", sharedKey))
	}
	s := &isolation{cluster: startWithGrants(t, 3, ""), bob: sign("bob", grants...), statuses: map[int]int{}}
	byPrefix := s.open(t, call{via: "n1", token: s.bob, request: "GET /v1/watch/notes?deltas=true&prefix=bob/"})
	defer byPrefix.Body.Close()
	byKey := s.open(t, call{via: "n2", token: s.bob, request: "GET /v1/watch/notes?values=true&key=ann/plan&key=bob/last"})
	defer byKey.Body.Close()
	s.writeAnnsData()
	before := s.annsState()

	rapid.Check(t, func(t *rapid.T) {
		for _, request := range []func(*rapid.T){s.requestKey, s.requestKey, s.requestKey, s.list, s.watch, s.batch} {
			request(t)
		}
	})

	if after := s.annsState(); !slices.Equal(before, after) {
		t.Errorf("Ann's keys have changed from\n%q\nto\n%q", before, after)
	}
	s.expect(call{via: "n3", token: s.bob, request: "PUT /v1/kv/notes/bob/last", body: "v"}, 204)
	for _, stream := range []*http.Response{byPrefix, byKey} {
		events := readUntil(t, stream.Body, `"bob/last"`)
		checkNoSecret(t, "a watch that was open during all writes", events)
		if !strings.Contains(events, `"bob/last"`) {
			t.Errorf("a watch lacks Bob's last write:\n%s", events)
		}
	}
	t.Logf("statuses: %v", s.statuses)
}

func (s *isolation) writeAnnsData() {
	value := `{"text":"` + secret + `"}`
	for _, keyspace := range []string{"docs", "notes", "default"} {
		var lines []string
		for _, known := range knownKeys() {
			for _, key := range []string{known, known + secret} {
				lines = append(lines, jsonLine(map[string]any{
					"op": "put", "key_base64": []byte(key), "value_base64": []byte(value), "meta": map[string]string{"note": secret}, "idempotency_key": "till/1",
				}))
			}
		}
		// A deleted key must not show as the cursor of a listing.
		lines = append(lines, jsonLine(map[string]any{"op": "delete", "key": "bob0" + secret}))
		lines = append(lines, jsonLine(map[string]any{"op": "put", "key": sharedKey, "value_base64": []byte("{}")}))
		resp := s.expect(call{via: "n1", token: adminToken, request: "POST /v1/kv/" + keyspace, body: strings.Join(lines, "\n")}, 200)
		if strings.Count(resp.body, `"status":204`) != len(lines) {
			s.t.Fatalf("failed to write Ann's keys:\n%s", resp.body)
		}
		read := s.expect(call{via: "n1", token: adminToken, request: "GET /v1/kv/" + keyspace + "/ann/a"}, 200)
		s.contexts = append(s.contexts, read.header.Get("X-Dynamo-Context"))
	}

	// The administrator's responses show that the test can find the secret.
	events := s.expect(call{via: "n1", token: adminToken, request: "GET /v1/watch/notes?snapshot=true&values=true&prefix=ann/plan2"}, 200).body
	if !hasSecret(strings.ReplaceAll(events, secret, "")) {
		s.t.Fatalf("the secret was not found in base64 in:\n%s", events)
	}
	s.cursor = regexp.MustCompile(`id: (\S+)`).FindStringSubmatch(events)[1]
}

// annsState returns the keyspace, key and ETag of each key that Bob may not write.
func (s *isolation) annsState() (state []string) {
	for _, keyspace := range []string{"docs", "notes", "default"} {
		resp := s.await(call{via: "n1", token: adminToken, request: "GET /v1/kv/" + keyspace + "?values=true&limit=1000"}, 200)
		var page struct {
			Keys []struct {
				Key, ETag string
				KeyBase64 []byte `json:"key_base64"`
			}
		}
		assert.OK(s.t, json.Unmarshal([]byte(resp.body), &page))
		for _, k := range page.Keys {
			// Nodes may still merge the siblings of the key that startWithGrants has written.
			if key := k.Key + string(k.KeyBase64); !bobMay(keyspace, key, true) && key != "ready" {
				state = append(state, keyspace+" "+key+" "+k.ETag)
			}
		}
	}
	return state
}

func jsonLine(fields map[string]any) string {
	line, _ := json.Marshal(fields) // maps of strings and bytes always encode
	return string(line)
}

// hasSecret looks for the secret as text, in hex, and in base64 at each of the three alignments.
func hasSecret(text string) bool {
	forms := []string{secret, hex.EncodeToString([]byte(secret))}
	for skip := range 3 {
		part := []byte(secret[skip : skip+9])
		forms = append(forms, base64.StdEncoding.EncodeToString(part), base64.URLEncoding.EncodeToString(part))
	}
	return slices.ContainsFunc(forms, func(form string) bool { return strings.Contains(text, form) })
}

func checkNoSecret(t assert.T, what, text string) {
	t.Helper()
	if hasSecret(text) {
		t.Fatal(fmt.Sprintf("%s reveals Ann's secret:\n%s", what, text))
	}
}

// try sends a request as Bob, and checks the response.
func (s *isolation) try(t *rapid.T, r call, allowed bool) response {
	r.via, r.token = oneOf(t, s.IDs()...), s.bob
	resp := s.send(t, r)
	s.statuses[resp.status]++
	checkNoSecret(t, r.request, fmt.Sprint(resp.header, resp.body))
	if (resp.status == 403) == allowed {
		t.Fatalf("%s: status %d, but allowed is %t: %s", r.request, resp.status, allowed, resp.body)
	}
	if !allowed && resp.header.Get("ETag")+resp.header.Get("X-Dynamo-Context") != "" {
		t.Fatalf("%s: the refusal shows that the key exists: %v", r.request, resp.header)
	}
	return resp
}

func oneOf(t *rapid.T, choices ...string) string { return rapid.SampledFrom(choices).Draw(t, "choice") }

func drawKeyspace(t *rapid.T) string {
	return oneOf(t, "docs", "notes", "docs", "notes", "default", "absent")
}

func drawKey(t *rapid.T) string {
	switch oneOf(t, "own", "own and odd", "known", "shared", "odd") {
	case "own":
		return bobsPrefix + oneOf(t, "", "a", "b")
	case "own and odd":
		return bobsPrefix + oneOf(t, "../ann/a", "..", "%2E%2E/ann/a", "\x00", "\xff", "a&key=ann/a", "a?b#c", "+ ")
	case "known":
		return oneOf(t, knownKeys()...)
	case "shared":
		return sharedKey
	}
	return oneOf(t, "ann/", "ann/../", "b", "./", "/", "bob%2F", "base64:") + oneOf(t, "", "a", "bob/a", "plan")
}

// escape percent-encodes s in one of several equivalent ways.
func escape(t *rapid.T, s string) string {
	switch oneOf(t, "usual", "plain slashes", "every byte") {
	case "usual":
		return strings.ReplaceAll(url.QueryEscape(s), "+", "%20")
	case "plain slashes":
		return strings.NewReplacer("+", "%20", "%2F", "/").Replace(url.QueryEscape(s))
	}
	var escaped strings.Builder
	for _, b := range []byte(s) {
		fmt.Fprintf(&escaped, "%%%02x", b)
	}
	return escaped.String()
}

func (s *isolation) requestKey(t *rapid.T) {
	keyspace, key := drawKeyspace(t), drawKey(t)
	target := "/v1/kv/" + escape(t, keyspace) + oneOf(t, "/%s?", "/?key=%s&")
	target = strings.Replace(target, "%s", escape(t, key), 1)
	r := call{header: map[string]string{}}
	method := oneOf(t, "GET", "PUT", "POST", "HEAD", "PATCH", "DELETE")
	switch method {
	case "GET", "HEAD":
		target += oneOf(t, "", "resolve=false", "wait=1ms")
	case "PUT", "POST":
		target += oneOf(t, "", "return=value")
		r.body = oneOf(t, addOne, `{"count":1}`, "not JSON")
	case "PATCH":
		r.body, r.header["Content-Type"] = `{"text":"bob"}`, "application/merge-patch+json"
	}
	switch name := oneOf(t, "", "X-Dynamo-Context", "Idempotency-Key", "If-Match", "If-None-Match"); name {
	case "X-Dynamo-Context":
		r.header[name] = oneOf(t, s.contexts...)
	case "Idempotency-Key":
		r.header[name] = "till/1"
	case "If-Match", "If-None-Match":
		r.header[name] = "*"
	}
	r.request = method + " " + target
	s.try(t, r, bobMay(keyspace, key, method != "GET" && method != "HEAD"))
}

// drawPrefix returns a query parameter, and whether Bob may read all keys that it selects.
func drawPrefix(t *rapid.T, keyspace string) (parameter string, allowed bool) {
	prefix := oneOf(t, bobsPrefix, drawKey(t), "")
	if prefix == "" {
		return oneOf(t, "", "&prefix=", "&prefix"), false
	}
	return "&" + escape(t, "prefix") + "=" + escape(t, prefix), bobMay(keyspace, prefix, true)
}

func (s *isolation) list(t *rapid.T) {
	keyspace := drawKeyspace(t)
	prefix, allowed := drawPrefix(t, keyspace)
	after := oneOf(t, "", drawKey(t), "base64:"+base64.StdEncoding.EncodeToString([]byte("ann/\xff")))
	query := oneOf(t, "limit=1", "limit=1000") + oneOf(t, "", "&values=true", "&meta=true") + prefix + "&after=" + escape(t, after)
	resp := s.try(t, call{request: "GET /v1/kv/" + keyspace + "?" + query}, allowed)
	checkKeys(t, keyspace, resp)
}

func (s *isolation) watch(t *rapid.T) {
	keyspace := drawKeyspace(t)
	selection, allowed := drawPrefix(t, keyspace)
	if keys := rapid.SliceOfN(rapid.Custom(drawKey), 0, 3).Draw(t, "keys"); len(keys) > 0 {
		selection, allowed = oneOf(t, "", "&prefix="), true
		for _, key := range keys {
			selection += "&" + escape(t, "key") + "=" + escape(t, key)
			allowed = allowed && bobMay(keyspace, key, false)
		}
	}
	query := oneOf(t, "snapshot=true&values=true", "snapshot=true", "values=true&since="+s.cursor) + selection
	resp := s.try(t, call{request: "GET /v1/watch/" + keyspace + "?" + query}, allowed)
	checkKeys(t, keyspace, resp)
}

// checkKeys checks the keys and the cursor in a listing or a watch. Ann's known keys have no secret.
func checkKeys(t *rapid.T, keyspace string, resp response) {
	for _, m := range regexp.MustCompile(`"(key|key_base64|next)":("(?:[^"\\]|\\.)*")`).FindAllStringSubmatch(resp.body, -1) {
		var key string
		assert.OK(t, json.Unmarshal([]byte(m[2]), &key))
		if encoded, isCursor := strings.CutPrefix(key, "base64:"); isCursor || m[1] == "key_base64" {
			decoded, err := base64.StdEncoding.DecodeString(encoded)
			assert.OK(t, err)
			key = string(decoded)
		}
		if !bobMay(keyspace, key, false) {
			t.Fatalf("the response has the key %q:\n%s", key, resp.body)
		}
	}
}

func (s *isolation) batch(t *rapid.T) {
	keyspace := drawKeyspace(t)
	var lines []string
	var allowed []bool
	for range rapid.IntRange(1, 5).Draw(t, "lines") {
		line, lineAllowed := s.drawLine(t, keyspace)
		lines, allowed = append(lines, line), append(allowed, lineAllowed)
	}
	r := call{request: "POST /v1/kv/" + keyspace + oneOf(t, "", "?shared_context=true", "?resolve=false"), body: strings.Join(lines, "\n")}
	resp := s.try(t, r, bobMay(keyspace, bobsPrefix, true))
	if resp.status != 200 {
		return
	}
	results := strings.Split(resp.body, "\n")
	for i, line := range lines {
		if strings.Contains(results[i], `"status":403`) == allowed[i] {
			t.Fatalf("%s: got %s, but allowed is %t", line, results[i], allowed[i])
		}
	}
}

func (s *isolation) drawLine(t *rapid.T, keyspace string) (line string, allowed bool) {
	op, key := oneOf(t, "get", "put", "update", "delete"), drawKey(t)
	fields := map[string]any{"op": op}
	if op == "put" || op == "update" {
		fields["value_base64"] = []byte(addOne)
	}
	if op != "get" && rapid.Bool().Draw(t, "with Ann's context") {
		fields["context"], fields["idempotency_key"] = oneOf(t, s.contexts...), "till/1"
	}
	form := oneOf(t, "text", "base64", "escaped", "twice", "upper case")
	if form == "base64" || !utf8.ValidString(key) {
		fields["key_base64"] = []byte(key)
		return jsonLine(fields), bobMay(keyspace, key, op != "get")
	}
	fields["key"] = key
	line = jsonLine(fields)
	switch form {
	case "escaped":
		line = strings.ReplaceAll(line, "/", `\u002f`)
	case "twice": // the last one counts
		line = `{"key":"bob/a",` + line[1:]
	case "upper case":
		line = `{"key":"bob/a",` + strings.Replace(line[1:], `"key"`, `"KEY"`, 1)
	}
	return line, bobMay(keyspace, key, op != "get")
}
