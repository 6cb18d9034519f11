package main

import (
	"fmt"
	"go/types"
	"io"
	"iter"
	"slices"
)

// A comparer matches the types of an old version of a module with those of a new version.
type comparer struct {
	local map[string]bool // import paths of the old module's own packages
	out   io.Writer

	// successors maps each old named type to the new type that replaces it. A type must have the
	// same successor wherever the API uses it.
	successors map[*types.TypeName]*types.TypeName
}

// comparePackages compares the exported declarations of two versions of a package. It skips removed
// declarations, because apidiff reports them.
func (c *comparer) comparePackages(oldPkg, newPkg *types.Package) {
	for _, name := range oldPkg.Scope().Names() {
		before, after := oldPkg.Scope().Lookup(name), newPkg.Scope().Lookup(name)
		if before.Exported() && after != nil {
			c.compareObjects(oldPkg.Name()+"."+name, before, after)
		}
	}
}

func (c *comparer) compareObjects(name string, before, after types.Object) {
	switch {
	case after == nil:
		fmt.Fprintf(c.out, "- %s: removed\n", name)
	case fmt.Sprintf("%T", before) != fmt.Sprintf("%T", after) || !c.matches(before.Type(), after.Type()):
		fmt.Fprintf(c.out, "- %s: changed from %s to %s\n", name, before, after)
	}
}

// matches reports whether type after can replace type before.
func (c *comparer) matches(before, after types.Type) bool {
	after = types.Unalias(after)
	switch b := types.Unalias(before).(type) {
	case *types.Named:
		a, ok := after.(*types.Named)
		return ok && c.matchesNamed(b.Origin(), a.Origin()) &&
			slices.EqualFunc(slices.Collect(b.TypeArgs().Types()), slices.Collect(a.TypeArgs().Types()), c.matches)
	case *types.Pointer:
		a, ok := after.(*types.Pointer)
		return ok && c.matches(b.Elem(), a.Elem())
	case *types.Slice:
		a, ok := after.(*types.Slice)
		return ok && c.matches(b.Elem(), a.Elem())
	case *types.Array:
		a, ok := after.(*types.Array)
		return ok && b.Len() == a.Len() && c.matches(b.Elem(), a.Elem())
	case *types.Chan:
		a, ok := after.(*types.Chan)
		return ok && b.Dir() == a.Dir() && c.matches(b.Elem(), a.Elem())
	case *types.Map:
		a, ok := after.(*types.Map)
		return ok && c.matches(b.Key(), a.Key()) && c.matches(b.Elem(), a.Elem())
	case *types.Signature:
		a, ok := after.(*types.Signature)
		return ok && b.Variadic() == a.Variadic() &&
			c.matchesVars(b.Params().Variables(), a.Params().Variables()) &&
			c.matchesVars(b.Results().Variables(), a.Results().Variables())
	case *types.TypeParam:
		a, ok := after.(*types.TypeParam)
		return ok && b.Index() == a.Index()
	default:
		return before.String() == after.String() || types.Identical(b, after)
	}
}

func (c *comparer) matchesVars(before, after iter.Seq[*types.Var]) bool {
	return slices.EqualFunc(slices.Collect(before), slices.Collect(after), func(b, a *types.Var) bool {
		return c.matches(b.Type(), a.Type())
	})
}

// matchesNamed reports whether after is the successor of before. The first time that it encounters
// a type of the module, it also compares the type's exported fields and methods.
func (c *comparer) matchesNamed(before, after *types.Named) bool {
	if pkg := before.Obj().Pkg(); pkg == nil || !c.local[pkg.Path()] {
		return before.String() == after.String()
	}
	if successor, ok := c.successors[before.Obj()]; ok {
		return successor == after.Obj()
	}
	c.successors[before.Obj()] = after.Obj()

	compareMember := func(member types.Object) {
		if member.Exported() {
			replacement, _, _ := types.LookupFieldOrMethod(after, true, nil, member.Name())
			c.compareObjects(before.Obj().Pkg().Name()+"."+before.Obj().Name()+"."+member.Name(), member, replacement)
		}
	}
	for method := range before.Methods() {
		compareMember(method)
	}
	switch b := before.Underlying().(type) {
	case *types.Struct:
		for field := range b.Fields() {
			compareMember(field)
		}
		_, ok := after.Underlying().(*types.Struct)
		return ok
	case *types.Interface:
		for method := range b.Methods() {
			compareMember(method)
		}
		return types.IsInterface(after)
	default:
		return c.matches(b, after.Underlying())
	}
}
