package script

import (
	"errors"
	"fmt"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/lockd/lockd/internal/gateway/redis/resp"
)

// A run is the state of one execution of a script. It is the context of its interpreter states.
type run struct {
	meter

	call       func(args []string) (resp.Value, error)
	keys, args []string

	keysTable, argsTable *lua.LTable   // created on first use
	resp3                bool          // set by redis.setresp
	random               uint64        // the state of math.random, or 0 before its first use
	removed              map[slot]bool // deleted keys, from which next can continue
	depth                int           // active calls of protect
	errorLine            int           // the line that raised the latest error
	resultBytes          int
	result               resp.Value

	// fatal is set for an error that Redis would not raise. pcall does not catch the error, because
	// the script would continue on another path than in Redis.
	fatal   bool
	raising bool // the current error is from the function error or assert
}

// A builtin is a Go function that scripts can call. Like a lua.LGFunction, it pushes its results
// and returns their number.
type builtin func(r *run, l *lua.LState) int

func (b builtin) function() *lua.LFunction {
	return &lua.LFunction{IsG: true, GFunction: func(l *lua.LState) int { return b(runOf(l), l) }}
}

func runOf(l *lua.LState) *run {
	r, _ := l.Context().(*run)
	return r
}

func (r *run) execute(s *Script) (resp.Value, error) {
	raised := r.protect(func(l *lua.LState) {
		l.Push(s.main)
		l.Call(0, 1)
		r.result = r.toReply(l.Get(-1), 0)
	})
	switch {
	case r.aborted != nil:
		return resp.Value{}, r.aborted
	case raised == nil:
		return r.result, nil
	}
	text, ok := stringField(raised, "err")
	if !ok {
		text = "ERR " + toString(raised)
	}
	text = resp.Truncate(text, maxErrorBytes)
	return resp.Value{}, &Error{fmt.Sprintf("%s script: %s, on @%s:%d.", text, s.sha, chunkName, r.errorLine)}
}

// protect calls f with an empty interpreter state. It returns the value of the error that f raised,
// or nil. The caller must check r.aborted first.
//
// Each pcall needs a separate state, because an error makes gopher-lua close all upvalues of a
// state, which would detach the caller's closures from its local variables.
func (r *run) protect(f func(l *lua.LState)) (raised lua.LValue) {
	l, _ := r.engine.states.Get().(*lua.LState)
	l.SetContext(r)
	l.Push(&lua.LFunction{IsG: true, GFunction: func(l *lua.LState) int {
		defer r.containPanic()
		l.Panic = onError // PCall installs its own handler, so this cannot be set earlier
		f(l)
		return 0
	}})
	r.depth++
	err := l.PCall(0, 0, nil)
	r.depth--
	if failure, ok := errors.AsType[*lua.ApiError](err); ok {
		raised = failure.Object
	}
	if r.aborted == nil { // an aborted state can have open upvalues
		l.RemoveContext()
		r.engine.states.Put(l)
	}
	return raised
}

// containPanic turns a Go panic into an abort. PCall would let the script catch it, and can panic
// again while it inspects the inconsistent state.
func (r *run) containPanic() {
	switch failure := recover().(type) {
	case nil:
	case *lua.ApiError:
		panic(failure)
	default:
		r.abort(errorf("ERR internal error in a script: %v", failure))
	}
}

// onError records the line of a Lua error, whose value is on top of the stack.
func onError(l *lua.LState) {
	r := runOf(l)
	if line := currentLine(l); line > 0 {
		r.errorLine = line
	}
	// gopher-lua identifies an overflow of its call stack or its value stack only by the text.
	if message, ok := l.Get(-1).(lua.LString); ok && !r.raising && strings.HasSuffix(string(message), " overflow") {
		r.fatal = true
	}
	r.raising = false
	unwind(l.Get(-1))
}

// currentLine returns the line that the innermost Lua function is executing, or 0.
func currentLine(l *lua.LState) int {
	for level := 0; ; level++ {
		frame, ok := l.GetStack(level)
		if !ok {
			return 0
		}
		if _, err := l.GetInfo("l", frame, lua.LNil); err == nil && frame.CurrentLine > 0 {
			return frame.CurrentLine
		}
	}
}
