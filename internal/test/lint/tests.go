package lint

import (
	"go/ast"
	"slices"
	"strings"
)

// testSupportDirs lists non-test packages whose code runs inside tests.
var testSupportDirs = []string{"raft/rafttest", "raft/memnet", "internal/test/fakenet", "internal/test/sim"}

// Sleeps reports tests that sleep in real time. Sleeping is how a testing/synctest bubble advances
// its clock, so it is allowed in:
//   - a function literal passed to synctest.Test, or to a test helper that calls synctest.Test;
//   - a function that calls synctest.Wait, which panics outside a bubble.
func Sleeps(t *Tree) []Finding {
	var findings []Finding
	bubbles := bubbleHelpers(t)
	for _, f := range t.Files {
		if f.Syntax == nil || (!f.IsTest() && !slices.Contains(testSupportDirs, f.Dir())) {
			continue
		}
		ast.PreorderStack(f.Syntax, nil, func(n ast.Node, stack []ast.Node) bool {
			if call := sleepCall(n); call != "" && !isTimeout(stack) && !inBubble(stack, bubbles[f.Dir()]) {
				findings = append(findings,
					t.finding(n, "%s outside a synctest bubble: wait for the event instead", call))
			}
			return true
		})
	}
	return findings
}

// sleepCall returns the name of the call if n is an unconditional wait for a duration, and ""
// otherwise.
func sleepCall(n ast.Node) string {
	switch n := n.(type) {
	case *ast.CallExpr:
		if pkg, name := callee(n); pkg == "time" && name == "Sleep" {
			return "time.Sleep"
		}
	case *ast.ExprStmt:
		receive, ok := n.X.(*ast.UnaryExpr)
		if !ok {
			return ""
		}
		call, ok := receive.X.(*ast.CallExpr)
		if !ok {
			return ""
		}
		if pkg, name := callee(call); pkg == "time" && (name == "After" || name == "Tick") {
			return "<-time." + name
		}
	}
	return ""
}

// isTimeout reports whether the innermost node on the stack is one of several select cases. The
// timer is then only a timeout for another event.
func isTimeout(stack []ast.Node) bool {
	if len(stack) < 2 {
		return false
	}
	if _, ok := stack[len(stack)-1].(*ast.CommClause); !ok {
		return false
	}
	cases, ok := stack[len(stack)-2].(*ast.BlockStmt)
	return ok && len(cases.List) > 1
}

// bubbleHelpers returns, for each directory, the test helpers that call synctest.Test, directly or
// through one other helper.
func bubbleHelpers(t *Tree) map[string][]string {
	direct := findHelpers(t, func(_ string, body *ast.BlockStmt) bool { return callsSynctest(body, "Test") })
	return findHelpers(t, func(dir string, body *ast.BlockStmt) bool {
		for n := range ast.Preorder(body) {
			if call, ok := n.(*ast.CallExpr); ok {
				if name, ok := call.Fun.(*ast.Ident); ok && slices.Contains(direct[dir], name.Name) {
					return true
				}
			}
		}
		return callsSynctest(body, "Test")
	})
}

// findHelpers returns, for each directory, the functions in test files that satisfy match and are
// not tests themselves.
func findHelpers(t *Tree, match func(dir string, body *ast.BlockStmt) bool) map[string][]string {
	found := make(map[string][]string)
	for _, f := range t.Files {
		if f.Syntax == nil || !f.IsTest() {
			continue
		}
		for _, d := range f.Syntax.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && !isTest(fn) && fn.Body != nil && match(f.Dir(), fn.Body) {
				found[f.Dir()] = append(found[f.Dir()], fn.Name.Name)
			}
		}
	}
	return found
}

func inBubble(stack []ast.Node, helperNames []string) bool {
	for i, n := range slices.Backward(stack) {
		switch n := n.(type) {
		case *ast.FuncDecl:
			return callsSynctest(n.Body, "Wait")
		case *ast.FuncLit:
			if callsSynctest(n.Body, "Wait") {
				return true
			}
			if call, ok := stack[i-1].(*ast.CallExpr); ok {
				if pkg, name := callee(call); pkg == "synctest" && name == "Test" {
					return true
				}
				if helper, ok := ast.Unparen(call.Fun).(*ast.Ident); ok && slices.Contains(helperNames, helper.Name) {
					return true
				}
			}
		}
	}
	return false
}

// callsSynctest reports whether the body calls synctest.name outside of its function literals.
func callsSynctest(body *ast.BlockStmt, name string) bool {
	var found bool
	ast.Inspect(body, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncLit:
			return false
		case *ast.CallExpr:
			p, f := callee(n)
			found = found || (p == "synctest" && f == name)
		}
		return !found
	})
	return found
}

// Assertions reports tests that cannot fail. A test can fail only if it calls a method such as
// Error or Fatal, or passes its *testing.T or *testing.F to another function.
func Assertions(t *Tree) []Finding {
	var findings []Finding
	for _, f := range t.Files {
		if f.Syntax == nil || !f.IsTest() {
			continue
		}
		for _, d := range f.Syntax.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok || !isTest(fn) || canFail(fn) {
				continue
			}
			findings = append(findings, t.finding(fn, "%s cannot fail: it asserts nothing", fn.Name.Name))
		}
	}
	return findings
}

// isTest reports whether fn has the name and signature of a test or fuzz target.
func isTest(fn *ast.FuncDecl) bool {
	name := fn.Name.Name
	if fn.Recv != nil || fn.Body == nil || name == "TestMain" ||
		(!strings.HasPrefix(name, "Test") && !strings.HasPrefix(name, "Fuzz")) {
		return false
	}
	return len(fn.Type.Params.List) == 1 && len(fn.Type.Params.List[0].Names) == 1
}

func canFail(fn *ast.FuncDecl) bool {
	param := fn.Type.Params.List[0].Names[0].Name
	var found bool
	ast.Inspect(fn.Body, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return !found
		}
		_, method := callee(call)
		found = found || strings.HasPrefix(method, "Fatal") || strings.HasPrefix(method, "Error") ||
			strings.HasPrefix(method, "Fail")
		for _, arg := range call.Args { // a helper that receives t can fail the test
			x, ok := arg.(*ast.Ident)
			found = found || (ok && (x.Name == param || x.Name == "t"))
		}
		return !found
	})
	return found
}

// Skips reports skips that have no reason or are unconditional.
func Skips(t *Tree) []Finding {
	var findings []Finding
	for _, f := range t.Files {
		if f.Syntax == nil || (!f.IsTest() && !slices.Contains(testSupportDirs, f.Dir())) {
			continue
		}
		ast.PreorderStack(f.Syntax, nil, func(n ast.Node, stack []ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			_, method := callee(call)
			if method != "Skip" && method != "Skipf" && method != "SkipNow" {
				return true
			}
			if len(call.Args) == 0 {
				findings = append(findings, t.finding(n, "a skip without a reason"))
			}
			if !slices.ContainsFunc(stack, func(n ast.Node) bool { _, ok := n.(*ast.IfStmt); return ok }) {
				findings = append(findings, t.finding(n, "a skip without a condition"))
			}
			return true
		})
	}
	return findings
}

// callee returns the qualifier and name of a call such as time.Sleep(d), without resolving types.
func callee(call *ast.CallExpr) (pkg, name string) {
	sel, ok := ast.Unparen(call.Fun).(*ast.SelectorExpr)
	if !ok {
		return "", ""
	}
	x, ok := sel.X.(*ast.Ident)
	if !ok {
		return "", ""
	}
	return x.Name, sel.Sel.Name
}
