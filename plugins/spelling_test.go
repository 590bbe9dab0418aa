package plugins_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// spelled replaces each placeholder in a case: JS, GO and PY are one instant, and LATER is another.
var spelled = strings.NewReplacer(
	"JS", `"2026-03-05T10:00:00.120Z"`, "GO", `"2026-03-05T10:00:00.12Z"`, "PY", `"2026-03-05T11:00:00.120000+01:00"`,
	"NANOS", `"2026-03-05T10:00:00.120456789Z"`, "EARLIER", `"2026-03-01T00:00:00Z"`, "LATER", `"2026-04-01T00:00:00Z"`,
).Replace

const spellingRules = `{"l":"list","l.*.n":"sum","log":"list by at","s":"set","w":"whole","last":"latest","max":"max","m.*":"sum","n":"sum"}`

func TestRespelledSideLoses(t *testing.T) {
	r := newRuntime(t)
	for name, cases := range map[string][]struct{ o, a, b, want string }{
		spellingRules: {
			{`{"x":JS}`, `{"x":EARLIER}`, `{"x":GO}`, `{"x":EARLIER}`},
			{`{"max":JS}`, `{"max":EARLIER}`, `{"max":PY}`, `{"max":EARLIER}`},
			{`{"last":JS}`, `{"last":EARLIER}`, `{"last":PY}`, `{"last":EARLIER}`},
			{`{"last":NANOS}`, `{"last":EARLIER}`, `{"last":JS}`, `{"last":EARLIER}`},
			{`{"last":JS}`, `{"last":EARLIER}`, `{"last":NANOS}`, `{"last":NANOS}`},
			{`{"last":JS}`, `{"last":EARLIER}`, `{"last":"2026-03-05T10:00:00.100Z"}`, `{"last":"2026-03-05T10:00:00.100Z"}`},
			{`{"last":JS}`, `{"last":PY}`, `{"last":GO}`, `{"last":GO}`},
			{`{}`, `{"last":"ann"}`, `{"last":null}`, `{"last":"ann"}`},
			{`{"last":null}`, `{"last":"ann"}`, `{}`, `{"last":"ann"}`},
			{`{"last":"bo"}`, `{"last":"ann"}`, `{"last":null}`, `{"last":null}`},
			{`{}`, `{"last":"ann"}`, `{"last":""}`, `{"last":"ann"}`},
			{`{"w":{"a":5}}`, `{"w":{"a":1}}`, `{"w":{"a":5,"b":null}}`, `{"w":{"a":1}}`},
			{`{"x":JS}`, `{}`, `{"x":GO}`, `{}`},
			{`{"x":{}}`, `{}`, `{"x":[]}`, `{}`},
			{`{}`, `{"n":null}`, `{"n":[]}`, `{"n":[]}`},
			{`{"x":JS,"y":1}`, `{"x":JS,"y":2}`, `{"x":PY,"y":1,"z":[]}`, `{"x":PY,"y":2,"z":[]}`},
			{`{"x":JS,"l":[{"id":1,"at":JS}]}`, noValue, `{"x":GO,"l":[{"id":1,"at":GO}],"z":null}`, noValue},
			{`{"x":1,"y":1}`, noValue, `{"x":1,"z":null}`, noValue},

			{`{"l":[{"id":1,"at":JS},{"id":2}]}`, `{"l":[{"id":2}]}`, `{"l":[{"id":1,"at":GO},{"id":2,"x":[]}]}`, `{"l":[{"id":2,"x":[]}]}`},
			{`{"l":[{"id":1,"x":{}}]}`, `{"l":[]}`, `{"l":[{"id":1,"x":[],"y":null}]}`, `{"l":[]}`},
			{`{"l":[{"id":1,"at":JS,"n":2}]}`, `{"l":[]}`, `{"l":[{"id":1,"at":GO,"n":3}]}`, `{"l":[{"at":GO,"id":1,"n":1}]}`},
			{`{"l":[{"id":1}]}`, `{"l":{}}`, `{"l":[{"id":1},{"id":2}]}`, `{"l":[{"id":2}]}`},
			{`{"l":[{"at":JS},{"x":1}]}`, `{"l":[{"x":1}]}`, `{"l":[{"at":GO},{"x":1},{"id":1}]}`, `{"l":[{"x":1},{"id":1}]}`},
			{`{"l":[{"at":JS}]}`, `{"l":[{"at":PY}]}`, `{"l":[{"at":GO}]}`, `{"l":[{"at":JS}]}`},
			{`{"log":[{"at":JS}]}`, `{"log":[]}`, `{"log":[{"at":GO},{"at":LATER}]}`, `{"log":[{"at":LATER}]}`},
			{`{"log":[{"at":JS}]}`, `{"log":[{"at":JS,"x":1}]}`, `{"log":[{"at":GO}]}`, `{"log":[{"at":GO,"x":1}]}`},

			{`{"s":[JS,1]}`, `{"s":[1]}`, `{"s":[1,2,GO]}`, `{"s":[1,2]}`},
			{`{"s":[NANOS,1]}`, `{"s":[1]}`, `{"s":[1,2,JS]}`, `{"s":[1,2]}`},
			{`{"s":[JS]}`, `{"s":[PY,1]}`, `{"s":[GO,2]}`, `{"s":[JS,1,2]}`},
			{`{"s":[JS]}`, `{"s":[JS,1]}`, `{"s":[GO,2]}`, `{"s":[GO,1,2]}`},
			{`{"x":[JS,1,2]}`, `{"x":[1,2]}`, `{"x":[GO,1,2,3]}`, `{"x":[1,2,3]}`},
			{`{"x":[JS,1,2]}`, `{"x":[JS,0,2]}`, `{"x":[GO,1,2,3]}`, `{"x":[JS,0,2,3]}`},
			{`{"x":[JS,1,2]}`, `{"x":[1,2]}`, `{"x":[1,2,GO]}`, `refused: x: one side moved an element`},

			{`{"m":{"a":1}}`, `{"m":[]}`, `{"m":{"a":1,"b":1}}`, `{"m":{"b":1}}`},
			{`{"m":[]}`, `{"m":{"a":1}}`, `{"m":{"a":1}}`, `{"m":{"a":2}}`},
			{`{"x":1}`, `[]`, `{"x":1,"y":1}`, `{"y":1}`},
			{``, `{"m":[],"l":{}}`, `{"m":{"a":1},"l":[{"id":1}]}`, `{"l":[{"id":1}],"m":{"a":1}}`},
		},
		"json-merge": {{`{"x":JS,"y":{"a":1}}`, `{"y":[]}`, `{"x":GO,"y":{"a":1,"b":1}}`, `{"y":{"b":1}}`}},
		"json-union": {{`{"x":[JS,1]}`, `{"x":[1]}`, `{"x":[GO,1,2]}`, `{"x":[1,2]}`}},
		"set-union":  {{`[{"a":1},2]`, `[2]`, `[{"a":1,"b":null},2,3]`, `[2,3]`}},
		"cart": {
			{`{"items":{"a":1}}`, `{"items":[]}`, `{"items":{"a":1,"b":1}}`, `{"items":{"b":1}}`},
			{`{"items":{"a":1}}`, `{"items":null}`, `{"items":{"a":1,"b":1}}`, `{"items":{"b":1}}`},
		},
		"or-set":     {{``, `{"adds":[],"removes":null}`, `{"adds":{"a":["1"]}}`, `{"adds":{"a":["1"]},"removes":[]}`}},
		"pn-counter": {{``, `{"n":[],"p":{"a":1}}`, `{"n":null,"p":{"b":1}}`, `{"n":{},"p":{"a":1,"b":1}}`}},
	} {
		m := loadAny(t, r, name)
		for _, c := range cases {
			if got := mergeInOrder(t, m, spelled(c.o), spelled(c.a), spelled(c.b)); !strings.HasPrefix(got, spelled(c.want)) {
				t.Errorf("%s: merge(%s; %s, %s) = %s, want %s", name, c.o, c.a, c.b, got, c.want)
			}
		}
	}
}

// record has each kind of field that a library may respell. Decoding it into Go types undoes all spellings.
type record struct {
	ID    int            `json:"id"`
	At    instant        `json:"at"`
	Owner string         `json:"last,omitempty"`
	Times []instant      `json:"s,omitempty"`
	Steps []instant      `json:"x,omitempty"`
	List  []record       `json:"l,omitempty"`
	Stock map[string]int `json:"m,omitempty"`
}

// instant counts days, and is written as a timestamp with milliseconds.
type instant int

func (i instant) time() time.Time { return time.UnixMilli(int64(i)*86_400_000 + 120).UTC() }

func (i instant) MarshalJSON() ([]byte, error) {
	return json.Marshal(i.time().Format("2006-01-02T15:04:05.000Z"))
}

func (i *instant) UnmarshalJSON(text []byte) error {
	var t time.Time
	err := t.UnmarshalJSON(text)
	*i = instant(t.Unix() / 86_400)
	return err
}

// respell writes r as some other library might.
func (r record) respell(d jsonGen) string {
	at := func(i instant) string {
		zone := time.FixedZone("", d.upTo(2)*3600)
		return fmt.Sprintf("%q", i.time().In(zone).Format(d.oneOf([]string{time.RFC3339Nano, "2006-01-02T15:04:05.000000-07:00"})))
	}
	fields := []string{fmt.Sprintf(`"id":%d,"at":%s`, r.ID, at(r.At))}
	add := func(name, text string) {
		if len(text) <= 2 || text == "null" {
			text = d.oneOf([]string{"", "null", "[]", "{}"})
		}
		if text != "" {
			fields = append(fields, fmt.Sprintf("%q:%s", name, text))
		}
	}
	var times, steps, list []string
	for _, i := range r.Times {
		times = append(times, at(i))
	}
	for _, i := range r.Steps {
		steps = append(steps, at(i))
	}
	for _, entry := range r.List {
		list = append(list, entry.respell(d))
	}
	add("last", fmt.Sprintf("%q", r.Owner))
	add("s", "["+strings.Join(times, ",")+"]")
	add("x", "["+strings.Join(steps, ",")+"]")
	add("l", "["+strings.Join(list, ",")+"]")
	add("m", marshal(d.T, r.Stock))
	return "{" + strings.Join(fields, ",") + "}"
}

// edited returns r with random changes. Each new time and id is taken from next.
func (r record) edited(d jsonGen, next *int, depth int) record {
	fresh := func() int { *next++; return *next }
	changes := func() bool { return d.upTo(3) == 0 }
	editTimes := func(times []instant) []instant {
		times = slices.DeleteFunc(slices.Clone(times), func(instant) bool { return changes() })
		for changes() && len(times) < 5 {
			times = append(times, instant(fresh()))
		}
		return times
	}
	out := record{ID: r.ID, At: r.At, Owner: r.Owner, Times: editTimes(r.Times), Steps: editTimes(r.Steps), Stock: map[string]int{}}
	if len(out.Steps) == 0 { // the default rule tells a removed array from an emptied one
		out.Steps = []instant{instant(fresh())}
	}
	if changes() {
		out.At = instant(fresh())
	}
	if changes() {
		out.Owner = fmt.Sprint("user", fresh())
	}
	for _, sku := range []string{"mug", "tea"} {
		if n := r.Stock[sku] + d.upTo(1); n > 0 && !changes() {
			out.Stock[sku] = n
		}
	}
	for _, entry := range r.List {
		switch d.upTo(2) {
		case 0:
			out.List = append(out.List, entry)
		case 1:
			out.List = append(out.List, entry.edited(d, next, depth+1))
		}
	}
	if depth == 0 && d.upTo(1) == 0 {
		out.List = append(out.List, record{ID: fresh()}.edited(d, next, 1))
	}
	return out
}

// A merge must give the same data whichever way its inputs are spelled.
func TestSpellingDoesNotChangeAMerge(t *testing.T) {
	m := loadAny(t, newRuntime(t), `{"l":"list","l.*.s":"set","l.*.last":"latest","l.*.m.*":"sum","s":"set","last":"latest","m.*":"sum"}`)
	rapid.Check(t, func(t *rapid.T) {
		d, next := jsonGen{t}, 0
		o := record{}.edited(d, &next, 0).edited(d, &next, 0).edited(d, &next, 0)
		a, b := o.edited(d, &next, 0), o.edited(d, &next, 0)
		data := func(text string) string {
			for _, name := range []string{"last", "s", "x", "l", "m"} {
				text = strings.NewReplacer(`"`+name+`":[]`, `"`+name+`":null`, `"`+name+`":{}`, `"`+name+`":null`).Replace(text)
			}
			r := unmarshal[record](t, text)
			for _, entry := range append(r.List, r) {
				slices.Sort(entry.Times)
			}
			return marshal(t, r)
		}
		want := mergeInOrder(t, m, marshal(t, o), marshal(t, a), marshal(t, b))
		if strings.HasPrefix(want, "refused") {
			t.Skip("the edits of an array overlap")
		}
		in := []string{o.respell(d), a.respell(d), b.respell(d)}
		if got := mergeInOrder(t, m, in[0], in[1], in[2]); strings.HasPrefix(got, "refused") || data(got) != data(want) {
			t.Fatalf("merge of %s\n got %s\nwant %s", strings.Join(in, "\n"), got, want)
		}
	})
}
