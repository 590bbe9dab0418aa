package mutants

import (
	"fmt"
	"go/ast"
	"go/token"
	"slices"
	"strconv"
	"strings"
)

// Edit is a change to one function that takes effect while its mutant is active. It finds its place by
// names, so that it survives changes of files, comments, formatting and the surrounding statements.
type Edit struct {
	// Func is the package's directory, the receiver's type if there is one, and the function's name, as
	// in "node/model/causal.Object.Join".
	Func string
	// Name is an identifier or keyword that only the wanted statement or condition mentions. A statement
	// does not mention the names in its blocks. If there are several, "name#2" selects the second, and
	// "name#-1" the last. An empty Name selects the function's first statement.
	Name string
	Op   Op
	// Code is the statements that Before, After and Instead run.
	Code string
}

// Op is the kind of an Edit.
type Op int

// The first three kinds apply to a statement, and the others to a condition, which is an operand of &&
// or ||, the test of an if, for or case, or a comparison or negation.
const (
	Before Op = iota
	After
	Instead // the statement must not declare anything
	Always
	Never
)

func before(fn, name, code string) Edit  { return Edit{fn, name, Before, code} }
func after(fn, name, code string) Edit   { return Edit{fn, name, After, code} }
func instead(fn, name, code string) Edit { return Edit{fn, name, Instead, code} }
func always(fn, name string) Edit        { return Edit{fn, name, Always, ""} }
func never(fn, name string) Edit         { return Edit{fn, name, Never, ""} }

// wrap returns the text to insert around the edit's node. active is the test for its mutant.
func (e Edit) wrap(active string) (prefix, suffix string) {
	guarded := "if " + active + " { " + e.Code + " }"
	switch e.Op {
	case Before:
		return guarded + "; ", ""
	case After:
		return "", "; " + guarded
	case Instead:
		return guarded + " else { ", " }"
	case Always:
		return "(", " || " + active + ")"
	}
	return "(", " && !" + active + ")"
}

// find returns the node of body to which the edit applies.
func (e Edit) find(body *ast.BlockStmt) (ast.Node, error) {
	nodes := statementsIn(body)
	if e.Op >= Always {
		nodes = conditionsIn(body)
	}
	if e.Name == "" {
		return nodes[0], nil
	}
	name, number, numbered := strings.Cut(e.Name, "#")
	nodes = slices.DeleteFunc(nodes, func(n ast.Node) bool { return !slices.Contains(names(n), name) })
	i, _ := strconv.Atoi(number)
	switch {
	case !numbered && len(nodes) == 1:
		return nodes[0], nil
	case i > 0 && i <= len(nodes):
		return nodes[i-1], nil
	case i < 0 && -i <= len(nodes):
		return nodes[len(nodes)+i], nil
	}
	return nil, fmt.Errorf("%q matches %d places in %s", e.Name, len(nodes), e.Func)
}

// block returns the statements that n contains directly.
func block(n ast.Node) []ast.Stmt {
	switch n := n.(type) {
	case *ast.BlockStmt:
		return slices.DeleteFunc(slices.Clone(n.List), isClause)
	case *ast.CaseClause:
		return n.Body
	case *ast.CommClause:
		return n.Body
	}
	return nil
}

func isClause(s ast.Stmt) bool {
	switch s.(type) {
	case *ast.CaseClause, *ast.CommClause:
		return true
	}
	return false
}

// statementsIn returns the statements of all blocks in body, in source order.
func statementsIn(body *ast.BlockStmt) (all []ast.Node) {
	for n := range ast.Preorder(body) {
		for _, s := range block(n) {
			all = append(all, s)
		}
	}
	slices.SortStableFunc(all, func(a, b ast.Node) int { return int(a.Pos() - b.Pos()) })
	return all
}

// conditionsIn returns the conditions in body that are not made of others, in source order.
func conditionsIn(body *ast.BlockStmt) (all []ast.Node) {
	tested := map[ast.Node]bool{}
	for n := range ast.Preorder(body) {
		isCondition := tested[n]
		switch n := n.(type) {
		case *ast.IfStmt:
			tested[n.Cond] = true
		case *ast.ForStmt:
			tested[n.Cond] = true
		case *ast.SwitchStmt:
			for _, clause := range n.Body.List {
				for _, test := range clause.(*ast.CaseClause).List {
					tested[test] = n.Tag == nil
				}
			}
		case *ast.ParenExpr:
			tested[n.X], isCondition = isCondition, false
		case *ast.UnaryExpr:
			isCondition = isCondition || n.Op == token.NOT
		case *ast.BinaryExpr:
			logical := n.Op == token.LAND || n.Op == token.LOR
			tested[n.X], tested[n.Y] = logical, logical
			isCondition = n.Op.Precedence() == token.EQL.Precedence()
		}
		if isCondition {
			all = append(all, n)
		}
	}
	return all
}

// names returns the identifiers and keywords that a statement or condition mentions.
func names(root ast.Node) (all []string) {
	nested := map[ast.Node]bool{}
	ast.Inspect(root, func(n ast.Node) bool {
		if nested[n] {
			return false
		}
		for _, s := range block(n) {
			nested[s] = true
		}
		switch n := n.(type) {
		case *ast.Ident:
			all = append(all, n.Name)
		case *ast.ReturnStmt:
			all = append(all, "return")
		case *ast.RangeStmt:
			all = append(all, "range")
		case *ast.BranchStmt:
			all = append(all, n.Tok.String())
		}
		return true
	})
	return all
}

// funcName returns the name of a function as Edit.Func has it, without the package.
func funcName(f *ast.FuncDecl) string {
	if f.Recv == nil {
		return f.Name.Name
	}
	return names(f.Recv.List[0].Type)[0] + "." + f.Name.Name
}
