package versions

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"time"

	"dynamo/node/cluster"
	"dynamo/node/schema"
	"dynamo/resolver"
	"dynamo/resolver/laws"
)

const (
	// The size probe starts at probeStartBytes and doubles the size, for at most probeTimeout.
	probeStartBytes = 8 << 10
	probeTimeout    = 4 * time.Second
)

// probeMaxSize finds the largest size at which two values merge within the limits, by enlarging
// samples or stored values until a merge fails. It returns nil if there is no value to enlarge or
// the module rejects the enlarged values.
func (r *Resolvers) probeMaxSize(ctx context.Context, ks cluster.Keyspace, m *resolver.Module, u schema.Upload) *schema.ResolverFits {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	values, err := laws.SamplesOf(u.Module, m)
	if err != nil {
		return nil // the law check reports this error
	}
	values = append(slices.Clone(u.Samples), values...)
	for _, c := range r.settings.Conflicts(r.settings.Catalog.View(), ks) {
		for _, v := range c.Versions {
			values = append(values, v.Bytes)
		}
	}
	slices.SortStableFunc(values, func(a, b []byte) int { return len(b) - len(a) })
	for _, v := range values {
		if out := measure(ctx, m, ks, v); out != nil {
			return out
		}
	}
	return nil
}

func measure(ctx context.Context, m *resolver.Module, ks cluster.Keyspace, value []byte) (out *schema.ResolverFits) {
	for size := min(probeStartBytes, ks.MaxValueBytes); ; size = min(2*size, ks.MaxValueBytes) {
		req := resolver.Request{Keyspace: ks.Name, Key: []byte("size")}
		for i, salt := range []string{"a", "b"} {
			b := enlargeJSON(value, size, salt)
			if b == nil {
				return out
			}
			req.Siblings = append(req.Siblings, resolver.Sibling{Value: b, ContentType: "application/json", TimeMs: uint64(i + 1)})
		}
		_, _, err := m.Merge(ctx, req, ks.MaxValueBytes)
		switch code := resolver.CodeOf(err); code {
		case "":
			out = &schema.ResolverFits{Bytes: size}
		case resolver.CodeFuel, resolver.CodeMemory, resolver.CodeStack, resolver.CodeTimeout, resolver.CodeOversize:
			if out == nil {
				out = &schema.ResolverFits{}
			}
			out.Limit = string(code)
			return out
		default: // rejected by the module, or the probe timed out
			return out
		}
		if size == ks.MaxValueBytes {
			return out
		}
	}
}

// enlargeJSON grows a JSON value to almost size bytes by extending its largest array, or else its
// innermost object. New members are copies of existing ones with different strings and numbers. It
// returns nil if the value has no container to extend.
func enlargeJSON(value []byte, size int, salt string) []byte {
	d := json.NewDecoder(bytes.NewReader(value))
	d.UseNumber()
	var root any
	if d.Decode(&root) != nil || d.More() {
		return nil
	}
	var g growthTarget
	g.find(root, 0, func(v any) { root = v })
	templates := memberTemplates(g.old)
	if templates == nil {
		return nil
	}
	old := encoded(g.old)
	longer, end := make([]byte, 0, size), old[len(old)-1]
	longer = append(longer, old[:len(old)-1]...)
	limit := size - len(value) + len(old) - 1
	for i := 0; ; i++ {
		before := len(longer)
		longer = templates[i%len(templates)].append(append(longer, ','), salt, i)
		if len(longer) > limit {
			longer = append(longer[:before], end)
			break
		}
	}
	// Find the container's offset by encoding the document with two different digits in its place.
	g.set(json.Number("0"))
	whole := encoded(root)
	g.set(json.Number("1"))
	at := 0
	for other := encoded(root); whole[at] == other[at]; {
		at++
	}
	return slices.Concat(whole[:at], longer, whole[at+1:])
}

// jsonTemplate is an encoded JSON value, split at the places where its copies differ. The append
// method fills the gap between consecutive parts with a string suffix or a number.
type jsonTemplate struct {
	parts [][]byte
	texts []bool // per gap: true for a string suffix, false for a number
}

// memberTemplates returns a template for each member of an array or object, or nil for other
// values.
func memberTemplates(container any) []jsonTemplate {
	var out []jsonTemplate
	switch t := container.(type) {
	case []any:
		for _, v := range t {
			f := jsonTemplate{parts: [][]byte{nil}}
			f.add(v)
			out = append(out, f)
		}
	case map[string]any:
		for _, k := range slices.Sorted(maps.Keys(t)) {
			f := jsonTemplate{parts: [][]byte{nil}}
			f.add(k)
			f.write(":")
			f.add(t[k])
			out = append(out, f)
		}
	}
	return out
}

func (f *jsonTemplate) add(v any) {
	switch t := v.(type) {
	case string:
		b := encoded(t)
		f.write(string(b[:len(b)-1]))
		f.gap(true)
		f.write(`"`)
	case json.Number:
		f.gap(false)
	case []any:
		f.write("[")
		for i, e := range t {
			f.comma(i)
			f.add(e)
		}
		f.write("]")
	case map[string]any:
		f.write("{")
		for i, k := range slices.Sorted(maps.Keys(t)) {
			f.comma(i)
			f.write(string(encoded(k)) + ":")
			f.add(t[k])
		}
		f.write("}")
	default:
		f.write(string(encoded(t)))
	}
}

func (f *jsonTemplate) comma(i int) {
	if i > 0 {
		f.write(",")
	}
}

func (f *jsonTemplate) write(s string) {
	last := len(f.parts) - 1
	f.parts[last] = append(f.parts[last], s...)
}

func (f *jsonTemplate) gap(text bool) {
	f.parts, f.texts = append(f.parts, nil), append(f.texts, text)
}

// append appends the filled-in template to dst. Strings get salt and n as a suffix, and numbers
// become n.
func (f *jsonTemplate) append(dst []byte, salt string, n int) []byte {
	dst = append(dst, f.parts[0]...)
	for i, text := range f.texts {
		if text {
			dst = append(dst, salt...)
		}
		dst = append(strconv.AppendInt(dst, int64(n), 10), f.parts[i+1]...)
	}
	return dst
}

func encoded(v any) []byte {
	b, _ := json.Marshal(v) // it was decoded from JSON
	return b
}

// growthTarget is the container to extend. old is its value, and set replaces it in the document.
type growthTarget struct {
	old  any
	set  func(any)
	rank int
}

// find selects the largest array, or else the innermost object. These are the most likely to be
// collections of similar members rather than records.
func (g *growthTarget) find(v any, depth int, set func(any)) {
	rank := 0
	switch t := v.(type) {
	case []any:
		if len(t) > 0 {
			rank = 1<<20 + len(encoded(t))
		}
	case map[string]any:
		if len(t) > 0 {
			rank = 1 + depth
		}
		for _, k := range slices.Sorted(maps.Keys(t)) {
			g.find(t[k], depth+1, func(kid any) { t[k] = kid })
		}
	}
	if rank > g.rank {
		*g = growthTarget{v, set, rank}
	}
}
