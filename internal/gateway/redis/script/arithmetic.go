package script

import (
	"math"
	"math/big"

	lua "github.com/yuin/gopher-lua"
)

// operators are the binary arithmetic operators.
const operators = "+-*/%^"

// calculate applies one of the operators. The instructions of gopher-lua drop the sign of zero,
// and round remainders and powers differently from Lua.
func calculate(operator byte, x, y float64) float64 {
	switch operator {
	case '+':
		return x + y
	case '-':
		return x - y
	case '*':
		return x * y
	case '/':
		return x / y
	case '%':
		return x - float64(math.Floor(x/y)*y) // the conversion prevents a fused multiply-add
	}
	return power(x, y)
}

// power is like math.Pow, but rounds only once if y is an integer, so that 10^-30 equals 1e-30.
func power(x, y float64) float64 {
	const precision = 128
	estimate := math.Pow(x, y)
	isFinite := math.Abs(estimate) <= math.MaxFloat64 && math.Abs(y) <= math.MaxInt32
	isExact := x == math.Trunc(x) && y > 0 && math.Abs(estimate) < maxExactInteger
	if !isFinite || isExact || estimate == 0 || y == 0 || y != math.Trunc(y) {
		return estimate
	}
	product, factor := big.NewFloat(1).SetPrec(precision), big.NewFloat(x).SetPrec(precision)
	if y < 0 {
		factor.Quo(product, factor)
	}
	for n := int(math.Abs(y)); n > 0; n /= 2 {
		if n%2 == 1 {
			product.Mul(product, factor)
		}
		factor.Mul(factor, factor)
	}
	result, _ := product.Float64()
	return result
}

// arithmetic returns a function that applies an operator to the arguments at the given positions.
func arithmetic(operator byte, left, right int) builtin {
	return func(r *run, l *lua.LState) int {
		return pushNumber(l, calculate(operator, r.operand(l, left), r.operand(l, right)))
	}
}

func (r *run) operand(l *lua.LState, i int) float64 {
	n, ok := r.toNumber(l.Get(i))
	if !ok {
		l.RaiseError("attempt to perform arithmetic on a %s value", l.Get(i).Type())
	}
	return n
}

// stringArithmetic returns the metamethods for the operators that are not always intrinsics, as in
// "ARGV[1] + 1". Without them, gopher-lua would apply Go's syntax and read "010" as 8.
func stringArithmetic() map[string]builtin {
	return map[string]builtin{
		"__add": arithmetic('+', 1, 2),
		"__sub": arithmetic('-', 1, 2),
		"__unm": func(r *run, l *lua.LState) int { return pushNumber(l, -r.operand(l, 1)) },
	}
}
