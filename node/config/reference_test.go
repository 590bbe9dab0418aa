package config

import (
	"fmt"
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
	for page, blocks := range map[string]map[string]string{
		"limits.md":           {"limits": renderLimits(t)},
		"keyspace-options.md": {"options": renderKeyspaceOptions()},
	} {
		if err := refpage.Check("../../docs/reference/"+page, blocks, *rewrite); err != nil {
			t.Error(err)
		}
	}
}

// renderLimits returns a table of defaults and ranges, and a section for each limit.
func renderLimits(t *testing.T) string {
	defaults, comments := DefaultLimits(), limitComments(t)
	var table, sections strings.Builder
	table.WriteString(refpage.Header("limit", "default", "range"))
	for _, row := range defaults.table() {
		format := row.format
		if row.unit == duration {
			format = func(v int64) string { return schema.TTL(v).String() }
		}
		comment := comments[row.key]
		if comment == "" {
			t.Errorf("the field of the limit %s has no comment", row.key)
		}
		link := fmt.Sprintf("[`%s`](#%[1]s)", row.key)
		table.WriteString(refpage.Row(link, format(row.value), format(row.lo)+" to "+format(row.hi)))
		fmt.Fprintf(&sections, "\n### %s\n\n%s", row.key, comment)
	}
	return table.String() + sections.String()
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
