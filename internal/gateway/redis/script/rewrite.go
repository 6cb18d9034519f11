package script

import (
	"fmt"
	"math"
	"slices"
	"strconv"

	lua "github.com/yuin/gopher-lua"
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
	if w.depth++; w.depth > maxNesting {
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
		s.Condition, s.Then, s.Else = w.expression(s.Condition), w.block(s.Then), w.block(s.Else)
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
	s.Init, s.Limit, s.Step = temporary(header), temporary(header), temporary(header)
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
		n, _ := constant(e)
		return number(e, n) // gopher-lua reads 0010 as octal, and 1e999 as NaN
	case *ast.StringExpr:
		e.Value = w.name(e.Value)
	case *ast.IdentExpr:
		e.Value = w.name(e.Value)
		if e.Value == "arg" {
			w.argUses++
		}
	case *ast.Comma3Expr:
		w.usesVarargs = true
	case *ast.AttrGetExpr:
		e.Object, e.Key = w.object(e.Object), w.expression(e.Key)
	case *ast.FuncCallExpr:
		e.Func, e.Receiver, e.Method = w.expression(e.Func), w.expression(e.Receiver), w.name(e.Method)
		w.expressions(e.Args)
	case *ast.LogicalOpExpr:
		e.Lhs, e.Rhs = w.expression(e.Lhs), w.expression(e.Rhs)
		if truth, ok := constantTruth(e.Lhs); ok && truth == (e.Operator == "and") {
			return single(e.Rhs) // as in Lua, which matters to isLocal
		}
	case *ast.RelationalOpExpr:
		e.Lhs, e.Rhs = w.expression(e.Lhs), w.expression(e.Rhs)
	case *ast.ArithmeticOpExpr:
		return w.arithmetic(e)
	case *ast.UnaryMinusOpExpr:
		e.Expr = w.expression(e.Expr)
		if n, ok := constant(e.Expr); ok {
			return number(e, -n)
		}
	case *ast.UnaryNotOpExpr:
		e.Expr = w.expression(e.Expr)
	case *ast.UnaryLenOpExpr:
		e.Expr = w.expression(e.Expr)
	case *ast.StringConcatOpExpr:
		return w.concatenation(e)
	case *ast.TableExpr:
		return w.constructor(e)
	case *ast.FunctionExpr:
		return w.function(e)
	}
	return expr
}

// object rewrites the t of "t[k]". Lock scripts mostly index KEYS and ARGV, which an intrinsic
// returns faster than lookUpGlobal.
func (w *rewriter) object(e ast.Expr) ast.Expr {
	if variable, ok := e.(*ast.IdentExpr); ok && isInput(variable.Value) && !w.shadowsInput {
		return single(variadicIntrinsic(e, inputPrefix+variable.Value))
	}
	return w.expression(e)
}

func isInput(name string) bool { return name == "KEYS" || name == "ARGV" }

// function rewrites a function to "closure(function)". In Lua 5.1, a variadic function that does
// not use "..." has its extra arguments in the table "arg".
func (w *rewriter) function(e *ast.FunctionExpr) ast.Expr {
	outer := *w
	w.functions++
	w.locals, w.usesVarargs = nil, false
	if e.ParList.HasVargs {
		w.locals = []string{"arg"}
	}
	e.Stmts = w.block(e.Stmts, e.ParList.Names...)
	if e.ParList.HasVargs && !w.usesVarargs && w.argUses > outer.argUses {
		table := variadicIntrinsic(e, argName, at(e, &ast.Comma3Expr{}))
		declaration := at(e, &ast.LocalAssignStmt{Names: []string{"arg"}, Exprs: []ast.Expr{table}})
		e.Stmts = append([]ast.Stmt{declaration}, e.Stmts...)
	}
	w.locals, w.usesVarargs = outer.locals, outer.usesVarargs
	return intrinsic(e, closureName, e)
}

// arithmetic folds the same constants as Lua, and otherwise calls calculate through an intrinsic.
func (w *rewriter) arithmetic(e *ast.ArithmeticOpExpr) ast.Expr {
	e.Lhs, e.Rhs = w.expression(e.Lhs), w.expression(e.Rhs)
	operator := e.Operator[0]
	x, leftIsConstant := constant(e.Lhs)
	y, rightIsConstant := constant(e.Rhs)
	if leftIsConstant && rightIsConstant && (operator != '/' || y != 0) {
		if n := calculate(operator, x, y); !math.IsNaN(n) {
			return number(e, n)
		}
	}
	switch {
	case (operator == '+' || operator == '-') && (x != 0 || y != 0):
		return e // the instruction is correct, because the result cannot be -0
	case w.isLocal(e.Lhs):
		return intrinsic(e, reversedPrefix+e.Operator, e.Rhs, e.Lhs)
	}
	return intrinsic(e, e.Operator, e.Lhs, e.Rhs)
}

// constant returns the value of e if it is a numeral, and otherwise 0.
func constant(e ast.Expr) (n float64, ok bool) {
	if numeral, ok := e.(*ast.NumberExpr); ok {
		return parseNumber(numeral.Value)
	}
	return 0, false
}

// constantTruth returns the value of e as a condition, if e is a constant.
func constantTruth(e ast.Expr) (truth, ok bool) {
	switch e := e.(type) {
	case *ast.NilExpr, *ast.FalseExpr:
		return false, true
	case *ast.TrueExpr, *ast.NumberExpr, *ast.StringExpr:
		return true, true
	case *ast.UnaryNotOpExpr:
		truth, ok = constantTruth(e.Expr)
		return !truth, ok
	}
	return false, false
}

func number(position ast.PositionHolder, n float64) ast.Expr {
	return at(position, &ast.NumberExpr{Value: strconv.FormatFloat(n, 'e', -1, 64)})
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

// constructor rewrites "{a, [k] = v, f()}" to "table(size, {a, [key(k)] = v, values(f())})". If k
// is a local variable, the field becomes "[k] = key(v, k)".
func (w *rewriter) constructor(e *ast.TableExpr) ast.Expr {
	size, items := tableBytes, 0
	for i, field := range e.Fields {
		field.Key, field.Value = w.expression(field.Key), w.expression(field.Value)
		expands := field.Key == nil && i == len(e.Fields)-1 && isMultiple(field.Value)
		if items > 0 && items%lua.FieldsPerFlush == 0 && (field.Key != nil || expands) {
			// gopher-lua would overwrite the preceding items.
			reason := fmt.Sprintf("a key, call or '...' directly after item %d of a table is not supported", items)
			reject(e.Line(), reason)
		}
		if field.Key != nil {
			size += hashSlot
			if w.isLocal(field.Key) {
				field.Value = intrinsic(e, keyName, field.Value, field.Key)
			} else {
				field.Key, field.Value = intrinsic(e, keyName, field.Key), single(field.Value)
			}
			continue
		}
		size, items = size+arraySlot, items+1
		if expands {
			field.Value = variadicIntrinsic(e, valuesName, field.Value)
		}
	}
	return intrinsic(e, tableName, number(e, float64(size)), e)
}

// intrinsic returns a call with exactly the given arguments and one result.
func intrinsic(position ast.PositionHolder, name string, args ...ast.Expr) ast.Expr {
	single(args[len(args)-1])
	return single(variadicIntrinsic(position, name, args...))
}

// variadicIntrinsic returns a call with any number of results, whose last argument can expand.
func variadicIntrinsic(position ast.PositionHolder, name string, args ...ast.Expr) ast.Expr {
	return at(position, &ast.FuncCallExpr{Func: identifier(position, name), Args: args})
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
