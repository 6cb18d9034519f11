package script

import (
	"math"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// The names of the intrinsics are not identifiers, so scripts cannot call or shadow them.
const (
	setName     = "(set)"
	concatName  = "(concat)"
	tableName   = "(table)"
	keyName     = "(key)"
	valuesName  = "(values)"
	closureName = "(closure)"
	boundsName  = "(bounds)"
	argName     = "(arg)"
	inputPrefix = "input " // followed by KEYS or ARGV

	// Each arithmetic operator is also the name of an intrinsic. With this prefix, the intrinsic
	// takes the right operand first.
	reversedPrefix = "reversed "
)

func intrinsics() map[string]builtin {
	functions := map[string]builtin{
		setName:    intrinsicSet,
		concatName: intrinsicConcat,
		tableName: func(r *run, l *lua.LState) int {
			r.allocate(1, l.CheckInt(1))
			return 1
		},
		keyName: func(r *run, l *lua.LState) int {
			r.allocate(arrayIndex(l.Get(-1)), arraySlot)
			l.SetTop(1)
			return 1
		},
		valuesName: func(r *run, l *lua.LState) int {
			r.allocate(l.GetTop(), arraySlot)
			return l.GetTop()
		},
		closureName: func(r *run, l *lua.LState) int {
			r.allocate(1, closureBytes+upvalueBytes*len(l.CheckFunction(1).Upvalues))
			return 1
		},
		boundsName: intrinsicBounds,
		argName:    intrinsicArg,

		inputPrefix + "KEYS": pushKeys,
		inputPrefix + "ARGV": pushArgs,
	}
	for _, operator := range []byte(operators) {
		functions[string(operator)] = arithmetic(operator, 1, 2)
		functions[reversedPrefix+string(operator)] = arithmetic(operator, 2, 1)
	}
	return functions
}

func intrinsicBounds(r *run, l *lua.LState) int {
	for i := 1; i <= l.GetTop(); i++ {
		if l.Get(i).Type() == lua.LTNumber {
			continue
		}
		n, ok := r.toNumber(l.Get(i))
		if !ok {
			l.RaiseError("'for' initial value, limit and step must be numbers")
		}
		l.Replace(i, lua.LNumber(n))
	}
	return l.GetTop()
}

func intrinsicArg(r *run, l *lua.LState) int {
	t := r.newTable(l, l.GetTop(), 1)
	for i := 1; i <= l.GetTop(); i++ {
		t.RawSetInt(i, l.Get(i))
	}
	t.RawSetString("n", lua.LNumber(l.GetTop()))
	return push(l, t)
}

func intrinsicSet(r *run, l *lua.LState) int {
	t, ok := l.Get(1).(*lua.LTable)
	if !ok {
		l.RaiseError("attempt to index a %s value", l.Get(1).Type())
	}
	r.set(l, t, l.Get(2), l.Get(3))
	return 0
}

// set is the only way in which a script changes an existing table.
func (r *run) set(l *lua.LState, t *lua.LTable, key, value lua.LValue) {
	if t.Metatable != lua.LNil {
		raiseReadOnly(r, l)
	}
	if t.RawGet(key) == lua.LNil {
		if n, _ := key.(lua.LNumber); value == lua.LNil && key != lua.LNil && !math.IsNaN(float64(n)) {
			return
		}
		if index := arrayIndex(key); index > 0 {
			r.allocate(max(index-t.Len(), 1), arraySlot)
		} else {
			r.allocate(1, hashSlot)
		}
	} else if value == lua.LNil {
		if r.removed == nil {
			r.removed = map[slot]bool{}
		}
		r.removed[slotOf(t, key)] = true
	}
	l.RawSet(t, key, value)
}

// A slot is a key of a table. All array indexes share a slot, which bounds the memory for slots by
// the charges for tables and their other keys.
type slot struct {
	table *lua.LTable
	key   lua.LValue
}

func slotOf(t *lua.LTable, key lua.LValue) slot {
	if arrayIndex(key) > 0 {
		key = lua.LNil
	}
	return slot{t, key}
}

func raiseReadOnly(_ *run, l *lua.LState) int {
	l.RaiseError("Attempt to modify a readonly table")
	return 0
}

// arrayIndex returns key as an integer if gopher-lua stores it in the array part of a table, which
// has a slot for every smaller index. Otherwise it returns 0.
func arrayIndex(key lua.LValue) int {
	n, ok := key.(lua.LNumber)
	if !ok || n < 1 || n >= lua.LNumber(lua.MaxArrayIndex) || float64(n) != math.Trunc(float64(n)) {
		return 0
	}
	return int(n)
}

func intrinsicConcat(r *run, l *lua.LState) int {
	var b strings.Builder
	for i := 1; i <= l.GetTop(); i++ {
		if !lua.LVCanConvToString(l.Get(i)) {
			l.RaiseError("attempt to concatenate a %s value", l.Get(i).Type())
		}
		r.write(&b, toString(l.Get(i)))
	}
	return pushString(l, b.String())
}

// write appends s to a string that a script is building.
func (r *run) write(b *strings.Builder, s string) {
	r.step(1)
	r.allocate(1, len(s))
	b.WriteString(s)
}
