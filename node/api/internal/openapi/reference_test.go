package openapi

import (
	"encoding/json"
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"dynamo/internal/assert"
)

var rewrite = flag.Bool("rewrite", false, "rewrite descriptions.json")

// TestReference checks that descriptions.json has the present comments of the types behind the schemas.
func TestReference(t *testing.T) {
	s, types, texts := schemas{}, parseStructs(t), map[string]string{}
	describeOperations(s)
	for name := range s {
		declared, found := types[name]
		if !found {
			continue
		}
		names := declared.jsonNames()
		delete(names, name) // the comment begins with the name of the type, which a field may have too
		texts[name] = forUsers(declared.doc, names)
		for field, text := range types.fieldTexts(name) {
			if s.properties(name)[field] != nil {
				texts[name+"."+field] = text
			}
		}
	}
	maps.DeleteFunc(texts, func(_, text string) bool { return text == "" })
	want, err := json.MarshalIndent(texts, "", "  ")
	assert.OK(t, err)
	want = append(want, '\n')
	if *rewrite {
		assert.OK(t, os.WriteFile("descriptions.json", want, 0o644))
	} else if string(want) != descriptionsJSON {
		t.Error(`descriptions.json differs from the comments in the code: run "make reference"`)
	}
}

// declaredStruct is a struct type in the source.
type declaredStruct struct {
	doc    string
	fields []*ast.Field
}

type declaredStructs map[string]declaredStruct

// parseStructs returns the structs of the packages that have documents of the API. A later package takes precedence.
func parseStructs(t *testing.T) declaredStructs {
	types := declaredStructs{}
	for _, dir := range []string{"resolver/laws", "node/services/resolvers", "node/schema"} {
		names, err := filepath.Glob(filepath.Join("../../../..", dir, "*.go"))
		assert.OK(t, err)
		for _, name := range names {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
			assert.OK(t, err)
			for _, decl := range file.Decls {
				types.add(decl)
			}
		}
	}
	return types
}

func (types declaredStructs) add(decl ast.Decl) {
	d, ok := decl.(*ast.GenDecl)
	if !ok || d.Tok != token.TYPE {
		return
	}
	for _, spec := range d.Specs {
		named := spec.(*ast.TypeSpec)
		if s, ok := named.Type.(*ast.StructType); ok {
			types[named.Name.Name] = declaredStruct{doc: d.Doc.Text(), fields: s.Fields.List}
		}
	}
}

// jsonNames maps the names of the fields in Go to those in JSON.
func (d declaredStruct) jsonNames() map[string]string {
	names := map[string]string{}
	for _, f := range d.fields {
		if f.Tag != nil && len(f.Names) == 1 {
			tag := reflect.StructTag(strings.Trim(f.Tag.Value, "`")).Get("json")
			names[f.Names[0].Name], _, _ = strings.Cut(tag, ",")
		}
	}
	return names
}

// fieldTexts returns the comments of a struct's fields, including embedded ones, by their names in JSON. A field has
// the comment above it, or else that on its line, or else the last earlier one that names it.
func (types declaredStructs) fieldTexts(name string) map[string]string {
	names, texts, own, namedBy := types[name].jsonNames(), map[string]string{}, map[string]string{}, map[string]string{}
	for _, f := range types[name].fields {
		if len(f.Names) == 0 {
			embedded := f.Type
			if pointer, ok := embedded.(*ast.StarExpr); ok {
				embedded = pointer.X
			}
			if id, ok := embedded.(*ast.Ident); ok {
				maps.Copy(texts, types.fieldTexts(id.Name))
			}
			continue
		}
		for _, w := range word.FindAllString(f.Doc.Text(), -1) {
			namedBy[w] = f.Doc.Text()
		}
		field := f.Names[0].Name
		switch {
		case f.Doc != nil:
			own[names[field]] = forUsers(f.Doc.Text(), names)
		case f.Comment != nil:
			own[names[field]] = forUsers(field+": "+f.Comment.Text(), names) + "."
		default:
			own[names[field]] = forUsers(namedBy[field], names)
		}
	}
	maps.Copy(texts, own)
	return texts
}

var (
	word    = regexp.MustCompile(`[\w-]+`)
	docLink = regexp.MustCompile(`\[(?:[\w/]+\.)?([A-Z]\w+)\]`)
)

// forUsers puts a comment on one line, and replaces the words of Go by those of JSON.
func forUsers(comment string, names map[string]string) string {
	text := docLink.ReplaceAllString(strings.Join(strings.Fields(comment), " "), "$1")
	return word.ReplaceAllStringFunc(text, func(w string) string {
		if w == "nil" {
			return "absent or null"
		}
		if name := names[w]; name != "" && name != "-" {
			return "`" + name + "`"
		}
		return w
	})
}
