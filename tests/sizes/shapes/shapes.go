// Package shapes checks that code which reads a user's JSON or YAML costs no more than the size of its input
// warrants, whatever the shape of that input. It has one table of shapes, and [Check] sends each through a [Path].
//
// The paths of a node are in tests/sizes, and those of the commands in cmd/dynamo/internal/commands.
package shapes

import (
	"strconv"
	"strings"
)

// Shape generates JSON values of one form.
type Shape struct {
	Name string
	// IsOrdinary marks a shape that a path must accept, unless it is meant to refuse all.
	IsOrdinary bool
	// Value returns JSON of about size bytes. The JSON leaf is at its most remote place, where a comparison finds it last.
	Value func(size int, leaf string) string
}

// Document returns an object of about size bytes with the fields id, n and x. Its versions differ in n and inside x.
func (s Shape) Document(size, version int) string {
	v := strconv.Itoa(version)
	return `{"id":"k","n":` + v + `,"x":` + s.Value(size, v) + `}`
}

const (
	// resolverDepth is almost the deepest nesting that resolvers accept, and jsonDepth that of encoding/json.
	resolverDepth = 60
	jsonDepth     = 9900
)

// All returns the table of shapes.
func All() []Shape {
	return []Shape{
		{Name: "wide", IsOrdinary: true, Value: func(size int, leaf string) string {
			return fields(size, `"Fix the login page before Monday"`, leaf)
		}},
		{Name: "tiny fields", Value: func(size int, leaf string) string { return fields(size, leaf, leaf) }},
		{Name: "repeated name", Value: func(size int, leaf string) string {
			return `{` + fill(size, `"a":`+leaf+`,`) + `"a":` + leaf + `}`
		}},
		{Name: "long name", Value: func(size int, leaf string) string { return `{"` + fill(size, "\x7f") + `":` + leaf + `}` }},
		{Name: "long name above fields", Value: func(size int, leaf string) string {
			return `{"` + fill(size/2, "a") + `":` + fields(size/2, leaf, leaf) + `}`
		}},
		{Name: "long path above fields", Value: func(size int, leaf string) string {
			level := size / 2 / resolverDepth
			name := fill(min(level-len(`{"":}`), 1000), "a") // YAML allows no longer name
			return nest(resolverDepth, `{"`+name+`":`+fill(level-len(name+`{"":}`), " "), fields(size/2, leaf, leaf), `}`)
		}},
		{Name: "deep objects", Value: func(size int, leaf string) string { return chains(size, jsonDepth, `{"a":`, leaf, `}`) }},
		{Name: "deep arrays", Value: func(size int, leaf string) string { return chains(size, jsonDepth, `[`, leaf, `]`) }},
		{Name: "deep lists with IDs", Value: func(size int, leaf string) string {
			return chains(size, jsonDepth/2, `[{"id":1,"a":`, leaf, `}]`)
		}},
		{Name: "many nested objects", Value: func(size int, leaf string) string { return chains(size, resolverDepth, `{"":`, leaf, `}`) }},
		{Name: "too deep", Value: func(size int, leaf string) string { return nest(size/6, `{"a":`, leaf, `}`) }},
		{Name: "tiny numbers", Value: func(size int, leaf string) string { return `[` + fill(size, `0,`) + leaf + `]` }},
		{Name: "empty objects", Value: func(size int, leaf string) string { return `[` + fill(size, `{},`) + `{"a":` + leaf + `}]` }},
		{Name: "empty strings", Value: func(size int, leaf string) string { return `[` + fill(size, `"",`) + leaf + `]` }},
		{Name: "list with IDs", Value: func(size int, leaf string) string {
			return `[` + numbered(size, `{"id":`, `},`) + `{"id":0,"a":` + leaf + `}]`
		}},
		{Name: "escapes", Value: func(size int, _ string) string { return `"` + fill(size, `\u0041\/\n`) + `"` }},
		{Name: "one escape", Value: func(size int, _ string) string { return `"\u0041AAA` + fill(size, `AAAA`) + `"` }},
		{Name: "characters that get escaped", Value: func(size int, _ string) string { return `"` + fill(size, "<\x7f\u2028") + `"` }},
		{Name: "string of spaces", Value: func(size int, _ string) string { return `"` + fill(size, " ") + `1"` }},
		{Name: "padding", Value: func(size int, leaf string) string { return `{"a":` + fill(size, " ") + leaf + `}` }},
		{Name: "long integer", Value: func(size int, _ string) string { return fill(size, "9") }},
		{Name: "long fraction", Value: func(size int, _ string) string { return "0." + fill(size, "3") }},
		{Name: "large exponents", Value: func(size int, leaf string) string { return `[` + fill(size, `1e308,1e-999999,`) + leaf + `]` }},
	}
}

// fill repeats part up to size bytes.
func fill(size int, part string) string { return strings.Repeat(part, size/len(part)) }

// numbered repeats before, a number that counts from 1, and after, up to about size bytes.
func numbered(size int, before, after string) string {
	b := make([]byte, 0, size)
	for i := int64(1); len(b) < size; i++ {
		b = append(strconv.AppendInt(append(b, before...), i, 10), after...)
	}
	return string(b)
}

// fields returns an object in which all fields have the same value, except the last.
func fields(size int, value, last string) string {
	return `{` + numbered(size, `"f`, `":`+value+`,`) + `"z":` + last + `}`
}

func nest(depth int, open, inner, end string) string {
	return strings.Repeat(open, depth) + inner + strings.Repeat(end, depth)
}

// chains returns an object whose fields are nested as deep as size and maxDepth allow.
func chains(size, maxDepth int, open, leaf, end string) string {
	overhead := len(`"f0000":,` + leaf)
	count := 1 + size/(maxDepth*len(open+end)+overhead)
	chain := nest((size/count-overhead)/len(open+end), open, leaf, end)
	var b strings.Builder
	for i := range count - 1 {
		b.WriteString(`"f` + strconv.Itoa(i) + `":` + chain + `,`)
	}
	return `{` + b.String() + `"z":` + chain + `}`
}
