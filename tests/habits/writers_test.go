package habits

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"unicode/utf16"
)

type object = map[string]any

// style is the way in which a client spells JSON.
type style struct {
	// order has the names that do not come in sorted order.
	order                       []string
	comma, colon                string
	escapesUnicode, escapesHTML bool
	// printsFloats writes 2 as 2.0.
	printsFloats bool
}

// javaScript has the order of the application's declarations, which the scripts have too.
func javaScript() style {
	return style{order: strings.Fields("title done size effort priority name by theme font"), comma: ",", colon: ":"}
}

func randomStyle(r *rand.Rand) style {
	python := style{order: javaScript().order, comma: ", ", colon: ": ", escapesUnicode: true, printsFloats: true}
	shuffled := python
	shuffled.order = append(javaScript().order, taskIDs()...)
	r.Shuffle(len(shuffled.order), func(i, k int) { shuffled.order[i], shuffled.order[k] = shuffled.order[k], shuffled.order[i] })
	golang := style{comma: ",", colon: ":", escapesHTML: true}
	return pick(r, javaScript(), python, shuffled, golang)
}

func (s style) spell(v any) string {
	var parts []string
	switch v := v.(type) {
	case object:
		byOrder := func(a, b string) int {
			return cmp.Or(slices.Index(s.order, a)-slices.Index(s.order, b), cmp.Compare(a, b))
		}
		for _, name := range slices.SortedFunc(maps.Keys(v), byOrder) {
			parts = append(parts, s.spell(name)+s.colon+s.spell(v[name]))
		}
		return "{" + strings.Join(parts, s.comma) + "}"
	case []any:
		for _, element := range v {
			parts = append(parts, s.spell(element))
		}
		return "[" + strings.Join(parts, s.comma) + "]"
	case string:
		return s.quote(v)
	case float64:
		if s.printsFloats {
			return fmt.Sprintf("%.1f", v)
		}
	case nil:
		return "null"
	}
	return fmt.Sprint(v)
}

func (s style) quote(text string) string {
	var b strings.Builder
	for _, c := range text {
		switch {
		case c == '"':
			b.WriteString(`\"`)
		case (s.escapesUnicode && c > '~') || (s.escapesHTML && strings.ContainsRune("<>&", c)):
			for _, unit := range utf16.Encode([]rune{c}) {
				fmt.Fprintf(&b, `\u%04x`, unit)
			}
		default:
			b.WriteRune(c)
		}
	}
	return `"` + b.String() + `"`
}

// dataOf decodes a text that the test or a resolver has written. It returns nil for no text.
func dataOf(text []byte) (v any) {
	if err := json.Unmarshal(text, &v); err != nil && text != nil {
		panic(fmt.Sprintf("%q: %v", text, err))
	}
	return v
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// Each field has few values, so that writers often have equal data.

func taskIDs() []string { return []string{"a", "z", "é", "10", "9", "<b>", "😀"} }

func randomTask(r *rand.Rand) object {
	return object{"title": pick(r, "", "", `café "<&>"`), "done": r.IntN(3) == 0, "size": pick(r, 1, 1, 2.5)}
}

func randomTag(r *rand.Rand) object {
	return object{"name": pick(r, "süß", "a&b"), "by": pick(r, "ann", "bob")}
}

func newDocument(habit string) object {
	return object{"habit": habit, "tasks": object{}, "tags": []any{}, "prefs": object{"theme": "light", "font": 12.0}}
}

func edit(r *rand.Rand, doc object) {
	tasks, tags := doc["tasks"].(object), doc["tags"].([]any)
	switch r.IntN(7) {
	case 0:
		delete(tasks, pick(r, taskIDs()...))
	case 1:
		doc["tags"] = append(tags, randomTag(r))
	case 2:
		doc["tags"] = tags[min(1, len(tags)):]
	case 3:
		doc["prefs"] = object{"theme": pick(r, "light", "dark"), "font": pick(r, 12, 14.5)}
	default:
		tasks[pick(r, taskIDs()...)] = randomTask(r)
	}
}
