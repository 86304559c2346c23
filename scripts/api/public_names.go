package main

import (
	"go/types"
	"strings"
)

// publicNames has the exported aliases of internal types, by those types.
//
// apidiff takes a type that has moved to another package for a new one, and does not look into internal packages. Other modules know such
// a type only by its alias. So it is declared there, and apidiff compares its fields and methods.
type publicNames map[*types.TypeName]*types.TypeName

// findPublicNames returns the first alias of each internal type, or one that keeps its name.
func findPublicNames(packages []*types.Package) publicNames {
	public := publicNames{}
	for _, pkg := range packages {
		for _, name := range pkg.Scope().Names() {
			alias, ok := pkg.Scope().Lookup(name).Type().(*types.Alias)
			if !ok || alias.Obj() != pkg.Scope().Lookup(name) || !alias.Obj().Exported() {
				continue
			}
			named, ok := alias.Rhs().(*types.Named)
			if !ok || named.Obj().Pkg() == nil || !isInternal(named.Obj().Pkg().Path()) {
				continue
			}
			if target := named.Obj(); public[target] == nil || target.Name() == name {
				public[target] = alias.Obj()
			}
		}
	}
	return public
}

// defines reports whether an alias takes the place of its internal type.
func (p publicNames) defines(alias *types.TypeName) bool {
	named, ok := types.Unalias(alias.Type()).(*types.Named)
	return ok && p[named.Obj()] == alias
}

func isInternal(path string) bool { return strings.Contains(path+"/", "/internal/") }
