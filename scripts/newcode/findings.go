package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"strings"
)

// rule returns the part of a node that breaks it, and what to do. It returns nil if the node is fine.
type rule func(node ast.Node, in *source) (broken ast.Node, fault string)

// source is a parsed file.
type source struct {
	*ast.File
	positions *token.FileSet
}

// finding is code that breaks a rule.
type finding struct {
	file  string
	line  int
	code  string
	fault string
}

// find returns the findings in a source file. Generated files have none.
func find(name string, text []byte, rules []rule) (found []finding, err error) {
	in := &source{positions: token.NewFileSet()}
	in.File, err = parser.ParseFile(in.positions, name, text, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil || ast.IsGenerated(in.File) {
		return nil, err
	}
	for node := range ast.Preorder(in.File) {
		for _, check := range rules {
			if broken, fault := check(node, in); broken != nil {
				begin, end := in.positions.Position(broken.Pos()), in.positions.Position(broken.End())
				code := strings.Join(strings.Fields(string(text[begin.Offset:end.Offset])), " ")
				found = append(found, finding{name, begin.Line, code, fault})
			}
		}
	}
	return found, nil
}

// added returns the findings that old does not have. Code that has only moved, also to another file, is not added, but a copy is.
func added(old, current []finding) []finding {
	inSameFile := func(f finding) [2]string { return [2]string{f.code, f.file} }
	anywhere := func(f finding) [2]string { return [2]string{f.code} }
	// Code that stayed is matched first, so that the copy is reported and not its original.
	moved, gone := subtract(current, old, inSameFile), subtract(old, current, inSameFile)
	return subtract(moved, gone, anywhere)
}

// subtract removes one element from all for each element of others that has the same key.
func subtract(all, others []finding, key func(finding) [2]string) (rest []finding) {
	count := map[[2]string]int{}
	for _, f := range others {
		count[key(f)]++
	}
	for _, f := range all {
		count[key(f)]--
		if count[key(f)] < 0 {
			rest = append(rest, f)
		}
	}
	return rest
}
