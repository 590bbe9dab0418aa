package valuediff

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"dynamo/node/model/causal"
	"dynamo/node/model/valuediff/yjs"
)

// absent marks a missing field or document. JSON null is nil.
type absent struct{}

// compactJSON returns b without white space, or false if it is too large or not JSON. The content
// type is not considered, because clients such as curl send JSON under other types.
func compactJSON(b []byte) (string, bool) {
	var out bytes.Buffer
	if len(b) > maxJSONBytes || !utf8.Valid(b) || json.Compact(&out, bytes.TrimPrefix(b, []byte("\ufeff"))) != nil {
		return "", false
	}
	return out.String(), true
}

func parse(v causal.Value) (doc any, ok bool) {
	if v.Deleted {
		return absent{}, true
	}
	text, ok := compactJSON(v.Bytes)
	if !ok {
		return nil, false
	}
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber() // keeps all digits
	err := d.Decode(&doc)
	return doc, err == nil
}

// encode returns JSON with sorted fields, or "" for absent.
func encode(v any) string {
	switch v := v.(type) {
	case absent:
		return ""
	case json.Number:
		return string(v)
	}
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(v) // cannot fail for a decoded value
	return strings.TrimSuffix(b.String(), "\n")
}

// documents adds the differences of two values if both are JSON, and reports whether they are.
func (d *differ) documents(before, after causal.Value) bool {
	a, okA := parse(before)
	b, okB := parse(after)
	if okA && okB {
		d.values("", a, b)
	}
	return okA && okB
}

// yjsContent returns the content of v if it is a Yjs document. A tombstone is absent.
func yjsContent(v causal.Value) (doc any, ok bool) {
	if v.Deleted {
		return absent{}, true
	}
	if len(v.Bytes) > maxJSONBytes {
		return nil, false
	}
	return yjs.Content(v.Bytes)
}

// yjsDocuments adds the differences in the content of two Yjs documents, and reports whether there
// are any. Documents with equal content may still differ, for example in their formats.
func (d *differ) yjsDocuments(before, after causal.Value) bool {
	a, okA := yjsContent(before)
	b, okB := yjsContent(after)
	count := len(d.found)
	if okA && okB {
		d.values("", a, b)
	}
	return len(d.found) > count
}

func (d *differ) values(path string, before, after any) {
	switch b := after.(type) {
	case json.Number, bool, nil:
		if before == after {
			return
		}
	case map[string]any:
		if a, ok := before.(map[string]any); ok || (before == absent{} && len(b) > 0) {
			d.objects(path, a, b)
			return
		}
	case []any:
		if a, ok := before.([]any); ok && (isEqual(a, b) || d.entries(path, a, b) || d.arrays(path, a, b)) {
			return
		}
	case string:
		if before == after {
			return
		}
		if a, ok := before.(string); ok && max(len(a), len(b)) > excerptBytes {
			d.text(path, []byte(a), []byte(b))
			return
		}
	}
	if a, b := encode(before), encode(after); a != b {
		d.add(path, clip(a, excerptBytes), clip(b, excerptBytes))
	}
}

// isEqual compares decoded values without allocating.
func isEqual(before, after any) bool {
	switch b := after.(type) {
	case map[string]any:
		a, ok := before.(map[string]any)
		return ok && maps.EqualFunc(a, b, isEqual)
	case []any:
		a, ok := before.([]any)
		return ok && slices.EqualFunc(a, b, isEqual)
	}
	return before == after
}

func (d *differ) objects(path string, before, after map[string]any) {
	if path != "" {
		path += "."
	}
	names := slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(after))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		segment := name
		if name == "" || strings.ContainsAny(name, `."[ `) {
			segment = strconv.Quote(name)
		}
		d.values(clip(path+segment, excerptBytes), field(before, name), field(after, name))
	}
}

func field(object map[string]any, name string) any {
	if v, ok := object[name]; ok {
		return v
	}
	return absent{}
}

// arrays adds the removed and the inserted elements, and reports whether there are any.
func (d *differ) arrays(path string, before, after []any) bool {
	a, b := encodeEach(before), encodeEach(after)
	removed, inserted := subtract(a, b), subtract(b, a)
	for _, e := range removed {
		d.add(path+"[]", clip(e, excerptBytes), "")
	}
	for _, e := range inserted {
		d.add(path+"[]", "", clip(e, excerptBytes))
	}
	return len(removed)+len(inserted) > 0
}

func encodeEach(values []any) []string {
	encoded := make([]string, len(values))
	for i, v := range values {
		encoded[i] = encode(v)
	}
	return encoded
}

// subtract returns the multiset a - b.
func subtract(a, b []string) (rest []string) {
	counts := make(map[string]int)
	for _, e := range b {
		counts[e]++
	}
	for _, e := range a {
		counts[e]--
		if counts[e] < 0 {
			rest = append(rest, e)
		}
	}
	return rest
}
