package script

import (
	"sort"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

func tableFunctions() map[string]builtin {
	return map[string]builtin{
		"concat":   tableConcat,
		"insert":   tableInsert,
		"remove":   tableRemove,
		"sort":     tableSort,
		"maxn":     tableMaxN,
		"getn":     func(_ *run, l *lua.LState) int { return pushNumber(l, l.CheckTable(1).Len()) },
		"foreach":  unsupported("table.foreach"),
		"foreachi": unsupported("table.foreachi"),
		"setn":     unsupported("table.setn"),
	}
}

func tableConcat(r *run, l *lua.LState) int {
	t := l.CheckTable(1)
	var separator string
	if l.Get(2) != lua.LNil {
		separator = stringArg(l, 2)
	}
	first, last := r.optionalIntArg(l, 3, 1), r.optionalIntArg(l, 4, t.Len())
	var b strings.Builder
	for i := first; i <= last; i++ {
		value := element(t, i)
		if !lua.LVCanConvToString(value) {
			l.RaiseError("invalid value (%s) at index %d in table for 'concat'", value.Type(), i)
		}
		if i > first {
			r.write(&b, separator)
		}
		r.write(&b, toString(value))
	}
	return pushString(l, b.String())
}

func tableInsert(r *run, l *lua.LState) int {
	t := l.CheckTable(1)
	end := t.Len() + 1
	position := end
	switch l.GetTop() {
	case 2:
	case 3:
		position = r.intArg(l, 2)
	default:
		l.RaiseError("wrong number of arguments to 'insert'")
	}
	for i := end; i > position; i-- {
		r.setElement(l, t, i, element(t, i-1))
	}
	r.setElement(l, t, position, l.Get(-1))
	return 0
}

func tableRemove(r *run, l *lua.LState) int {
	t := l.CheckTable(1)
	last := t.Len()
	position := r.optionalIntArg(l, 2, last)
	if position < 1 || position > last {
		return 0
	}
	removed := element(t, position)
	for i := position; i <= last; i++ {
		r.setElement(l, t, i, element(t, i+1))
	}
	return push(l, removed)
}

func (r *run) setElement(l *lua.LState, t *lua.LTable, i int, value lua.LValue) {
	r.step(1)
	r.set(l, t, lua.LNumber(i), value)
}

// tableSort sorts a copy, because the comparison function can change the table.
func tableSort(r *run, l *lua.LState) int {
	t, less := l.CheckTable(1), l.OptFunction(2, nil)
	r.allocate(t.Len(), arraySlot)
	values := make([]lua.LValue, t.Len())
	for i := range values {
		values[i] = element(t, i+1)
	}
	sort.Slice(values, func(i, j int) bool {
		r.step(1)
		if less == nil {
			return l.LessThan(values[i], values[j])
		}
		push(l, less, values[i], values[j])
		l.Call(2, 1)
		defer l.Pop(1)
		return l.ToBool(-1)
	})
	for i, value := range values {
		r.setElement(l, t, i+1, value)
	}
	return 0
}

func tableMaxN(r *run, l *lua.LState) int {
	t := l.CheckTable(1)
	var largest lua.LNumber
	for key, _ := r.next(t, lua.LNil); key != lua.LNil; key, _ = r.next(t, key) {
		if n, ok := key.(lua.LNumber); ok {
			largest = max(largest, n)
		}
	}
	return push(l, largest)
}
