package script

import (
	"fmt"
	"slices"
	"strconv"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
)

// A rewriter replaces the operations that the meter must see with calls of intrinsics, and avoids
// the constructs that gopher-lua compiles incorrectly. It changes the syntax tree in place, and
// panics with a message if the script is invalid.
type rewriter struct {
	depth     int
	functions int // function expressions so far
}

func (w *rewriter) enter(node ast.PositionHolder) {
	if w.depth++; w.depth > maxNesting {
		reject(node, fmt.Sprintf("nesting exceeds the limit of %d levels", maxNesting))
	}
}

func (w *rewriter) leave() { w.depth-- }

func reject(node ast.PositionHolder, reason string) {
	panic(fmt.Sprintf("%s:%d: %s", chunkName, node.Line(), reason))
}

func (w *rewriter) block(stmts []ast.Stmt) []ast.Stmt {
	result := make([]ast.Stmt, 0, len(stmts))
	for _, stmt := range stmts {
		// The parser sets the last line for "local function f", but not for "local f = function".
		// Only the former has f in scope in its body.
		if s, ok := stmt.(*ast.LocalAssignStmt); ok && s.LastLine() != 0 {
			result = append(result, at(s, &ast.LocalAssignStmt{Names: s.Names}))
			stmt = at(s, &ast.AssignStmt{Lhs: []ast.Expr{identifier(s, s.Names[0])}, Rhs: s.Exprs})
		}
		functions := w.functions
		stmt = w.statement(stmt)
		if isLoop(stmt) && w.functions > functions {
			stmt = closeUpvaluesAfter(stmt)
		}
		result = append(result, stmt)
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
	case *ast.FuncCallStmt:
		s.Expr = w.expression(s.Expr)
	case *ast.DoBlockStmt:
		s.Stmts = w.block(s.Stmts)
	case *ast.WhileStmt: // the condition moves into the body, so that the loop starts with loopBody
		exit := at(s, &ast.IfStmt{Condition: s.Condition, Else: []ast.Stmt{at(s, &ast.BreakStmt{})}})
		s.Condition, s.Stmts = at(s, &ast.TrueExpr{}), w.loopBody(s, append([]ast.Stmt{exit}, s.Stmts...))
	case *ast.RepeatStmt:
		s.Condition, s.Stmts = w.expression(s.Condition), w.loopBody(s, s.Stmts)
	case *ast.IfStmt:
		s.Condition, s.Then, s.Else = w.expression(s.Condition), w.block(s.Then), w.block(s.Else)
	case *ast.NumberForStmt:
		s.Init, s.Limit, s.Step = w.loopBound(s.Init), w.loopBound(s.Limit), w.loopBound(s.Step)
		s.Stmts = w.block(s.Stmts)
	case *ast.GenericForStmt:
		w.expressions(s.Exprs)
		s.Stmts = w.loopBody(s, s.Stmts)
	case *ast.ReturnStmt:
		w.expressions(s.Exprs)
	case *ast.BreakStmt:
	default:
		reject(stmt, "goto and labels are not part of Lua 5.1")
	}
	return stmt
}

// assignment rewrites "t[k] = v" to "set(t, k, v)". Every other assignment first evaluates its
// operands into temporary variables, because gopher-lua generates wrong code for some assignments
// to existing local variables, such as "a, b = b, a" and "x = f() and y".
func (w *rewriter) assignment(s *ast.AssignStmt) ast.Stmt {
	w.expressions(s.Lhs)
	w.expressions(s.Rhs)
	if _, isField := s.Lhs[0].(*ast.AttrGetExpr); isField && len(s.Lhs) == 1 && len(s.Rhs) == 1 {
		return assign(s.Lhs[0], s.Rhs[0])
	}
	operands := at(s, &ast.LocalAssignStmt{})
	temporary := func() ast.Expr {
		name := fmt.Sprintf("(temporary %d)", len(operands.Names))
		operands.Names = append(operands.Names, name)
		return identifier(s, name)
	}
	for _, target := range s.Lhs {
		if field, ok := target.(*ast.AttrGetExpr); ok {
			operands.Exprs = append(operands.Exprs, field.Object, field.Key)
			field.Object, field.Key = temporary(), temporary()
		}
	}
	operands.Exprs = append(operands.Exprs, s.Rhs...)
	stmts := []ast.Stmt{operands}
	for _, target := range s.Lhs {
		stmts = append(stmts, assign(target, temporary()))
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
func (w *rewriter) loopBody(loop ast.Stmt, stmts []ast.Stmt) []ast.Stmt {
	return append([]ast.Stmt{at(loop, &ast.LocalAssignStmt{Names: []string{"(unused)"}})}, w.block(stmts)...)
}

// loopBound converts strings to numbers, as in "for i = 1, ARGV[1]". gopher-lua omits that step.
func (w *rewriter) loopBound(e ast.Expr) ast.Expr {
	if e == nil {
		return nil
	}
	return intrinsic(e, boundName, w.expression(e))
}

func (w *rewriter) expressions(list []ast.Expr) {
	for i, e := range list {
		list[i] = w.expression(e)
	}
}

func (w *rewriter) expression(expr ast.Expr) ast.Expr {
	if expr == nil {
		return nil
	}
	w.enter(expr)
	defer w.leave()
	switch e := expr.(type) {
	case *ast.NumberExpr:
		// gopher-lua reads some literals with leading zeros as octal.
		n, ok := parseNumber(e.Value)
		if !ok {
			reject(e, "malformed number")
		}
		e.Value = strconv.FormatFloat(n, 'e', -1, 64)
	case *ast.AttrGetExpr:
		e.Object, e.Key = w.expression(e.Object), w.expression(e.Key)
	case *ast.FuncCallExpr:
		e.Func, e.Receiver = w.expression(e.Func), w.expression(e.Receiver)
		w.expressions(e.Args)
	case *ast.LogicalOpExpr:
		e.Lhs, e.Rhs = w.expression(e.Lhs), w.expression(e.Rhs)
	case *ast.RelationalOpExpr:
		e.Lhs, e.Rhs = w.expression(e.Lhs), w.expression(e.Rhs)
	case *ast.ArithmeticOpExpr:
		e.Lhs, e.Rhs = w.expression(e.Lhs), w.expression(e.Rhs)
	case *ast.UnaryMinusOpExpr:
		e.Expr = w.expression(e.Expr)
	case *ast.UnaryNotOpExpr:
		e.Expr = w.expression(e.Expr)
	case *ast.UnaryLenOpExpr:
		e.Expr = w.expression(e.Expr)
	case *ast.StringConcatOpExpr:
		return w.concatenation(e)
	case *ast.TableExpr:
		return w.constructor(e)
	case *ast.FunctionExpr:
		w.functions++
		e.Stmts = w.block(e.Stmts)
		return intrinsic(e, closureName, e)
	}
	return expr
}

// concatenation rewrites "a .. b .. c" to "concat(a, b, c)".
func (w *rewriter) concatenation(e *ast.StringConcatOpExpr) ast.Expr {
	var operands []ast.Expr
	var rest ast.Expr = e
	for next, ok := e, true; ok; next, ok = rest.(*ast.StringConcatOpExpr) {
		operands, rest = append(operands, next.Lhs), next.Rhs
	}
	operands = append(operands, rest)
	w.expressions(operands)
	return intrinsic(e, concatName, operands...)
}

// constructor rewrites "{a, [k] = v, f()}" to "table(size, {a, [key(k)] = v, values(f())})".
func (w *rewriter) constructor(e *ast.TableExpr) ast.Expr {
	size, items := tableBytes, 0
	for i, field := range e.Fields {
		field.Key, field.Value = w.expression(field.Key), w.expression(field.Value)
		expands := field.Key == nil && i == len(e.Fields)-1 && isMultiple(field.Value)
		if items > 0 && items%lua.FieldsPerFlush == 0 && (field.Key != nil || expands) {
			// gopher-lua would overwrite the preceding items.
			reject(e, fmt.Sprintf("a key, call or '...' directly after item %d of a table is not supported", items))
		}
		if field.Key != nil {
			size += hashSlot
			field.Key, field.Value = intrinsic(e, keyName, field.Key), single(field.Value)
			continue
		}
		size, items = size+arraySlot, items+1
		if expands {
			values := identifier(e, valuesName)
			field.Value = at(e, &ast.FuncCallExpr{Func: values, Args: []ast.Expr{field.Value}})
		}
	}
	return intrinsic(e, tableName, at(e, &ast.NumberExpr{Value: strconv.Itoa(size)}), e)
}

// intrinsic returns a call with exactly the given arguments and one result.
func intrinsic(position ast.PositionHolder, name string, args ...ast.Expr) ast.Expr {
	single(args[len(args)-1])
	return at(position, &ast.FuncCallExpr{Func: identifier(position, name), Args: args, AdjustRet: true})
}

// isMultiple reports whether e can have any number of values.
func isMultiple(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.FuncCallExpr:
		return !e.AdjustRet
	case *ast.Comma3Expr:
		return !e.AdjustRet
	}
	return false
}

// single limits e to one value, as parentheses do.
func single(e ast.Expr) ast.Expr {
	switch e := e.(type) {
	case *ast.FuncCallExpr:
		e.AdjustRet = true
	case *ast.Comma3Expr:
		e.AdjustRet = true
	}
	return e
}

func identifier(position ast.PositionHolder, name string) ast.Expr {
	return at(position, &ast.IdentExpr{Value: name})
}

// at gives a new node the source position of an existing one.
func at[Node ast.PositionHolder](position ast.PositionHolder, node Node) Node {
	node.SetLine(position.Line())
	node.SetLastLine(max(position.Line(), position.LastLine()))
	return node
}
