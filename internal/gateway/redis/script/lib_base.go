package script

import (
	"fmt"
	"hash/maphash"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

func baseFunctions() map[string]builtin {
	next, nextIndex := builtin(baseNext).function(), builtin(baseNextIndex).function()
	return map[string]builtin{
		"assert":   baseAssert,
		"error":    baseError,
		"pcall":    basePcall,
		"xpcall":   baseXpcall,
		"next":     baseNext,
		"select":   baseSelect,
		"tonumber": baseToNumber,
		"unpack":   baseUnpack,
		"pairs":    func(_ *run, l *lua.LState) int { return push(l, next, l.CheckTable(1), lua.LNil) },
		"ipairs":   func(_ *run, l *lua.LState) int { return push(l, nextIndex, l.CheckTable(1), lua.LNumber(0)) },
		"rawequal": func(_ *run, l *lua.LState) int { return push(l, lua.LBool(l.CheckAny(1) == l.CheckAny(2))) },
		"rawget":   func(_ *run, l *lua.LState) int { return push(l, l.CheckTable(1).RawGet(l.CheckAny(2))) },
		"tostring": baseToString(),
		"type":     func(_ *run, l *lua.LState) int { return pushString(l, l.CheckAny(1).Type().String()) },
		"rawset": func(r *run, l *lua.LState) int {
			r.set(l, l.CheckTable(1), l.CheckAny(2), l.CheckAny(3))
			return push(l, l.Get(1))
		},
	}
}

// baseToString gives each table and function a distinct string, with a hash for its address.
func baseToString() builtin {
	seed := maphash.MakeSeed()
	return func(r *run, l *lua.LState) int {
		v := l.CheckAny(1)
		text := toString(v)
		if v.Type() == lua.LTTable || v.Type() == lua.LTFunction {
			text = fmt.Sprintf("%s: %#x", text, maphash.Comparable(seed, v))
			r.allocateString(len(text))
		}
		return pushString(l, text)
	}
}

func baseAssert(r *run, l *lua.LState) int {
	if lua.LVIsFalse(l.CheckAny(1)) {
		message := "assertion failed!"
		if l.Get(2) != lua.LNil {
			message = stringArg(l, 2)
		}
		r.raise(l, lua.LString(message), 1)
	}
	return l.GetTop()
}

func baseError(r *run, l *lua.LState) int {
	r.raise(l, l.Get(1), r.optionalIntArg(l, 2, 1))
	return 0
}

// raise raises a value of the script. A message gets the position of the Lua function at the given
// level of the stack, if there is one.
func (r *run) raise(l *lua.LState, value lua.LValue, level int) {
	if lua.LVCanConvToString(value) && level > 0 {
		message := toString(value)
		if position := l.Where(level); strings.HasPrefix(position, chunkName) {
			message = position + " " + message
		}
		value = lua.LString(message)
	}
	r.raising = true
	l.Error(value, 0)
}

func basePcall(r *run, l *lua.LState) int {
	l.CheckAny(1)
	results, raised := r.try(l, l.GetTop())
	if raised == nil {
		return results
	}
	if text, ok := stringField(raised, "err"); ok { // Redis converts error replies to strings
		raised = lua.LString(text)
	}
	return push(l, lua.LFalse, raised)
}

func baseXpcall(r *run, l *lua.LState) int {
	handler := l.CheckAny(2)
	results, raised := r.try(l, 1)
	if raised == nil {
		return results
	}
	l.SetTop(0)
	push(l, handler, raised)
	_, raised = r.try(l, 2)
	if raised != nil {
		return push(l, lua.LFalse, lua.LString("error in error handling"))
	}
	return push(l, lua.LFalse, l.Get(4)) // after the handler, its argument and true
}

// try calls the function at the bottom of the stack with the next n-1 values. On success, it pushes
// true and the results, and returns their number. Otherwise it returns the error value.
func (r *run) try(l *lua.LState, n int) (pushed int, raised lua.LValue) {
	if r.depth > maxPcallDepth {
		r.abort(errorf("ERR script exceeded the limit of %d nested pcalls", maxPcallDepth))
	}
	r.step(callSteps + n)
	var results []lua.LValue
	raised = r.protect(func(inner *lua.LState) {
		for i := 1; i <= n; i++ {
			inner.Push(l.Get(i))
		}
		inner.Call(n-1, lua.MultRet)
		for i := 1; i <= inner.GetTop(); i++ {
			results = append(results, inner.Get(i))
		}
	})
	if r.aborted != nil {
		r.abort(r.aborted)
	}
	if r.fatal {
		l.Error(raised, 0)
	}
	if message, ok := raised.(lua.LString); ok {
		r.allocateString(len(message))
	}
	if raised != nil {
		r.step(errorSteps)
		return 0, raised
	}
	r.step(len(results))
	return push(l, lua.LTrue) + push(l, results...), nil
}

func baseNext(r *run, l *lua.LState) int {
	t, key := l.CheckTable(1), l.Get(2)
	if key != lua.LNil && t.RawGet(key) == lua.LNil && !r.removed[slotOf(t, key)] {
		if index := arrayIndex(key); index == 0 || index > t.Len() {
			l.RaiseError("invalid key to 'next'") // gopher-lua would skip an entry
		}
	}
	key, value := r.next(t, key)
	if key == lua.LNil {
		return push(l, key)
	}
	return push(l, key, value)
}

// next returns the entry of t after key. It charges a step, so that the clock is checked while a
// traversal skips many deleted entries.
func (r *run) next(t *lua.LTable, key lua.LValue) (nextKey, value lua.LValue) {
	r.step(1)
	return t.Next(key)
}

// baseNextIndex is the iterator of ipairs.
func baseNextIndex(r *run, l *lua.LState) int {
	i := r.intArg(l, 2) + 1
	if value := element(l.CheckTable(1), i); value != lua.LNil {
		return push(l, lua.LNumber(i), value)
	}
	return 0
}

func baseSelect(r *run, l *lua.LState) int {
	count := l.GetTop() - 1
	if s, _ := l.Get(1).(lua.LString); strings.HasPrefix(string(s), "#") {
		return pushNumber(l, count)
	}
	first := r.intArg(l, 1)
	if first < 0 {
		first += count + 1
	}
	if first < 1 {
		l.ArgError(1, "index out of range")
	}
	return max(count-first+1, 0)
}

func baseToNumber(r *run, l *lua.LState) int {
	base := r.optionalIntArg(l, 2, 10)
	if base == 10 {
		if n, ok := r.toNumber(l.CheckAny(1)); ok {
			return pushNumber(l, n)
		}
		return push(l, lua.LNil)
	}
	if base < 2 || base > 36 {
		l.ArgError(2, "base out of range")
	}
	digits := stringArg(l, 1)
	r.scan(len(digits))
	// The rest follows strtoul in C.
	digits, negative := cutSign(strings.ToLower(strings.Trim(cString(digits), whitespace)))
	if base == 16 {
		digits = strings.TrimPrefix(digits, "0x")
	}
	if digits == "" || strings.Trim(digits, "0123456789abcdefghijklmnopqrstuvwxyz"[:base]) != "" {
		return push(l, lua.LNil)
	}
	n, err := strconv.ParseUint(digits, base, 64) // the maximum if out of range
	if negative && err == nil {
		n = -n
	}
	return pushNumber(l, float64(n))
}

func baseUnpack(r *run, l *lua.LState) int {
	t := l.CheckTable(1)
	first, last := r.optionalIntArg(l, 2, 1), r.optionalIntArg(l, 3, t.Len())
	count := max(last-first+1, 0)
	r.reserve(l, count)
	for i := first; i <= last; i++ {
		l.Push(element(t, i))
	}
	return count
}

// reserve charges for pushing count results.
func (r *run) reserve(l *lua.LState, count int) {
	if count > maxStackValues {
		r.fatal = true
		l.RaiseError("%d results exceed the stack limit of %d values", count, maxStackValues)
	}
	r.step(count)
}

// element returns t[i]. Unlike RawGetInt, it also finds indexes below 1.
func element(t *lua.LTable, i int) lua.LValue { return t.RawGet(lua.LNumber(i)) }
