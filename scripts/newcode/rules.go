package main

import (
	"go/ast"
	"go/token"
	"slices"
)

// checkHead forbids an assignment to a field and a bare call in the head of an if. Both hide a side effect in a line that reads like a
// condition.
func checkHead(node ast.Node, _ *source) (broken ast.Node, fault string) {
	branch, isIf := node.(*ast.IfStmt)
	if !isIf {
		return nil, ""
	}
	if what := faultOf(branch.Init); what != "" {
		return branch.Init, what + " in the head of an if; move it to a line of its own"
	}
	return nil, ""
}

// checkOperators forbids a || b && c, which a reader must take apart by the precedence of the operators.
func checkOperators(node ast.Node, _ *source) (broken ast.Node, fault string) {
	or, isBinary := node.(*ast.BinaryExpr)
	if !isBinary || or.Op != token.LOR {
		return nil, ""
	}
	for _, operand := range []ast.Expr{or.X, or.Y} {
		if and, isBinary := operand.(*ast.BinaryExpr); isBinary && and.Op == token.LAND {
			return and, "&& beside ||; put it in parentheses, or give it a name"
		}
	}
	return nil, ""
}

// checkEmptyCase forbids a case of a switch that has neither a statement nor a comment. It looks as if it fell through.
func checkEmptyCase(node ast.Node, in *source) (broken ast.Node, fault string) {
	clause, isCase := node.(*ast.CaseClause)
	if !isCase || len(clause.Body) > 0 {
		return nil, ""
	}
	colon, column := in.positions.Position(clause.Colon), in.positions.Position(clause.Pos()).Column
	explains := func(c *ast.CommentGroup) bool {
		at := in.positions.Position(c.Pos())
		return at.Line == colon.Line || (at.Line == colon.Line+1 && at.Column > column)
	}
	if slices.ContainsFunc(in.Comments, explains) {
		return nil, ""
	}
	return clause, "an empty case; say in a comment why nothing is to be done"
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
