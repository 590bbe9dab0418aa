package plugins_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"dynamo/resolver"
)

const orderRules = `{"l":"list","l.*.n":"sum","l.*.tags":"set","to":"whole","state":"latest","pos":"latest by at","note":"text","at":"max"}`

// mergeInOrder merges a with the newer b, from the ancestor o unless that is empty. It returns the
// result or "refused: MESSAGE", and checks that the order of the siblings does not matter.
func mergeInOrder(t rapid.TB, m *resolver.Module, o, a, b string) string {
	older, newer := sibling(a), sibling(b)
	older.TimeMs, newer.TimeMs = 1, 2
	var results [2]string
	for i, in := range [][]resolver.Sibling{{older, newer}, {newer, older}} {
		if o != "" && o != noValue {
			in = append([]resolver.Sibling{{Value: []byte(o), Ancestor: true}}, in...)
		}
		resp, _, err := m.Merge(context.Background(), resolver.Request{Siblings: in, New: o == noValue}, 0)
		results[i] = string(resp.Payload)
		switch {
		case refused(err):
			results[i] = "refused: " + results[i]
		case err != nil:
			t.Fatalf("merge(%s; %s, %s): %v", o, a, b, err)
		case resp.Status == resolver.StatusDeleted:
			results[i] = noValue
		}
	}
	if results[0] != results[1] {
		t.Errorf("merge(%s; %s, %s) depends on the order: %q", o, a, b, results)
	}
	return results[0]
}

func TestDocumentRules(t *testing.T) {
	r := newRuntime(t)
	for rules, cases := range map[string][]struct{ o, a, b, want string }{
		orderRules: {
			{noValue, `{"l":[{"id":7,"n":1,"p":5}]}`, `{"l":[{"id":7.0,"n":1,"p":5}]}`, `{"l":[{"id":7,"n":2,"p":5}]}`},
			{`{"l":[{"id":7,"n":1,"p":5}]}`, `{"l":null}`, `{"l":[{"id":7,"n":3,"p":5}]}`, `{"l":[{"id":7,"n":2,"p":5}]}`},
			{`{"l":[{"id":7,"n":1,"p":5}]}`, `{"l":[]}`, `{"l":[{"id":7,"n":1,"p":6}]}`, `{"l":[{"id":7,"n":0,"p":6}]}`},
			{`{"l":[{"id":7,"n":3}]}`, noValue, `{"l":[{"id":7,"n":2}]}`, noValue},
			{`{"l":[{"id":7}]}`, noValue, `{"l":[{"id":7},{"id":8}]}`, `{"l":[{"id":8}]}`},
			{``, `{"l":[{"id":10}]}`, `{"l":[{"id":9}]}`, `{"l":[{"id":9},{"id":10}]}`},
			{`{}`, `{"l":[{"id":1},{"id":1}]}`, `{"l":[{"id":1}]}`, `refused: l: two entries have the id "1"`},
			{`{}`, `{"l":[{"sku":1}]}`, `{"l":[{"sku":2}]}`, `refused: l: the rule needs objects with a string or a number in the field "id"`},
			{`{}`, `{"l":[{"id":1}]}`, `{"l":[{"id":"1"}]}`, `refused: l.1.id: the id is a number`},
			{`{}`, `{"l":{"a":1}}`, `{"l":{"b":1}}`, `refused: l: the rule list needs arrays`},
			{`{"l":[{"id":1,"n":"1"}]}`, `{"l":[{"id":1,"n":"2"}]}`, `{"l":[{"id":1,"n":"2"}]}`, `refused: l.1.n: the rule sum needs numbers`},
			{`{"l":[{"id":1,"n":"1"}]}`, `{"l":[{"id":1,"n":2}]}`, `{"l":[{"id":1,"n":3}]}`, `refused: l.1.n: the rule sum needs numbers`},
			{`{}`, `{"other":[{"id":1}]}`, `{"other":[{"id":2}]}`, `refused: other: both sides changed the array at index 0; use the rule "list by FIELD"`},

			{`{"to":{"a":1,"b":1}}`, `{"to":{"a":2,"b":1}}`, `{"to":{"a":1,"b":2}}`, `{"to":{"a":1,"b":2}}`},
			{`{"to":{"a":1,"b":1}}`, noValue, `{"to":{"a":1,"b":2}}`, `{"to":{"a":1,"b":2}}`},

			{`{"state":"m"}`, `{"state":"z"}`, `{"state":"a"}`, `{"state":"a"}`},
			{`{"state":"m"}`, `{"state":"a"}`, `{"state":"m","x":1}`, `{"state":"a","x":1}`},
			{`{"state":"m"}`, `{"state":"z"}`, `{}`, `{}`},
			{`{"state":"m"}`, `{"state":"z"}`, noValue, `{"state":"z"}`},
			{``, `{"state":"z","x":1}`, `{"state":null}`, `{"state":null,"x":1}`},
			{``, `{"state":"z"}`, `{}`, `refused: state: without a common ancestor`},
			{`{}`, `{"pos":{"a":1,"at":10}}`, `{"pos":{"a":2,"at":9}}`, `{"pos":{"a":1,"at":10}}`},
			{`{}`, `{"pos":{"at":1}}`, `{"pos":{"a":1}}`, `refused: pos: the rule needs objects`},

			{`{"note":"a\nb\nc"}`, `{"note":"A\nb\nc"}`, `{"note":"a\nb\nC"}`, `{"note":"A\nb\nC"}`},
			{`{"note":"a\nb"}`, `{"note":"a\nx"}`, `{"note":"a\ny"}`, `refused: note: both sides edited the text at line 2`},
			{``, `{"note":"a\nb\nc"}`, `{"note":"a\nc"}`, `{"note":"a\nb\nc"}`},
			{``, `{"note":"a"}`, `{"note":"b"}`, `refused: note: different texts`},

			{``, `{"at":1700000000}`, `{"at":"2020-01-01"}`, `refused: at: the rule needs two numbers`},
			{``, `{"at":"soon"}`, `{"at":"2020-01-01"}`, `refused: at: the rule needs two numbers`},
			{``, `{"x":"2026-03-01T12:00:00Z"}`, `{"x":"2026-03-01T12:00:00.5Z"}`, `{"x":"2026-03-01T12:00:00.5Z"}`},
		},
		shopRules: {
			{`{"tags":[2,1,1]}`, `{"a":1,"tags":[2,1,1]}`, `{"b":1,"tags":[2,1,1]}`, `{"a":1,"b":1,"tags":[2,1,1]}`},
			{`{}`, `{"items":{"tea":{"n":1,"p":5}}}`, `{"items":{"tea":{"n":2,"p":5}}}`, `refused: items.tea: both sides added this object`},
			{`{}`, `{"items":"none"}`, `{"items":{"tea":1}}`, `refused: items: there are rules for its fields`},
			{`{"items":[1]}`, `{"items":[2]}`, `{"items":[3]}`, `refused: items: there are rules for its fields`},
		},
		`{"items":"sum"}`: {{noValue, `{"items":{"a":1,"b":1}}`, `{"items":{"a":1,"b":1}}`, `{"items":{"a":2,"b":2}}`}},
		`"sum"`:           {{noValue, `{"a":1,"b":1}`, `{"a":1,"b":1}`, `{"a":2,"b":2}`}},
		`{"*":"changed","l.*.n":"sum","m":"changed"}`: {
			{`{"l":[{"n":1}]}`, `{"l":[{"n":2}]}`, `{"l":[{"n":2}]}`, `refused: l: this array needs the rule`},
			{`{}`, `{"m":[{"n":1}]}`, `{"m":[{"n":2}]}`, `refused: m: both sides changed the array`},
		},
		`{"*":"latest","a.n":"sum"}`:      {{`{}`, `{"a":{"n":1,"s":2}}`, `{"a":{"n":1,"s":1}}`, `{"a":{"n":2,"s":1}}`}},
		`{"$":"list by sku","*.*":"sum"}`: {{`[]`, `[{"SKU":4,"n":1}]`, `[{"SKU":4,"n":1}]`, `[{"SKU":4,"n":2}]`}},
		`{"n":"min","[\"N\"]":"sum","[\"\"][\"a.\\\"\"]":"sum","\\$":"sum"}`: {
			{`{}`, `{"":{"a.\"":1},"$":1,"N":1,"n":1}`, `{"":{"a.\"":2},"$":2,"N":2,"n":2}`, `{"":{"a.\"":3},"$":3,"N":3,"n":1}`},
		},
	} {
		m := loadAny(t, r, rules)
		for _, c := range cases {
			if got := mergeInOrder(t, m, c.o, c.a, c.b); !strings.HasPrefix(got, c.want) {
				t.Errorf("%s: merge(%s; %s, %s) = %s, want %s", rules, c.o, c.a, c.b, got, c.want)
			}
		}
	}
}

func TestTimestampOrder(t *testing.T) {
	m := loadAny(t, newRuntime(t), `"max"`)
	layouts := []string{time.RFC3339Nano, "2006-01-02 15:04:05.000000 -0700", "2006-01-02t15:04:05,000-07:00"}
	rapid.Check(t, func(t *rapid.T) {
		d := jsonGen{t}
		format := func(at time.Time) string {
			return fmt.Sprintf("%q", at.In(time.FixedZone("", (d.upTo(96)-48)*900)).Format(d.oneOf(layouts)))
		}
		for month := range 12 {
			early := time.Date(1900+d.upTo(200), time.Month(month), 1, 0, 0, 0, d.upTo(999)*1e6, time.UTC)
			a, b := format(early), format(early.Add(time.Millisecond<<d.upTo(30)))
			if got := mergeInOrder(t, m, "", a, b); got != b {
				t.Fatalf("max(%s, %s) = %s", a, b, got)
			}
		}
	})
}
