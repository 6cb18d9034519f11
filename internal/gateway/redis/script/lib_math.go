package script

import (
	"math"
	"math/rand/v2"

	lua "github.com/yuin/gopher-lua"
)

func mathFunctions() map[string]builtin {
	functions := map[string]builtin{
		"atan2":      binary(math.Atan2),
		"fmod":       binary(math.Mod),
		"mod":        binary(math.Mod),
		"pow":        binary(math.Pow),
		"ldexp":      binary(func(x, exp float64) float64 { return math.Ldexp(x, int(int32(toInteger(exp)))) }),
		"max":        fold(math.Max),
		"min":        fold(math.Min),
		"random":     mathRandom,
		"randomseed": mathRandomSeed,
		"modf": func(r *run, l *lua.LState) int {
			whole, fraction := math.Modf(r.numberArg(l, 1))
			return pushNumber(l, whole) + pushNumber(l, fraction)
		},
		"frexp": func(r *run, l *lua.LState) int {
			fraction, exp := math.Frexp(r.numberArg(l, 1))
			return pushNumber(l, fraction) + pushNumber(l, exp)
		},
	}
	for name, f := range map[string]func(float64) float64{
		"abs": math.Abs, "ceil": math.Ceil, "floor": math.Floor, "sqrt": math.Sqrt,
		"exp": math.Exp, "log": math.Log, "log10": math.Log10,
		"sin": math.Sin, "cos": math.Cos, "tan": math.Tan, "asin": math.Asin, "acos": math.Acos, "atan": math.Atan,
		"sinh": math.Sinh, "cosh": math.Cosh, "tanh": math.Tanh,
		"deg": func(x float64) float64 { return x / (math.Pi / 180) },
		"rad": func(x float64) float64 { return x * (math.Pi / 180) },
	} {
		functions[name] = func(r *run, l *lua.LState) int { return pushNumber(l, f(r.numberArg(l, 1))) }
	}
	return functions
}

func binary(f func(x, y float64) float64) builtin {
	return func(r *run, l *lua.LState) int { return pushNumber(l, f(r.numberArg(l, 1), r.numberArg(l, 2))) }
}

func fold(f func(x, y float64) float64) builtin {
	return func(r *run, l *lua.LState) int {
		r.step(l.GetTop())
		result := r.numberArg(l, 1)
		for i := 2; i <= l.GetTop(); i++ {
			result = f(result, r.numberArg(l, i))
		}
		return pushNumber(l, result)
	}
}

func mathRandom(r *run, l *lua.LState) int {
	if r.random == nil {
		r.random = rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	}
	low, high := 1.0, 0.0
	switch l.GetTop() {
	case 0:
		return pushNumber(l, r.random.Float64())
	case 1:
		high = math.Trunc(r.numberArg(l, 1))
	case 2:
		low, high = math.Trunc(r.numberArg(l, 1)), math.Trunc(r.numberArg(l, 2))
	default:
		l.RaiseError("wrong number of arguments")
	}
	if low > high {
		l.ArgError(l.GetTop(), "interval is empty")
	}
	return pushNumber(l, low+math.Floor(r.random.Float64()*(high-low+1)))
}

func mathRandomSeed(r *run, l *lua.LState) int {
	r.random = rand.New(rand.NewPCG(math.Float64bits(r.numberArg(l, 1)), 0))
	return 0
}

// stringArithmetic returns the metamethods for arithmetic on strings, as in "ARGV[1] + 1". Without
// them, gopher-lua would apply Go's syntax and read "010" as 8.
func stringArithmetic() map[string]builtin {
	operator := func(f func(x, y float64) float64) builtin {
		return func(r *run, l *lua.LState) int {
			var operands [2]float64
			for i := range l.GetTop() {
				n, ok := r.toNumber(l.Get(i + 1))
				if !ok {
					l.RaiseError("attempt to perform arithmetic on a %s value", l.Get(i+1).Type())
				}
				operands[i] = n
			}
			return pushNumber(l, f(operands[0], operands[1]))
		}
	}
	return map[string]builtin{
		"__add": operator(func(x, y float64) float64 { return x + y }),
		"__sub": operator(func(x, y float64) float64 { return x - y }),
		"__mul": operator(func(x, y float64) float64 { return x * y }),
		"__div": operator(func(x, y float64) float64 { return x / y }),
		"__mod": operator(func(x, y float64) float64 { return x - math.Floor(x/y)*y }),
		"__pow": operator(math.Pow),
		"__unm": operator(func(x, _ float64) float64 { return -x }),
	}
}
