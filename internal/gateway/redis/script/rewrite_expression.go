package script

import (
	"fmt"
	"math"
	"strconv"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
)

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
		e.Func = w.expression(e.Func)
		e.Receiver = w.expression(e.Receiver)
		e.Method = w.name(e.Method)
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
