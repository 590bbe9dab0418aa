package laws

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"dynamo/resolver"
)

// document is a JSON object without a schema.
type document = map[string]any

// documentMerge adapts a function on documents to a Merge. If exact is set, it preserves the text
// of numbers and rejects invalid Unicode.
func documentMerge(exact bool, f func(in []document, newest uint64) any) Merge {
	return func(_ context.Context, siblings []resolver.Sibling) (resolver.Response, error) {
		var in []document
		newest := uint64(0)
		for _, s := range siblings {
			newest = max(newest, s.TimeMs)
			if s.Ancestor {
				continue
			}
			if exact && bytes.ContainsAny(s.Value, "\xe9\xed") {
				return resolver.Response{}, fmt.Errorf("not Unicode: %q", s.Value)
			}
			d := json.NewDecoder(bytes.NewReader(s.Value))
			if exact {
				d.UseNumber()
			}
			var doc document
			if err := d.Decode(&doc); err != nil || doc == nil || (exact && bytes.Contains(s.Value, []byte(`\ud83d`))) {
				return resolver.Response{}, fmt.Errorf("invalid document %q: %w", s.Value, err)
			}
			in = append(in, doc)
		}
		b, err := json.Marshal(f(in, newest))
		return resolver.Response{Payload: b}, err
	}
}

func jsonText(v any) string {
	b, _ := json.Marshal(v)
	return string(b)
}

// mergeFields merges objects recursively. For other values, the greater JSON text wins.
func mergeFields(in []document, _ uint64) any {
	out := document{}
	for _, d := range in {
		for k, v := range d {
			a, isMap := out[k].(document)
			if b, ok := v.(document); ok && isMap {
				out[k] = mergeFields([]document{a, b}, 0)
			} else if old, ok := out[k]; !ok || jsonText(v) > jsonText(old) {
				out[k] = v
			}
		}
	}
	return out
}

// A merge must preserve shared data, and the report names the damaged path.
func TestDataLossIsReported(t *testing.T) {
	type todo struct {
		ID    string `json:"id"`
		Title string `json:"title,omitempty"`
	}
	knownFieldsOnly := func(_ context.Context, siblings []resolver.Sibling) (resolver.Response, error) {
		all := map[string]todo{}
		for _, s := range siblings {
			var list struct {
				Todos []todo `json:"todos"`
			}
			if err := json.Unmarshal(s.Value, &list); err != nil {
				return resolver.Response{}, err
			}
			for _, e := range list.Todos {
				if e.Title >= all[e.ID].Title {
					all[e.ID] = e
				}
			}
		}
		list := []todo{}
		for _, id := range slices.Sorted(maps.Keys(all)) {
			list = append(list, all[id])
		}
		b, err := json.Marshal(map[string]any{"todos": list})
		return resolver.Response{Payload: b}, err
	}
	truncating := documentMerge(true, func(in []document, _ uint64) any { // simulates a fixed-size buffer
		out := mergeFields(in, 0).(document)
		if s, ok := out["name"].(string); ok {
			out["name"] = s[:min(len(s), 20)]
		}
		return out
	})
	for _, c := range []struct {
		name    string
		merge   Merge
		samples [][]byte
		want    string // the path, with its old and new value
	}{
		{
			"an id", documentMerge(false, mergeFields), samplesFrom(`{"owner":175928847299117063,"a":1}`, `{"owner":175928847299117063,"b":1}`),
			"owner was 175928847299117063 and is 175928847299117060. The module reads numbers as floating point",
		},
		{"ids that the siblings do not share", documentMerge(false, mergeFields), samplesFrom(`{"a":{"id":9007199254740993}}`, `{"b":{"id":9007199254740995}}`), "a.id was 9007199254740993"},
		{"an id in a list", documentMerge(false, mergeFields), samplesFrom(`{"l":[{"id":175928847299117063}]}`, `{"m":1}`), "l[].id was 175928847299117063"},
		{"Latin-1", documentMerge(false, mergeFields), samplesFrom("{\"name\":\"Jos\xe9\",\"a\":1}", `{"b":1}`), `The module replaces what is not valid Unicode`},
		{"lone surrogate", documentMerge(false, mergeFields), samplesFrom(`{"name":"cut \ud83d","a":1}`, `{"b":1}`), `name was "cut \ud83d" and is`},
		{"an unknown field in a list", knownFieldsOnly, samplesFrom(`{"todos":[{"id":"a","title":"milk","due":"monday"}]}`, `{"todos":[{"id":"b"}]}`), `todos[].due was "monday" and is gone`},
		{"an unknown field", knownFieldsOnly, samplesFrom(`{"todos":[{"id":"a"}],"owner":"ann"}`, `{"todos":[{"id":"b"}],"owner":"ann"}`), `owner was "ann" and is gone`},
		{"a long text", truncating, samplesFrom(`{"name":"a name of more than twenty bytes"}`, `{"b":1}`), `name was "a name of more than twenty bytes" and is "a name of more than "`},
	} {
		r := Check(t.Context(), c.merge, c.samples, Options{Budget: time.Minute})
		if r.Outcome != Unlawful || r.Violation.Law != Preserving || !strings.Contains(r.Violation.String(), c.want) || !strings.Contains(r.Violation.Explain(), c.want) {
			t.Errorf("%s: %s, %v, want %q", c.name, r.Outcome, cmp.Or(r.Violation, r.Question), c.want)
		}
		if again := Check(t.Context(), c.merge, c.samples, Options{Budget: time.Minute, Verbatim: true}); again.Outcome != Unlawful {
			t.Errorf("%s with Verbatim: got %s, want unlawful", c.name, again.Outcome)
		}
	}
}

// Samples with small numbers and ASCII text hide data loss that invented values expose.
func TestDataLossOnInventedValues(t *testing.T) {
	samples := samplesFrom(`{"id":1,"name":"ann"}`, `{"id":1,"mail":"x"}`, `{"id":2}`)
	r := Check(t.Context(), documentMerge(false, mergeFields), samples, Options{Budget: time.Minute})
	if r.Outcome != Inconclusive || r.Question == nil || r.Question.Law != Preserving || !r.Question.Invented || !strings.Contains(r.Summary(), QuestionAdvice) {
		t.Errorf("%s, %v: %s", r.Outcome, r.Violation, r.Summary())
	}
	if r := Check(t.Context(), documentMerge(true, mergeFields), samples, Options{Budget: time.Minute}); r.Outcome != Lawful {
		t.Errorf("lossless merge: got %s, %v; want lawful", r.Outcome, cmp.Or(r.Violation, r.Question))
	}
	lenient := listMerge(func(in [][]string) ([]string, error) { // replaces invalid UTF-8, as JavaScript decoders do
		for _, l := range in {
			for i, s := range l {
				l[i] = strings.ToValidUTF8(s, "?")
			}
		}
		return union(in)
	})
	r = Check(t.Context(), lenient, samplesFrom("ann,bob", "bob,cid", "dan"), Options{Budget: time.Minute})
	if r.Question == nil || !strings.Contains(r.Question.String(), `the value was "a\xe9nn,bob" and is "a?nn,bob"`) {
		t.Errorf("non-JSON text: got %s, %v", r.Outcome, r.Question)
	}
}

// A merge may change derived fields and drop removed items.
func TestIntentionalChangesAreLawful(t *testing.T) {
	number := func(v any) int64 {
		n, _ := v.(json.Number)
		x, _ := n.Float64()
		return int64(x)
	}
	for _, c := range []struct {
		name    string
		f       func(in []document, newest uint64) any
		samples [][]byte
	}{
		{"the sum of changes", func(in []document, _ uint64) any {
			out := mergeFields(in, 0).(document)
			sum := int64(0)
			changes, _ := out["changes"].(document)
			for _, v := range changes {
				sum += number(v)
			}
			out["total"] = sum
			return out
		}, samplesFrom(`{"total":5,"changes":{"x":5}}`, `{"total":5,"changes":{"y":5}}`, `{"total":9,"changes":{"x":5,"z":1}}`)},
		{"deletes win", func(in []document, _ uint64) any {
			out := mergeFields(in, 0).(document)
			if out["deleted"] == true {
				maps.DeleteFunc(out, func(k string, _ any) bool { return k != "deleted" && k != "id" })
			}
			return out
		}, samplesFrom(`{"id":"a","title":"milk"}`, `{"id":"a","title":"milk","deleted":true}`, `{"id":"a","title":"bread","note":"x"}`)},
		{"the best three", func(in []document, _ uint64) any {
			out := mergeFields(in, 0).(document)
			names := slices.SortedFunc(maps.Keys(out), func(a, b string) int {
				return cmp.Or(cmp.Compare(number(out[b]), number(out[a])), strings.Compare(a, b))
			})
			for _, name := range names[min(3, len(names)):] {
				delete(out, name)
			}
			return out
		}, samplesFrom(`{"ann":7,"bob":3,"cid":9,"dan":1,"eve":2}`, `{"ann":7,"dan":1}`, `{"fay":5}`)},
		{"the time of the newest", func(in []document, newest uint64) any {
			out := mergeFields(in, 0).(document)
			out["updated"] = newest
			return out
		}, samplesFrom(`{"updated":5,"a":1}`, `{"updated":5,"b":1}`, `{"updated":5,"c":1}`)},
		{"normalized strings", func(in []document, _ uint64) any {
			for _, d := range in {
				if s, ok := d["mail"].(string); ok {
					d["mail"] = strings.ToLower(strings.TrimSpace(s))
				}
			}
			return mergeFields(in, 0)
		}, samplesFrom(`{"mail":"Ann@example.org"}`, `{"mail":"ann@example.org "}`, `{"mail":"bob@example.org"}`)},
	} {
		for seed := range uint64(4) {
			r := Check(t.Context(), documentMerge(true, c.f), c.samples, Options{Budget: time.Minute, Seed: seed + 1, Verbatim: seed%2 == 1})
			if r.Outcome != Lawful || r.Laws[Preserving] == 0 {
				t.Errorf("%s, seed %d: %s, %v, %v", c.name, seed, r.Outcome, r.Laws, cmp.Or(r.Violation, r.Question))
			}
		}
	}
}

// Agree tests siblings before they are replaced by their merge.
func TestAgree(t *testing.T) {
	many := func(format string) (out []string) {
		for i := range 16 {
			out = append(out, fmt.Sprintf(format, i))
		}
		return out
	}
	last := func(_ context.Context, in []resolver.Sibling) (resolver.Response, error) {
		return resolver.Response{Payload: in[len(in)-1].Value}, nil
	}
	dropsOwner := documentMerge(true, func(in []document, _ uint64) any {
		out := mergeFields(in, 0).(document)
		delete(out, "owner")
		return out
	})
	for _, c := range []struct {
		name     string
		merge    Merge
		siblings []string
		law      string
	}{
		{"lawful", documentMerge(true, mergeFields), many(`{"owner":175928847299117063,"f%d":1}`), ""},
		{"rounds a shared number", documentMerge(false, mergeFields), many(`{"owner":175928847299117063,"f%d":1}`), Preserving},
		{"rounds an unshared number", documentMerge(false, mergeFields), many(`{"f%d":175928847299117063}`), Preserving},
		{"drops a shared field", dropsOwner, many(`{"owner":"ann","f%d":1}`), Preserving},
		{"drops an unshared field", dropsOwner, many(`{"owner":"ann%d"}`), ""},
		{"the last one wins", last, many(`%d`), Commutative},
		{"equal values", last, []string{"a", "a"}, ""},
	} {
		var siblings []resolver.Sibling
		for i, s := range c.siblings {
			siblings = append(siblings, resolver.Sibling{Value: []byte(s), ContentType: "x", TimeMs: uint64(i)})
		}
		siblings = append(siblings, resolver.Sibling{Deleted: true})
		broken, err := Agree(t.Context(), c.merge, siblings, false)
		if err != nil || (broken == nil) != (c.law == "") || (broken != nil && broken.Law != c.law) {
			t.Errorf("%s: %v, %v, want %q", c.name, broken, err, c.law)
		}
	}
	refuses := listMerge(func(in [][]string) ([]string, error) {
		if in[0][0] != "a" {
			return nil, errors.New("no a")
		}
		return union(in)
	})
	siblings := []resolver.Sibling{{Value: []byte("a")}, {Value: []byte("b")}}
	if broken, err := Agree(t.Context(), refuses, siblings, false); broken != nil || err == nil {
		t.Errorf("failing merge: got %v, %v; want an error and no violation", broken, err)
	}
}

// A check that times out reports its missed rounds.
func TestTimeoutIsInconclusive(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	n := 0
	slow := listMerge(union)
	r := Check(ctx, func(ctx context.Context, in []resolver.Sibling) (resolver.Response, error) {
		n++
		if n == 600 {
			cancel()
		}
		return slow(ctx, in)
	}, samplesFrom("a,b", "b,c", "d"), Options{Budget: time.Minute})
	if r.Outcome != Inconclusive || r.Question != nil || !strings.Contains(r.Summary(), "of 60 rounds, because the check timed out") {
		t.Errorf("%s: %s", r.Outcome, r.Summary())
	}
	if whole := Check(t.Context(), slow, samplesFrom("a,b", "b,c", "d"), Options{Budget: time.Minute}); whole.Outcome != Lawful || whole.And(r).Outcome != Inconclusive {
		t.Errorf("got %s alone and %s combined, want lawful and inconclusive", whole.Outcome, whole.And(r).Outcome)
	}
}

// These bugs appear only on invented variations of the samples.
func TestCommonMistakes(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped in short mode: runs many law checks")
	}
	elements := func(in []document, at string, each func(v any)) {
		for _, d := range in {
			list, _ := d[at].([]any)
			for _, v := range list {
				each(v)
			}
		}
	}
	first := func(limit int) Merge {
		return documentMerge(true, func(in []document, _ uint64) any {
			all := map[string]any{}
			elements(in, "events", func(v any) {
				if s := jsonText(v); all[s] == nil && len(all) < limit {
					all[s] = v
				}
			})
			out := []any{}
			for _, s := range slices.Sorted(maps.Keys(all)) {
				out = append(out, all[s])
			}
			return document{"events": out}
		})
	}
	byKey := func(at string, key func(v any) string) Merge {
		return documentMerge(true, func(in []document, _ uint64) any {
			all := map[string]any{}
			elements(in, at, func(v any) { all[key(v)] = v })
			out := []any{}
			for _, k := range slices.Sorted(maps.Keys(all)) {
				out = append(out, all[k])
			}
			return document{at: out}
		})
	}
	best := documentMerge(true, func(in []document, _ uint64) any {
		out := []any{}
		score := func(v any) float64 {
			d, _ := v.(document)
			n, _ := d["score"].(json.Number)
			x, _ := n.Float64()
			return x
		}
		seen := map[string]bool{}
		elements(in, "scores", func(v any) {
			if s := jsonText(v); !seen[s] {
				out, seen[s] = append(out, v), true
			}
		})
		slices.SortStableFunc(out, func(a, b any) int { return cmp.Compare(score(b), score(a)) })
		return document{"scores": out[:min(10, len(out))]}
	})
	mails := samplesFrom(`{"mails":["ann@example.org"]}`, `{"mails":["ann@example.org","sales@example.org"]}`, `{"mails":["bob@example.org"]}`)
	events := samplesFrom(`{"events":[1,2,3]}`, `{"events":[3,4]}`, `{"events":[7]}`)
	for _, c := range []struct {
		name    string
		merge   Merge
		samples [][]byte
	}{
		{"letter case", byKey("mails", func(v any) string { return strings.ToLower(jsonText(v)) }), mails},
		{"spaces", byKey("mails", func(v any) string { return strings.ReplaceAll(jsonText(v), " ", "") }), mails},
		{"the first 10", first(10), events},
		{"the first 100", first(100), events},
		{"the first 500", first(500), events},
		{"time zones", byKey("at", func(v any) string {
			s, _ := v.(string)
			moment, _ := time.Parse(time.RFC3339, s)
			return moment.UTC().String()
		}), samplesFrom(`{"at":["2026-05-01T10:00:00Z"]}`, `{"at":["2026-05-02T10:00:00Z"]}`, `{"at":["2026-05-01T10:00:00Z","2026-05-03T10:00:00Z"]}`)},
		{"equal scores", best, samplesFrom(`{"scores":[{"name":"ann","score":7}]}`, `{"scores":[{"name":"bob","score":9}]}`, `{"scores":[{"name":"cid","score":3}]}`)},
	} {
		for seed := range uint64(3) {
			r := Check(t.Context(), c.merge, c.samples, Options{Budget: time.Minute, Seed: seed + 1})
			if r.Question == nil {
				t.Errorf("%s, seed %d: %s, %v, %v", c.name, seed, r.Outcome, r.Laws, r.Violation)
			}
		}
	}
}

// The adapter of merge3 and a conversion must not hide a rounded ID.
func TestRoundedIDIsReportedForMerge3(t *testing.T) {
	float := func(v any) float64 {
		x, _ := json.Number(fmt.Sprint(v)).Float64()
		return x
	}
	for name, c := range map[string]struct {
		id    string
		apply func(d document) document
	}{
		"as a float":    {`175928847299117063`, func(d document) document { return document{"id": float(d["id"])} }},
		"as an integer": {`175928847299117063`, func(d document) document { return document{"id": int64(float(d["id"]))} }},
		"in 32 bits":    {`4294967301`, func(d document) document { return document{"id": int32(int64(float(d["id"])))} }},
		"renamed":       {`9007199254740993`, func(d document) document { return document{"key": float(d["id"])} }},
		"from a text":   {`"9007199254740993"`, func(d document) document { return document{"id": float(d["id"])} }},
	} {
		function := documentMerge(true, func(in []document, _ uint64) any { return c.apply(in[0]) })
		adapter := func(ctx context.Context, in []resolver.Sibling) (resolver.Response, error) {
			if in[0].Ancestor && in[1].TimeMs == 0 {
				return function(ctx, in)
			}
			greatest := slices.MaxFunc(in, func(a, b resolver.Sibling) int { return bytes.Compare(a.Value, b.Value) })
			return resolver.Response{Payload: greatest.Value}, nil
		}
		o := Options{Budget: time.Minute, Verbatim: true, Features: resolver.FeatureMerge3}
		r := Check(t.Context(), adapter, samplesFrom(`{"id":1}`, `{"id":`+c.id+`}`), o)
		if r.Violation == nil || !strings.Contains(r.Violation.Loss, "id was "+c.id) {
			t.Errorf("%s: got %s, %v; want the damaged ID", name, r.Outcome, r.Violation)
		}
	}
}
