package script

import (
	"maps"
	"math"
	"slices"

	lua "github.com/yuin/gopher-lua"
)

// A sandbox holds the global variables and libraries. It is immutable after newSandbox returns.
type sandbox struct {
	env             *lua.LTable // only intrinsics, so that assignments to globals reach __newindex
	stringMetatable *lua.LTable
}

func newSandbox() *sandbox {
	stringLibrary := newLibrary(stringFunctions(), nil)
	globals := newLibrary(baseFunctions(), map[string]lua.LValue{
		"_VERSION": lua.LString("Lua 5.1"),
		"string":   stringLibrary,
		"table":    newLibrary(tableFunctions(), nil),
		"redis":    newLibrary(redisFunctions(), redisConstants()),
		"math": newLibrary(mathFunctions(), map[string]lua.LValue{
			"pi": lua.LNumber(math.Pi), "huge": lua.LNumber(math.Inf(1)),
		}),
	})
	globals.RawSetString("_G", globals)
	globals.RawSetString("server", globals.RawGetString("redis")) // the name in Valkey
	globals.Metatable = newLibrary(map[string]builtin{"__index": lookUpGlobal}, nil)

	// Only compiled code can reach the intrinsics; _G does not contain them.
	env := newLibrary(intrinsics(), nil)
	env.Metatable = newLibrary(
		map[string]builtin{"__newindex": raiseReadOnly}, map[string]lua.LValue{"__index": globals})
	return &sandbox{
		env:             env,
		stringMetatable: newLibrary(stringArithmetic(), map[string]lua.LValue{"__index": stringLibrary}),
	}
}

// newLibrary returns a read-only table.
func newLibrary(functions map[string]builtin, values map[string]lua.LValue) *lua.LTable {
	t := &lua.LTable{Metatable: &lua.LTable{Metatable: lua.LNil}}
	for _, name := range slices.Sorted(maps.Keys(functions)) {
		t.RawSetString(name, functions[name].function())
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		t.RawSetString(name, values[name])
	}
	return t
}

func (s *sandbox) newState() *lua.LState {
	const stackGrowth = 256
	l := lua.NewState(lua.Options{
		SkipOpenLibs:     true,
		CallStackSize:    maxCallDepth,
		RegistrySize:     stackGrowth,
		RegistryGrowStep: stackGrowth,
		RegistryMaxSize:  maxStackValues,
	})
	l.SetMetatable(lua.LString(""), s.stringMetatable)
	return l
}

// lookUpGlobal resolves the global variables that are not in the sandbox.
func lookUpGlobal(r *run, l *lua.LState) int {
	switch name := toString(l.Get(2)); name {
	case "KEYS":
		pushKeys(r, l)
	case "ARGV":
		pushArgs(r, l)
	case "bit", "cjson", "cmsgpack", "collectgarbage", "coroutine", "gcinfo", "getmetatable", "load", "loadstring",
		"os", "setmetatable", "struct":
		unsupported(name)(r, l)
	default:
		l.RaiseError("Script attempted to access nonexistent global variable '%s'", name)
	}
	return 1
}

func pushKeys(r *run, l *lua.LState) int {
	if r.keysTable == nil {
		r.keysTable = r.stringTable(l, r.keys)
	}
	return push(l, r.keysTable)
}

func pushArgs(r *run, l *lua.LState) int {
	if r.argsTable == nil {
		r.argsTable = r.stringTable(l, r.args)
	}
	return push(l, r.argsTable)
}

func (r *run) stringTable(l *lua.LState, list []string) *lua.LTable {
	t := r.newTable(l, len(list), 0)
	for i, s := range list {
		r.allocateString(len(s))
		t.RawSetInt(i+1, lua.LString(s))
	}
	return t
}

func (r *run) newTable(l *lua.LState, arraySize, hashSize int) *lua.LTable {
	r.allocate(1, tableBytes+arraySize*arraySlot+hashSize*hashSlot)
	return l.CreateTable(arraySize, hashSize)
}

// unsupported returns a function that raises an error for a feature that only Redis provides.
func unsupported(name string) builtin {
	return func(r *run, l *lua.LState) int {
		r.fatal = true
		l.RaiseError("'%s' is not supported in scripts on a lockd gateway", name)
		return 0
	}
}
