package config

import (
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/internal/refpage"
	"dynamo/node/schema"
)

func TestReference(t *testing.T) {
	blocks := map[string]string{"limits": renderLimits(t), "options": renderKeyspaceOptions()}
	assert.OK(t, refpage.Check("../../docs/reference/configuration.md", blocks, *rewrite))
}

// renderLimits returns the table of all limits.
func renderLimits(t *testing.T) string {
	defaults, comments := DefaultLimits(), limitComments(t)
	tuningAdvice := regexp.MustCompile(` Too (small|large): .*`)
	var table strings.Builder
	table.WriteString(refpage.Header("limit", "default", "range", "meaning"))
	for _, row := range defaults.table() {
		format := row.format
		if row.unit == duration {
			format = func(v int64) string { return schema.TTL(v).String() }
		}
		name := "`" + row.key + "`"
		meaning, found := strings.CutPrefix(comments[row.key], name+" ")
		if !found {
			t.Fatalf("the field of the limit %s needs a comment that starts with its name", row.key)
		}
		meaning = strings.TrimPrefix(strings.Join(strings.Fields(meaning), " "), "is ")
		meaning = tuningAdvice.ReplaceAllString(meaning, "")
		meaning = strings.ToUpper(meaning[:1]) + meaning[1:]
		table.WriteString(refpage.Row(name, format(row.value), format(row.lo)+" to "+format(row.hi), meaning))
	}
	return table.String()
}

// limitComments returns the comments of the fields of Limits as Markdown, by key. The names of fields in
// them are replaced by their keys.
func limitComments(t *testing.T) map[string]string {
	file, err := parser.ParseFile(token.NewFileSet(), "limits.go", nil, parser.ParseComments)
	assert.OK(t, err)
	var fields []*ast.Field
	for n := range ast.Preorder(file) {
		if spec, ok := n.(*ast.TypeSpec); ok && spec.Name.Name == "Limits" {
			fields = spec.Type.(*ast.StructType).Fields.List
		}
	}
	wordBoundary := regexp.MustCompile(`([a-z])([A-Z])`)
	key := func(f *ast.Field) string {
		return strings.ToLower(wordBoundary.ReplaceAllString(f.Names[0].Name, "${1}_${2}"))
	}
	var renames []string
	for _, f := range fields {
		renames = append(renames, f.Names[0].Name, key(f))
	}
	comments := make(map[string]string)
	for _, f := range fields {
		comments[key(f)] = refpage.Text(strings.NewReplacer(renames...).Replace(f.Doc.Text()))
	}
	return comments
}

func renderKeyspaceOptions() string {
	// These defaults depend on the cluster or on the keyspace.
	derived := map[string]string{
		"n": "`replication.n`", "r": "`replication.r`", "w": "`replication.w`",
		"max_value_bytes": "`limits.max_value_bytes`",
		"conflict":        "`siblings`; `lww` for the keyspace `default`",
	}
	k := Builtin("data").NewKeyspace("new")
	var table strings.Builder
	table.WriteString(refpage.Header("option", "meaning", "default"))
	for _, o := range KeyspaceOptions() {
		value := "`" + o.Get(k) + "`"
		if o.Automatic(k) {
			value += ", [until a resolver needs it](#" + o.Name + ")"
		}
		if text, ok := derived[o.Name]; ok {
			value = text
		}
		help := refpage.Text(strings.ReplaceAll(o.Help, "`", "")) // backquotes name the value of the flag
		for _, v := range o.Values {
			help = regexp.MustCompile(`\b`+v+`\b`).ReplaceAllString(help, "`$0`")
		}
		table.WriteString(refpage.Row("`"+o.Name+"`", help, value))
	}
	return table.String()
}
