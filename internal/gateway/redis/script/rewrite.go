package script

import (
	"fmt"
	"slices"

	"github.com/yuin/gopher-lua/ast"
)

// A rewriter replaces the operations that the meter must see with calls of intrinsics, and avoids
// the constructs that gopher-lua compiles incorrectly. It changes the syntax tree in place, and
// panics with a message if the script is invalid.
type rewriter struct {
	gotoAlias    string // see normalize
	depth        int
	functions    int  // function expressions so far
	argUses      int  // occurrences of the variable "arg" so far
	shadowsInput bool // a variable named KEYS or ARGV has been declared

	locals      []string // the variables of the current function that are in scope
	usesVarargs bool     // the current function contains "..."
}

func (w *rewriter) enter(node ast.PositionHolder) {
	w.depth++
	if w.depth > maxNesting {
		reject(node.Line(), fmt.Sprintf("nesting exceeds the limit of %d levels", maxNesting))
	}
}

func (w *rewriter) leave() { w.depth-- }

func reject(line int, reason string) {
	panic(fmt.Sprintf("%s:%d: %s", chunkName, line, reason))
}

// name returns the original of a name in the normalized source.
func (w *rewriter) name(name string) string {
	if name == w.gotoAlias {
		return "goto"
	}
	return name
}

// declare restores the original names of new variables, and puts them in scope.
func (w *rewriter) declare(names []string) {
	for i, name := range names {
		names[i] = w.name(name)
		if isInput(name) {
			w.shadowsInput = true
		}
	}
	w.locals = append(w.locals, names...)
}

// isLocal reports whether e is a variable of the current function. Lua reads such an operand last,
// so "t[n] = f()" and "n * f()" use the value that f has assigned to n.
func (w *rewriter) isLocal(e ast.Expr) bool {
	variable, ok := e.(*ast.IdentExpr)
	return ok && slices.Contains(w.locals, variable.Value)
}

// block rewrites statements in a new scope, which starts with the given variables.
func (w *rewriter) block(stmts []ast.Stmt, names ...string) []ast.Stmt {
	outer := w.locals
	w.declare(names)
	stmts = w.statements(stmts)
	w.locals = outer
	return stmts
}

func (w *rewriter) statements(stmts []ast.Stmt) []ast.Stmt {
	result := make([]ast.Stmt, 0, len(stmts))
	for _, stmt := range stmts {
		// The parser sets the last line for "local function f", but not for "local f = function".
		// Only the former has f in scope in its body.
		if s, ok := stmt.(*ast.LocalAssignStmt); ok && s.LastLine() != 0 {
			w.declare(s.Names)
			result = append(result, at(s, &ast.LocalAssignStmt{Names: s.Names}))
			stmt = at(s, &ast.AssignStmt{Lhs: []ast.Expr{identifier(s, s.Names[0])}, Rhs: s.Exprs})
		}
		functions := w.functions
		rewritten := w.statement(stmt)
		if isLoop(stmt) && w.functions > functions {
			rewritten = closeUpvaluesAfter(rewritten)
		}
		result = append(result, rewritten)
	}
	return result
}

func isLoop(stmt ast.Stmt) bool {
	switch stmt.(type) {
	case *ast.WhileStmt, *ast.RepeatStmt, *ast.NumberForStmt, *ast.GenericForStmt:
		return true
	}
	return false
}

// closeUpvaluesAfter puts a loop into a block that has an upvalue, so that the end of the block
// closes all upvalues of the loop. In gopher-lua, "break" leaves those of nested blocks open.
func closeUpvaluesAfter(loop ast.Stmt) ast.Stmt {
	const name = "(upvalue)"
	body := at(loop, &ast.ReturnStmt{Exprs: []ast.Expr{identifier(loop, name)}})
	closure := at(loop, &ast.FunctionExpr{ParList: &ast.ParList{}, Stmts: []ast.Stmt{body}})
	return at(loop, &ast.DoBlockStmt{Stmts: []ast.Stmt{
		at(loop, &ast.LocalAssignStmt{Names: []string{name}}),
		at(loop, &ast.LocalAssignStmt{Names: []string{"(closure of upvalue)"}, Exprs: []ast.Expr{closure}}),
		loop,
	}})
}

func (w *rewriter) statement(stmt ast.Stmt) ast.Stmt {
	w.enter(stmt)
	defer w.leave()
	switch s := stmt.(type) {
	case *ast.AssignStmt:
		return w.assignment(s)
	case *ast.FuncDefStmt:
		target := s.Name.Func
		if target == nil {
			method := at(s, &ast.StringExpr{Value: s.Name.Method})
			target = at(s, &ast.AttrGetExpr{Object: s.Name.Receiver, Key: method})
			s.Func.ParList.Names = slices.Insert(s.Func.ParList.Names, 0, "self")
		}
		return w.assignment(at(s, &ast.AssignStmt{Lhs: []ast.Expr{target}, Rhs: []ast.Expr{s.Func}}))
	case *ast.LocalAssignStmt:
		w.expressions(s.Exprs)
		w.declare(s.Names)
	case *ast.FuncCallStmt:
		if !isMultiple(s.Expr) {
			reject(s.Line(), "a call in parentheses is not a statement")
		}
		s.Expr = w.expression(s.Expr)
	case *ast.DoBlockStmt:
		s.Stmts = w.block(s.Stmts)
	case *ast.WhileStmt: // the condition moves into the body, so that the loop starts with loopBody
		exit := at(s, &ast.IfStmt{Condition: s.Condition, Else: []ast.Stmt{at(s, &ast.BreakStmt{})}})
		s.Condition, s.Stmts = at(s, &ast.TrueExpr{}), loopBody(s, w.block(append([]ast.Stmt{exit}, s.Stmts...)))
	case *ast.RepeatStmt:
		outer := w.locals // the condition is in the scope of the body
		s.Stmts = loopBody(s, w.statements(s.Stmts))
		s.Condition = w.expression(s.Condition)
		w.locals = outer
	case *ast.IfStmt:
		s.Condition = w.expression(s.Condition)
		s.Then = w.block(s.Then)
		s.Else = w.block(s.Else)
	case *ast.NumberForStmt:
		return w.numericFor(s)
	case *ast.GenericForStmt:
		return w.genericFor(s)
	case *ast.ReturnStmt:
		w.expressions(s.Exprs)
	}
	return stmt
}

// numericFor converts strings to numbers, as in "for i = 1, ARGV[1]". gopher-lua omits that step.
func (w *rewriter) numericFor(s *ast.NumberForStmt) ast.Stmt {
	if s.Step == nil {
		s.Step = number(s, 1)
	}
	bounds := []ast.Expr{w.expression(s.Init), w.expression(s.Limit), single(w.expression(s.Step))}
	header := at(s, &ast.LocalAssignStmt{Exprs: []ast.Expr{variadicIntrinsic(s, boundsName, bounds...)}})
	s.Init = temporary(header)
	s.Limit = temporary(header)
	s.Step = temporary(header)
	s.Name = w.name(s.Name)
	s.Stmts = w.block(s.Stmts, s.Name)
	return at(s, &ast.DoBlockStmt{Stmts: []ast.Stmt{header, s}})
}

// genericFor evaluates the expressions after "in" into three variables. gopher-lua adjusts them to
// the number of names instead, so "for k, v in next, t" would start at an arbitrary key.
func (w *rewriter) genericFor(s *ast.GenericForStmt) ast.Stmt {
	w.expressions(s.Exprs)
	header := at(s, &ast.LocalAssignStmt{Exprs: s.Exprs})
	s.Exprs = []ast.Expr{temporary(header), temporary(header), temporary(header)}
	s.Stmts = loopBody(s, w.block(s.Stmts, s.Names...))
	return at(s, &ast.DoBlockStmt{Stmts: []ast.Stmt{header, s}})
}

// temporary adds a variable to a declaration.
func temporary(declaration *ast.LocalAssignStmt) ast.Expr {
	name := fmt.Sprintf("(temporary %d)", len(declaration.Names))
	declaration.Names = append(declaration.Names, name)
	return identifier(declaration, name)
}

// assignment rewrites "t[k] = v" to "set(t, k, v)". Every assignment first evaluates its operands
// into temporary variables, because gopher-lua generates wrong code for some assignments to
// existing local variables, such as "a, b = b, a" and "x = f() and y".
func (w *rewriter) assignment(s *ast.AssignStmt) ast.Stmt {
	w.expressions(s.Lhs)
	w.expressions(s.Rhs)
	operands := at(s, &ast.LocalAssignStmt{})
	evaluate := func(operand *ast.Expr) {
		operands.Exprs = append(operands.Exprs, *operand)
		*operand = temporary(operands)
	}
	unread := map[string][]*ast.Expr{} // the tables and keys that are local variables, by name
	for _, target := range s.Lhs {
		switch target := target.(type) {
		case *ast.AttrGetExpr:
			for _, operand := range []*ast.Expr{&target.Object, &target.Key} {
				if variable, ok := (*operand).(*ast.IdentExpr); ok && w.isLocal(variable) {
					unread[variable.Value] = append(unread[variable.Value], operand)
				} else {
					evaluate(operand)
				}
			}
		case *ast.IdentExpr: // "t[i], i = 1, 2" uses the old value of i
			for _, operand := range unread[target.Value] {
				evaluate(operand)
			}
			delete(unread, target.Value)
		}
	}
	operands.Exprs = append(operands.Exprs, s.Rhs...)
	stmts := []ast.Stmt{operands}
	for _, target := range s.Lhs {
		stmts = append(stmts, assign(target, temporary(operands)))
	}
	slices.Reverse(stmts[1:]) // Lua assigns from right to left
	return at(s, &ast.DoBlockStmt{Stmts: stmts})
}

func assign(target, value ast.Expr) ast.Stmt {
	if field, ok := target.(*ast.AttrGetExpr); ok {
		return at(target, &ast.FuncCallStmt{Expr: intrinsic(target, setName, field.Object, field.Key, value)})
	}
	return at(target, &ast.AssignStmt{Lhs: []ast.Expr{target}, Rhs: []ast.Expr{value}})
}

// loopBody starts a loop with an unused variable. gopher-lua computes the wrong target for a
// backward jump to another jump, as in "repeat if false then ... end until x".
func loopBody(loop ast.Stmt, stmts []ast.Stmt) []ast.Stmt {
	return append([]ast.Stmt{at(loop, &ast.LocalAssignStmt{Names: []string{"(unused)"}})}, stmts...)
}
