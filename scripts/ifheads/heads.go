package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strings"
)

// head is a statement that must not stand in the head of an if.
type head struct {
	file      string
	line      int
	statement string
	fault     string
}

// findHeads returns the forbidden heads in a source file. Generated files have none.
func findHeads(name string, source []byte) (found []head, err error) {
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, name, source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil || ast.IsGenerated(file) {
		return nil, err
	}
	for node := range ast.Preorder(file) {
		branch, ok := node.(*ast.IfStmt)
		if !ok {
			continue
		}
		if fault := faultOf(branch.Init); fault != "" {
			begin, end := positions.Position(branch.Init.Pos()), positions.Position(branch.Init.End())
			statement := strings.Join(strings.Fields(string(source[begin.Offset:end.Offset])), " ")
			found = append(found, head{name, begin.Line, statement, fault})
		}
	}
	return found, nil
}

// faultOf returns "" for a statement that is allowed.
func faultOf(statement ast.Stmt) string {
	var targets []ast.Expr
	switch s := statement.(type) {
	case *ast.ExprStmt:
		if _, isCall := ast.Unparen(s.X).(*ast.CallExpr); isCall {
			return "bare call"
		}
	case *ast.AssignStmt:
		targets = s.Lhs
	case *ast.IncDecStmt:
		targets = []ast.Expr{s.X}
	}
	if slices.ContainsFunc(targets, isField) {
		return "assignment to a field"
	}
	return ""
}

// isField reports whether an expression is a field, an element of one, or what one points to.
func isField(target ast.Expr) bool {
	switch e := ast.Unparen(target).(type) {
	case *ast.SelectorExpr:
		return true
	case *ast.IndexExpr:
		return isField(e.X)
	case *ast.StarExpr:
		return isField(e.X)
	}
	return false
}

// added returns the heads that old does not have. A statement that has only moved, also to another file, is not added, but a copy is.
func added(old, current []head) []head {
	inSameFile := func(h head) [2]string { return [2]string{h.statement, h.file} }
	anywhere := func(h head) [2]string { return [2]string{h.statement} }
	// Statements that stayed are matched first, so that the copy is reported and not its original.
	moved, gone := subtract(current, old, inSameFile), subtract(old, current, inSameFile)
	return subtract(moved, gone, anywhere)
}

// subtract removes one element from all for each element of others that has the same key.
func subtract(all, others []head, key func(head) [2]string) (rest []head) {
	count := map[[2]string]int{}
	for _, h := range others {
		count[key(h)]++
	}
	for _, h := range all {
		count[key(h)]--
		if count[key(h)] < 0 {
			rest = append(rest, h)
		}
	}
	return rest
}
