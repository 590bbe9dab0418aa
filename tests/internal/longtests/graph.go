package main

import (
	"go/ast"
	"slices"
	"strings"
)

// symbol names a top-level declaration. A method counts as part of its type: it can be called through
// an interface, but only after some code has named the type to make a value.
type symbol struct{ pkg, name string }

// graph records which declarations of a test binary mention which others. It compares only names, so it
// can take a quick test for a long one. That test then runs twice.
type graph struct {
	packages map[string]listedPackage
	// users lists the declarations that mention a symbol.
	users map[symbol][]symbol
	tests []symbol
	// setup lists TestMain and the init functions, which can affect every test.
	setup []symbol
}

// longTests returns the sorted names of the tests that can reach testing.Short.
func (g *graph) longTests() []string {
	reachesShort := make(map[symbol]bool)
	queue := []symbol{{"testing", "Short"}}
	for len(queue) > 0 {
		s := queue[0]
		queue = queue[1:]
		if !reachesShort[s] {
			reachesShort[s] = true
			queue = append(queue, g.users[s]...)
		}
	}
	allAreLong := slices.ContainsFunc(g.setup, func(s symbol) bool { return reachesShort[s] })
	var names []string
	for _, test := range g.tests {
		if allAreLong || reachesShort[test] {
			names = append(names, test.name)
		}
	}
	slices.Sort(names)
	return names
}

func (g *graph) addFile(pkg string, file *ast.File, isTestFile bool) {
	s := scope{pkg: pkg, imports: make(map[string][]string)}
	for _, spec := range file.Imports {
		path := strings.Trim(spec.Path.Value, `"`)
		name := g.packages[path].Name
		if spec.Name != nil {
			name = spec.Name.Name
		}
		s.imports[name] = append(s.imports[name], path)
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			g.addFunc(s, n, isTestFile)
		case *ast.TypeSpec:
			g.addUser(symbol{pkg, n.Name.Name}, s.mentions(n))
		case *ast.ValueSpec:
			for _, name := range n.Names {
				g.addUser(symbol{pkg, name.Name}, s.mentions(n))
			}
		default:
			return true
		}
		return false
	})
}

func (g *graph) addFunc(s scope, f *ast.FuncDecl, isTestFile bool) {
	if f.Recv != nil {
		receiverType := s.mentions(f.Recv.List[0].Type)[0]
		g.addUser(receiverType, s.mentions(f))
		return
	}
	name := f.Name.Name
	if name == "TestMain" {
		// Its deferred calls run after the tests, and cannot affect them.
		f.Body.List = slices.DeleteFunc(f.Body.List, func(statement ast.Stmt) bool {
			_, isDeferred := statement.(*ast.DeferStmt)
			return isDeferred
		})
	}
	function := symbol{s.pkg, name}
	g.addUser(function, s.mentions(f))
	hasTestName := strings.HasPrefix(name, "Test") || strings.HasPrefix(name, "Fuzz") || strings.HasPrefix(name, "Example")
	switch {
	case name == "TestMain" || name == "init":
		g.setup = append(g.setup, function)
	case isTestFile && hasTestName:
		g.tests = append(g.tests, function)
	}
}

func (g *graph) addUser(user symbol, mentioned []symbol) {
	for _, s := range mentioned {
		g.users[s] = append(g.users[s], user)
	}
}

// scope resolves the names in one file.
type scope struct {
	pkg string
	// imports maps a name to its import paths. Only "." and "_" can have several.
	imports map[string][]string
}

// mentions returns the symbols that the names below root may refer to.
func (s scope) mentions(root ast.Node) (symbols []symbol) {
	ast.Inspect(root, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Ident:
			symbols = append(symbols, symbol{s.pkg, n.Name})
			symbols = append(symbols, s.imported(".", n.Name)...)
		case *ast.SelectorExpr:
			if x, ok := n.X.(*ast.Ident); ok {
				symbols = append(symbols, s.imported(x.Name, n.Sel.Name)...)
			}
			symbols = append(symbols, s.mentions(n.X)...)
			return false
		}
		return true
	})
	return symbols
}

func (s scope) imported(qualifier, name string) (symbols []symbol) {
	for _, path := range s.imports[qualifier] {
		symbols = append(symbols, symbol{path, name})
	}
	return symbols
}
