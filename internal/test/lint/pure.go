package lint

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// A PurePackage is a package that must be deterministic, either entirely or in some of its files.
type PurePackage struct {
	Dir string
	// IsPureFile reports whether the file with this base name must be deterministic. If it is nil,
	// all files must be.
	IsPureFile func(name string) bool
	Imports    []string // allowed in addition to pureImports
}

// PurePackages returns the parts of lockd that must be deterministic, because simulators replay
// them from a seed and all replicas must reach the same state.
func PurePackages() []PurePackage {
	return []PurePackage{
		{Dir: "raft", IsPureFile: func(name string) bool { return !isRaftNodeFile(name) }},
		{Dir: "session", Imports: []string{"crypto/sha256"}},
		{
			Dir: "internal/locktable",
			Imports: []string{
				"unicode/utf8",
				"github.com/lockd/lockd/internal/protocol/locktypes",
				"github.com/lockd/lockd/session",
			},
		},
		// The lock table calls locktypes when it applies a command.
		{Dir: "internal/protocol/locktypes", Imports: []string{"unicode", "unicode/utf8"}},
		{Dir: "internal/protocol/holdorder"},
		{Dir: "internal/pacing", Imports: []string{"container/list"}},
		{
			Dir:     "internal/clientcore",
			Imports: []string{"github.com/lockd/lockd/internal/pacing", "github.com/lockd/lockd/session"},
		},
	}
}

// isRaftNodeFile reports whether a file of package raft is part of raft.Node, which may use
// goroutines and clocks.
func isRaftNodeFile(name string) bool {
	return strings.HasPrefix(path.Base(name), "node")
}

// pureImports lists the packages that are deterministic, apart from the names in impureNames.
var pureImports = []string{
	"bytes",
	"cmp",
	"encoding/binary",
	"encoding/hex",
	"errors",
	"fmt",
	"hash/crc32",
	"iter",
	"maps",
	"math",
	"math/bits",
	"slices",
	"sort",
	"strconv",
	"strings",
	"time",
}

// impureNames lists the nondeterministic functions and variables of the packages in pureImports.
var impureNames = map[string][]string{
	"fmt":  {"Print", "Printf", "Println", "Scan", "Scanf", "Scanln"},
	"iter": {"Pull", "Pull2"},
	"maps": {"All", "Keys", "Values", "DeleteFunc", "EqualFunc"},
	"time": {
		"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "NewTimer", "NewTicker", "Tick",
		"Local", "LoadLocation",
	},
}

// Pure reports code that makes pkg depend on anything other than its inputs. It runs the go command
// to load the imports of pkg.
func Pure(ctx context.Context, t *Tree, pkg PurePackage) ([]Finding, error) {
	exports, err := exportData(ctx, t.Root, pkg.Dir)
	if err != nil {
		return nil, err
	}
	var files []*ast.File
	for _, f := range t.Files {
		if f.Syntax != nil && f.Dir() == pkg.Dir && !f.IsTest() {
			files = append(files, f.Syntax)
		}
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("no Go file in %s", pkg.Dir)
	}
	c := pureChecker{tree: t, pkg: pkg, info: &types.Info{
		Types: make(map[ast.Expr]types.TypeAndValue),
		Uses:  make(map[*ast.Ident]types.Object),
	}}
	lookup := func(pkg string) (io.ReadCloser, error) { return os.Open(exports[pkg]) }
	conf := types.Config{Importer: importer.ForCompiler(t.fset, "gc", lookup)}
	if _, err := conf.Check(pkg.Dir, t.fset, files, c.info); err != nil {
		return nil, fmt.Errorf("type-check %s: %w", pkg.Dir, err)
	}
	for _, f := range files {
		if c.isPure(f.Pos()) {
			c.checkFile(f)
		}
	}
	return c.findings, nil
}

// exportData returns the export data file of each direct or indirect import of the package in dir.
func exportData(ctx context.Context, root, dir string) (map[string]string, error) {
	cmd := exec.CommandContext(ctx, "go", "list", "-export", "-deps", "-f", "{{.ImportPath}}\t{{.Export}}", "./"+dir)
	cmd.Dir = filepath.Clean(root)
	out, err := cmd.Output()
	if err != nil {
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			err = fmt.Errorf("%w: %s", err, exit.Stderr)
		}
		return nil, fmt.Errorf("list imports of %s: %w", dir, err)
	}
	exports := make(map[string]string)
	for lines := bufio.NewScanner(bytes.NewReader(out)); lines.Scan(); {
		pkg, file, _ := strings.Cut(lines.Text(), "\t")
		exports[pkg] = file
	}
	return exports, nil
}

type pureChecker struct {
	tree     *Tree
	pkg      PurePackage
	info     *types.Info
	findings []Finding
}

func (c *pureChecker) isPure(p token.Pos) bool {
	return c.pkg.IsPureFile == nil || c.pkg.IsPureFile(path.Base(c.tree.fset.Position(p).Filename))
}

// report records a finding, unless the same line already has an identical one.
func (c *pureChecker) report(n ast.Node, format string, args ...any) {
	if f := c.tree.finding(n, format, args...); !slices.Contains(c.findings, f) {
		c.findings = append(c.findings, f)
	}
}

func (c *pureChecker) checkFile(f *ast.File) {
	for _, spec := range f.Imports {
		name, err := strconv.Unquote(spec.Path.Value)
		if err != nil || (!slices.Contains(pureImports, name) && !slices.Contains(c.pkg.Imports, name)) {
			c.report(spec, "imports %s, which is not deterministic", spec.Path.Value)
		}
		if spec.Name != nil && spec.Name.Name == "." {
			c.report(spec, "uses a dot import")
		}
	}
	ast.PreorderStack(f, nil, func(n ast.Node, stack []ast.Node) bool {
		c.checkNode(n, stack)
		return true
	})
}

func (c *pureChecker) checkNode(n ast.Node, stack []ast.Node) {
	switch n := n.(type) {
	case *ast.GoStmt:
		c.report(n, "starts a goroutine")
	case *ast.SelectStmt:
		c.report(n, "uses a channel")
	case *ast.RangeStmt:
		if isMap(c.info.TypeOf(n.X)) && !c.sortsResults(n, stack) {
			c.report(n, "ranges over a map: use slices.Sorted(maps.Keys(m)), or sort the results after the loop")
		}
	case *ast.Ident:
		c.checkIdent(n, stack)
	case ast.Expr:
	default:
		return
	}
	if e, ok := n.(ast.Expr); ok && isChan(c.info.TypeOf(e)) {
		c.report(n, "uses a channel")
	}
}

// checkIdent checks the object that an identifier refers to.
func (c *pureChecker) checkIdent(n *ast.Ident, stack []ast.Node) {
	obj := c.info.Uses[n]
	switch {
	case obj == nil || obj.Pkg() == nil:
		if _, ok := obj.(*types.Builtin); ok && (n.Name == "print" || n.Name == "println") {
			c.report(n, "writes to standard error")
		}
	case obj.Pkg().Path() == c.pkg.Dir:
		if obj.Pos().IsValid() && !c.isPure(obj.Pos()) {
			c.report(n, "uses %s, which is declared in the nondeterministic file %s",
				n.Name, path.Base(c.tree.fset.Position(obj.Pos()).Filename))
		}
	case obj.Parent() == obj.Pkg().Scope() && slices.Contains(impureNames[obj.Pkg().Path()], n.Name):
		if obj.Pkg().Path() != "maps" || !c.isSorted(stack) {
			c.report(n, "uses %s.%s, which is not deterministic", obj.Pkg().Name(), n.Name)
		}
	}
}

// isSorted reports whether the innermost call on the stack, such as maps.Keys(m), is the first
// argument of slices.Sorted or slices.SortedFunc. Its iteration order is then unobservable.
func (c *pureChecker) isSorted(stack []ast.Node) bool {
	i := len(stack) - 1
	for i >= 0 {
		if _, ok := stack[i].(*ast.CallExpr); ok {
			break
		}
		i--
	}
	if i < 1 {
		return false
	}
	outer, ok := stack[i-1].(*ast.CallExpr)
	if !ok || len(outer.Args) == 0 || outer.Args[0] != stack[i] {
		return false
	}
	sel, ok := outer.Fun.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	fn, ok := c.info.Uses[sel.Sel].(*types.Func)
	return ok && fn.Pkg() != nil && fn.Pkg().Path() == "slices" && (fn.Name() == "Sorted" || fn.Name() == "SortedFunc")
}

// sortsResults reports whether a loop only appends to slices that are sorted later in the same
// block. Its iteration order is then unobservable.
func (c *pureChecker) sortsResults(loop *ast.RangeStmt, stack []ast.Node) bool {
	block, ok := stack[len(stack)-1].(*ast.BlockStmt)
	if !ok {
		return false
	}
	targets, ok := appendsOnly(loop.Body)
	if !ok || len(targets) == 0 {
		return false
	}
	sorted := make(map[string]bool)
	for _, s := range block.List {
		if x, ok := s.(*ast.ExprStmt); ok && s.Pos() > loop.End() {
			if call, ok := x.X.(*ast.CallExpr); ok && len(call.Args) > 0 && c.isSort(call) {
				sorted[types.ExprString(call.Args[0])] = true
			}
		}
	}
	return !slices.ContainsFunc(targets, func(s string) bool { return !sorted[s] })
}

// appendsOnly reports whether body contains only append assignments, continue statements and if
// statements around them. It also returns the slices that are appended to.
func appendsOnly(body *ast.BlockStmt) (targets []string, ok bool) {
	for _, s := range body.List {
		switch s := s.(type) {
		case *ast.AssignStmt:
			if len(s.Lhs) != 1 || len(s.Rhs) != 1 || s.Tok != token.ASSIGN {
				return nil, false
			}
			call, ok := s.Rhs[0].(*ast.CallExpr)
			slice := types.ExprString(s.Lhs[0])
			if !ok || types.ExprString(call.Fun) != "append" || types.ExprString(call.Args[0]) != slice {
				return nil, false
			}
			targets = append(targets, slice)
		case *ast.IfStmt:
			inner, ok := appendsOnly(s.Body)
			if !ok || s.Init != nil || s.Else != nil {
				return nil, false
			}
			targets = append(targets, inner...)
		case *ast.BranchStmt:
			if s.Tok != token.CONTINUE {
				return nil, false
			}
		default:
			return nil, false
		}
	}
	return targets, true
}

// isSort reports whether a call sorts its first argument.
func (c *pureChecker) isSort(call *ast.CallExpr) bool {
	sel, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return false
	}
	fn, ok := c.info.Uses[sel.Sel].(*types.Func)
	return ok && fn.Pkg() != nil && fn.Pkg().Path() == "slices" && (fn.Name() == "Sort" || fn.Name() == "SortFunc")
}

func isMap(t types.Type) bool {
	return matchesType(t, func(t types.Type) bool { _, ok := t.(*types.Map); return ok })
}

func isChan(t types.Type) bool {
	return matchesType(t, func(t types.Type) bool { _, ok := t.(*types.Chan); return ok })
}

// matchesType reports whether the underlying type of t satisfies match. For a type parameter, it
// reports whether any type in its constraint does.
func matchesType(t types.Type, match func(underlying types.Type) bool) bool {
	if t == nil {
		return false
	}
	set, ok := t.Underlying().(*types.Interface)
	if _, param := t.(*types.TypeParam); !param || !ok {
		return match(t.Underlying())
	}
	for embedded := range set.EmbeddedTypes() {
		union, ok := embedded.(*types.Union)
		if !ok {
			if match(embedded.Underlying()) {
				return true
			}
			continue
		}
		for term := range union.Terms() {
			if match(term.Type().Underlying()) {
				return true
			}
		}
	}
	return false
}
