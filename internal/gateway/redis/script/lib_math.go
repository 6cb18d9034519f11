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
		"pow":        binary(power),
		"ldexp":      binary(func(x, exp float64) float64 { return math.Ldexp(x, int(int32(toInteger(exp)))) }),
		"max":        extreme(func(x, y float64) bool { return x > y }),
		"min":        extreme(func(x, y float64) bool { return x < y }),
		"random":     mathRandom,
		"randomseed": mathRandomSeed,
		"modf": func(r *run, l *lua.LState) int {
			whole, fraction := math.Modf(r.numberArg(l, 1))
			if math.IsInf(whole, 0) {
				fraction = math.Copysign(0, whole)
			}
			return pushNumber(l, whole) + pushNumber(l, fraction)
		},
		"frexp": func(r *run, l *lua.LState) int {
			fraction, exp := math.Frexp(r.numberArg(l, 1))
			return pushNumber(l, fraction) + pushNumber(l, exp)
		},
	}
	for name, f := range map[string]func(float64) float64{
		"abs": math.Abs, "ceil": math.Ceil, "floor": math.Floor, "sqrt": math.Sqrt,
		"exp": math.Exp, "log": math.Log, "log10": log10,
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

// extreme returns max or min. Those of package math treat NaN and -0 differently from Lua.
func extreme(replaces func(x, y float64) bool) builtin {
	return func(r *run, l *lua.LState) int {
		r.step(l.GetTop())
		result := r.numberArg(l, 1)
		for i := 2; i <= l.GetTop(); i++ {
			if n := r.numberArg(l, i); replaces(n, result) {
				result = n
			}
		}
		return pushNumber(l, result)
	}
}

func mathRandom(r *run, l *lua.LState) int {
	fraction := r.nextRandom()
	low, high := 1.0, 0.0
	switch l.GetTop() {
	case 0:
		return pushNumber(l, fraction)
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
	return pushNumber(l, low+math.Floor(fraction*(high-low+1)))
}

func mathRandomSeed(r *run, l *lua.LState) int {
	r.random = uint64(toInteger(r.numberArg(l, 1)))<<16 | 0x330e
	return 0
}

// nextRandom returns a number in [0, 1). Like Redis, it uses the generator lrand48 of POSIX.
func (r *run) nextRandom() float64 {
	if r.random == 0 {
		r.random = rand.Uint64()
	}
	r.random = (r.random*0x5deece66d + 0xb) % (1 << 48)
	return float64((r.random>>17)%math.MaxInt32) / math.MaxInt32
}

// log10 is exact for powers of ten, unlike math.Log10.
func log10(x float64) float64 {
	estimate := math.Log10(x)
	if rounded := math.Round(estimate); power(10, rounded) == x {
		return rounded
	}
	return estimate
}
