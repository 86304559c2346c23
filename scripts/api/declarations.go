package main

import (
	"fmt"
	"go/constant"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// declarations returns the exported names of the packages as Go source without function bodies. Each package follows a line
// "-- directory --". Unexported and internal types appear only if an exported name refers to them. A type that has an entry in
// public is declared under that name.
func declarations(packages []*types.Package, public publicNames) string {
	files := fileSet{byPath: map[string]*file{}, public: public}
	for _, pkg := range packages {
		f := files.of(pkg)
		for _, name := range pkg.Scope().Names() {
			if obj := pkg.Scope().Lookup(name); obj.Exported() {
				f.declare(obj)
			}
		}
	}
	var out strings.Builder
	for _, path := range slices.Sorted(maps.Keys(files.byPath)) {
		f := files.byPath[path]
		fmt.Fprintf(&out, "\n-- %s --\npackage %s\n\n", strings.TrimPrefix(path, module), f.pkg.Name())
		for _, name := range slices.Sorted(maps.Keys(f.imports)) {
			fmt.Fprintf(&out, "import %s %q\n", name, f.imports[name])
		}
		for _, name := range slices.Sorted(maps.Keys(f.declared)) {
			out.WriteString(f.declared[name])
		}
	}
	return out.String()
}

// fileSet holds one file for each package.
type fileSet struct {
	byPath map[string]*file
	public publicNames
}

// file collects the declarations of one package.
type file struct {
	set      fileSet
	pkg      *types.Package
	imports  map[string]string // import paths by their name in this file
	declared map[string]string // source text by the name that it declares
}

func (s fileSet) of(pkg *types.Package) *file {
	if s.byPath[pkg.Path()] == nil {
		s.byPath[pkg.Path()] = &file{set: s, pkg: pkg, imports: map[string]string{}, declared: map[string]string{}}
	}
	return s.byPath[pkg.Path()]
}

func (f *file) declare(obj types.Object) {
	name := obj.Name()
	if _, done := f.declared[name]; done {
		return
	}
	f.declared[name] = "" // a type may refer to itself
	switch obj := obj.(type) {
	case *types.Const:
		f.declared[name] = f.constant(obj)
	case *types.Var:
		f.declared[name] = fmt.Sprintf("var %s %s\n", name, f.spell(obj.Type()))
	case *types.Func:
		f.declared[name] = fmt.Sprintf("func %s%s\n", name, f.signature(obj))
	case *types.TypeName:
		f.declared[name] = f.typeWithMethods(obj)
	}
}

func (f *file) constant(c *types.Const) string {
	value := c.Val().ExactString()
	if c.Val().Kind() == constant.Float {
		value = "1.0 * " + value // the exact form is a fraction of integers
	}
	basic, _ := c.Type().(*types.Basic)
	if basic == nil || basic.Info()&types.IsUntyped == 0 {
		return fmt.Sprintf("const %s %s = %s\n", c.Name(), f.spell(c.Type()), value)
	}
	if basic.Kind() == types.UntypedRune {
		value = `'\x00' + ` + value
	}
	return fmt.Sprintf("const %s = %s\n", c.Name(), value)
}

func (f *file) typeWithMethods(obj *types.TypeName) string {
	if alias, ok := obj.Type().(*types.Alias); ok && !f.set.public.defines(obj) {
		return fmt.Sprintf("type %s%s = %s\n", obj.Name(), f.typeParams(alias.TypeParams()), f.spell(alias.Rhs()))
	}
	named := types.Unalias(obj.Type()).(*types.Named)
	var methods []string
	for m := range named.Methods() {
		if m.Exported() || f.interfaceNeeds(m) {
			methods = append(methods, fmt.Sprintf("func (%s) %s%s\n", f.spell(m.Signature().Recv().Type()), m.Name(), f.signature(m)))
		}
	}
	slices.Sort(methods)
	return fmt.Sprintf("type %s%s %s\n%s", obj.Name(), f.typeParams(named.TypeParams()), f.underlying(named), strings.Join(methods, ""))
}

// interfaceNeeds reports whether an exported interface of the package has a method of this name. apidiff reports a type that stops
// implementing such an interface.
func (f *file) interfaceNeeds(method *types.Func) bool {
	return slices.ContainsFunc(f.pkg.Scope().Names(), func(name string) bool {
		obj := f.pkg.Scope().Lookup(name)
		if !obj.Exported() || !types.IsInterface(obj.Type()) {
			return false
		}
		found, _, _ := types.LookupFieldOrMethod(obj.Type(), false, f.pkg, method.Name())
		return found != nil
	})
}

// underlying leaves out the fields of a struct that other packages cannot reach, but keeps their effect on the operator ==.
func (f *file) underlying(named *types.Named) string {
	s, ok := named.Underlying().(*types.Struct)
	if !ok {
		return f.spell(named.Underlying())
	}
	var fields strings.Builder
	hiddenAreComparable := true
	for field := range s.Fields() {
		switch {
		case field.Embedded():
			fmt.Fprintf(&fields, "\t%s\n", f.spell(field.Type()))
		case field.Exported():
			fmt.Fprintf(&fields, "\t%s %s\n", field.Name(), f.spell(field.Type()))
		case !types.Comparable(field.Type()):
			hiddenAreComparable = false
		}
	}
	if !hiddenAreComparable {
		fields.WriteString("\t_ func() // not comparable\n")
	}
	return "struct {\n" + fields.String() + "}"
}

func (f *file) signature(fn *types.Func) string {
	return strings.TrimPrefix(f.spell(fn.Type()), "func")
}

func (f *file) typeParams(list *types.TypeParamList) string {
	if list.Len() == 0 {
		return ""
	}
	var params []string
	for p := range list.TypeParams() {
		params = append(params, p.Obj().Name()+" "+f.spell(p.Constraint()))
	}
	return "[" + strings.Join(params, ", ") + "]"
}

// spell returns t as this file writes it, and adds the declarations and imports that t needs.
func (f *file) spell(t types.Type) string {
	internal := map[string]string{} // the spelling of internal types, by what internalName matches
	visitTypeNames(t, func(obj *types.TypeName) {
		if obj.Pkg() == nil || !strings.HasPrefix(obj.Pkg().Path(), module) {
			return
		}
		home, declared := f.homeOf(obj)
		home.declare(declared)
		if isInternal(obj.Pkg().Path()) {
			internal["<"+obj.Pkg().Path()+">."+obj.Name()] = strings.TrimPrefix(f.importName(home.pkg)+"."+declared.Name(), ".")
		}
	})
	text := types.TypeString(t, func(pkg *types.Package) string {
		if isInternal(pkg.Path()) {
			return "<" + pkg.Path() + ">"
		}
		return f.importName(pkg)
	})
	text = internalName.ReplaceAllStringFunc(text, func(name string) string { return internal[name] })
	return compilerName.ReplaceAllString(text, "_")
}

// homeOf returns the file that declares a type which f refers to, and the name that it has there.
func (f *file) homeOf(obj *types.TypeName) (*file, *types.TypeName) {
	if alias := f.set.public[obj]; alias != nil {
		return f.set.of(alias.Pkg()), alias
	}
	if !obj.Exported() && isInternal(obj.Pkg().Path()) { // it goes with the type that refers to it
		return f, obj
	}
	return f.set.of(obj.Pkg()), obj
}

// internalName matches an internal type while its spelling is open. The qualifier of [types.TypeString] sees only the package.
var internalName = regexp.MustCompile(`<[\w./]+>\.\w+`)

// compilerName matches the names that the compiler gives to the results of a function that ranges over an iterator.
var compilerName = regexp.MustCompile(`#rv\d+`)

func (f *file) importName(pkg *types.Package) string {
	if pkg.Path() == f.pkg.Path() {
		return ""
	}
	name := pkg.Name()
	for n := 2; f.imports[name] != "" && f.imports[name] != pkg.Path(); n++ {
		name = pkg.Name() + strconv.Itoa(n)
	}
	f.imports[name] = pkg.Path()
	return name
}

// visitTypeNames calls visit for each type name in the source form of t.
func visitTypeNames(t types.Type, visit func(*types.TypeName)) {
	var parts []types.Type
	switch t := t.(type) {
	case interface { // a defined type or an alias
		Obj() *types.TypeName
		TypeArgs() *types.TypeList
	}:
		visit(t.Obj())
		parts = slices.Collect(t.TypeArgs().Types())
	case *types.Map:
		parts = append(parts, t.Key(), t.Elem())
	case interface{ Elem() types.Type }: // a pointer, array, slice or channel
		parts = append(parts, t.Elem())
	case *types.Signature:
		parts = append(parts, t.Params(), t.Results())
		for p := range t.TypeParams().TypeParams() {
			parts = append(parts, p.Constraint())
		}
	case *types.Tuple:
		for v := range t.Variables() {
			parts = append(parts, v.Type())
		}
	case *types.Struct:
		for field := range t.Fields() {
			parts = append(parts, field.Type())
		}
	case *types.Interface:
		parts = slices.Collect(t.EmbeddedTypes())
		for m := range t.ExplicitMethods() {
			parts = append(parts, m.Type())
		}
	case *types.Union:
		for term := range t.Terms() {
			parts = append(parts, term.Type())
		}
	}
	for _, part := range parts {
		visitTypeNames(part, visit)
	}
}
