package metrics

import (
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"dynamo/internal/assert"
	"dynamo/internal/refpage"
)

var rewrite = flag.Bool("rewrite", false, "rewrite the page of TestReference")

// blockOf names the block of the page for the metrics that each function defines.
var blockOf = map[string]string{
	"newMetrics": "requests",
	"keyspaces":  "keyspaces",
	"members":    "cluster", "availability": "cluster", "peers": "cluster", "certificates": "cluster", "issuers": "cluster", "backups": "cluster", "log": "cluster",
	"resolvers": "conflicts", "conflicts": "conflicts", "newMarkCounters": "conflicts",
	"votes": "votes",
	"jobs":  "repair", "repair": "repair", "exchanges": "repair",
	"garbageCollection": "garbage collection",
	"store":             "disk", "stall": "disk", "versionLog": "disk", "disk": "disk",
}

// TestReference reads the metrics from the source, because many of them appear in a scrape only
// after a fault or with certain settings.
func TestReference(t *testing.T) {
	paths, err := filepath.Glob("*.go")
	assert.OK(t, err)
	rows := make(map[string][]string)
	for _, path := range append(paths, "../../api/metrics.go") {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
		assert.OK(t, err)
		for _, decl := range file.Decls {
			f, ok := decl.(*ast.FuncDecl)
			if !ok {
				continue
			}
			for _, m := range metricsOf(f) {
				block := blockOf[f.Name.Name]
				if block == "" {
					t.Fatalf("%s: add the function %s to blockOf", path, f.Name)
				}
				if m.name == "" || m.help == "" || slices.Contains(m.labels, "") {
					t.Fatalf("%s: %+v: the name, help and label names must be literals, or constants of %s", path, m, f.Name)
				}
				rows[block] = append(rows[block], m.row())
			}
		}
	}
	blocks := make(map[string]string)
	for block, lines := range rows {
		slices.Sort(lines)
		blocks[block] = refpage.Header("metric", "type", "meaning") + strings.Join(slices.Compact(lines), "")
	}
	assert.OK(t, refpage.Check("../../../docs/reference/metrics.md", blocks, *rewrite))
}

type metric struct {
	name, kind, help string
	labels           []string
}

func (m metric) row() string {
	series := "dynamo_" + m.name
	if len(m.labels) > 0 {
		series += "{" + strings.Join(m.labels, ",") + "}"
	}
	return refpage.Row("`"+series+"`", m.kind, refpage.Text(m.help))
}

// metricsOf returns a metric for each call in f of a method of sink, or of a constructor of package prometheus.
func metricsOf(f *ast.FuncDecl) []metric {
	sinkKinds := map[string]string{"counter": "counter", "seconds": "counter", "gauge": "gauge"}
	var found []metric
	for n := range ast.Preorder(f) {
		call, ok := n.(*ast.CallExpr)
		if !ok || len(call.Args) == 0 {
			continue
		}
		if kind := sinkKinds[selected(call.Fun)]; kind != "" {
			m := metric{name: stringValue(f, call.Args[0]), kind: kind, help: stringValue(f, call.Args[1])}
			for label := range slices.Chunk(call.Args[3:], 2) {
				m.labels = append(m.labels, stringValue(f, label[0]))
			}
			found = append(found, m)
		} else if m, ok := constructedMetric(f, call); ok {
			found = append(found, m)
		}
	}
	return found
}

// constructedMetric reads a call such as NewCounterVec(CounterOpts{...}, []string{...}).
func constructedMetric(f *ast.FuncDecl, call *ast.CallExpr) (metric, bool) {
	opts, ok := call.Args[0].(*ast.CompositeLit)
	if !ok {
		return metric{}, false
	}
	kind := strings.ToLower(strings.TrimSuffix(selected(opts.Type), "Opts"))
	if !slices.Contains([]string{"counter", "gauge", "histogram", "summary"}, kind) {
		return metric{}, false
	}
	fields := make(map[string]string)
	for _, e := range opts.Elts {
		field := e.(*ast.KeyValueExpr)
		fields[field.Key.(*ast.Ident).Name] = stringValue(f, field.Value)
	}
	m := metric{name: strings.TrimPrefix(fields["Name"], "dynamo_"), kind: kind, help: fields["Help"]}
	if strings.HasSuffix(selected(call.Fun), "Vec") {
		for _, label := range call.Args[1].(*ast.CompositeLit).Elts {
			m.labels = append(m.labels, stringValue(f, label))
		}
	}
	return m, true
}

// selected returns "b" for the expression a.b, and "" for other expressions.
func selected(e ast.Expr) string {
	if s, ok := e.(*ast.SelectorExpr); ok {
		return s.Sel.Name
	}
	return ""
}

// stringValue returns the value of a string literal or of a constant of f, and "" for other expressions.
func stringValue(f *ast.FuncDecl, e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		s, _ := strconv.Unquote(e.Value) // a number yields ""
		return s
	case *ast.Ident:
		for n := range ast.Preorder(f) {
			if spec, ok := n.(*ast.ValueSpec); ok && spec.Names[0].Name == e.Name && len(spec.Values) > 0 {
				return stringValue(f, spec.Values[0])
			}
		}
	}
	return ""
}
