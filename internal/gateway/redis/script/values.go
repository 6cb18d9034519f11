package script

import (
	"errors"
	"math"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

const (
	// maxExactInteger is the end of the range in which a Lua number can represent every integer.
	maxExactInteger = 1 << 53

	whitespace = " \t\n\v\f\r"
)

// formatNumber formats n like %.*g in C, except that integers up to maxExactInteger keep all
// digits. Lua's precision of 14 digits would corrupt large fencing tokens.
func formatNumber(n float64, precision int) string {
	switch {
	case math.IsNaN(n):
		return "nan"
	case math.IsInf(n, 1):
		return "inf"
	case math.IsInf(n, -1):
		return "-inf"
	case n == math.Trunc(n) && math.Abs(n) <= maxExactInteger:
		return strconv.FormatFloat(n, 'f', 0, 64)
	}
	return strconv.FormatFloat(n, 'g', precision, 64)
}

// toString converts v as Lua's tostring does, but does not reveal memory addresses.
func toString(v lua.LValue) string {
	switch v := v.(type) {
	case lua.LNumber:
		return formatNumber(float64(v), 14)
	case lua.LString, lua.LBool, *lua.LNilType:
		return v.String()
	}
	return v.Type().String()
}

// parseNumber parses a decimal or hexadecimal number like strtod in C.
func parseNumber(s string) (float64, bool) {
	s = strings.Trim(cString(s), whitespace)
	if unsigned, _ := cutSign(s); strings.EqualFold(unsigned, "nan") {
		return math.NaN(), true
	}
	if strings.Contains(s, "_") {
		return 0, false
	}
	if strings.ContainsAny(s, "xX") && !strings.ContainsAny(s, "pP") {
		s += "p0" // Go requires an exponent in hexadecimal numbers
	}
	n, err := strconv.ParseFloat(s, 64)
	return n, err == nil || errors.Is(err, strconv.ErrRange)
}

// cString returns s up to its first zero byte, for places where Lua uses a C string.
func cString(s string) string {
	s, _, _ = strings.Cut(s, "\x00")
	return s
}

func cutSign(s string) (unsigned string, negative bool) {
	unsigned, negative = strings.CutPrefix(s, "-")
	if negative {
		return unsigned, true
	}
	return strings.TrimPrefix(s, "+"), false
}

// toNumber converts a number or a numeric string.
func (r *run) toNumber(v lua.LValue) (float64, bool) {
	switch v := v.(type) {
	case lua.LNumber:
		return float64(v), true
	case lua.LString:
		r.step(len(v) / 4)
		return parseNumber(string(v))
	}
	return 0, false
}

// toInteger truncates n. Values out of range become the minimum, as they do in Redis on x86-64.
func toInteger(n float64) int64 {
	if math.Abs(n) < 1<<63 {
		return int64(n)
	}
	return math.MinInt64
}

// numberArg returns argument i, which must be a number or a numeric string.
func (r *run) numberArg(l *lua.LState, i int) float64 {
	n, ok := r.toNumber(l.Get(i))
	if !ok {
		l.TypeError(i, lua.LTNumber)
	}
	return n
}

// intArg returns argument i as a position or count. It clamps the value, so that sums and
// differences of two results cannot overflow.
func (r *run) intArg(l *lua.LState, i int) int {
	const limit = math.MaxInt32 / 2
	n := r.numberArg(l, i)
	if math.IsNaN(n) {
		return 0
	}
	return int(min(max(n, -limit), limit))
}

func (r *run) optionalIntArg(l *lua.LState, i, fallback int) int {
	if l.Get(i) == lua.LNil {
		return fallback
	}
	return r.intArg(l, i)
}

// stringArg returns argument i, which must be a string or a number.
func stringArg(l *lua.LState, i int) string {
	if !lua.LVCanConvToString(l.Get(i)) {
		l.TypeError(i, lua.LTString)
	}
	return toString(l.Get(i))
}

// field returns v[name], or nil if v is not a table.
func field(v lua.LValue, name string) lua.LValue {
	if t, ok := v.(*lua.LTable); ok {
		return t.RawGetString(name)
	}
	return lua.LNil
}

func stringField(v lua.LValue, name string) (string, bool) {
	s, ok := field(v, name).(lua.LString)
	return string(s), ok
}

// push pushes the results of a builtin and returns their number.
func push(l *lua.LState, values ...lua.LValue) int {
	for _, v := range values {
		l.Push(v)
	}
	return len(values)
}

func pushNumber[N int | float64](l *lua.LState, n N) int { return push(l, lua.LNumber(n)) }

func pushString(l *lua.LState, s string) int { return push(l, lua.LString(s)) }
