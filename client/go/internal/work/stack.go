package work

import (
	"context"
	"reflect"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
)

// Call calls fn, and leaves a frame on the stack by which [Stack.IsInside] finds c. Go has no cheap
// way to identify a goroutine, and the frame costs nothing until a stack is inspected.
//
//go:noinline
func (c *Counter) Call(ctx context.Context, fn func(context.Context) error) error {
	err := fn(ctx)
	runtime.KeepAlive(c) // a stack trace shows an argument reliably only while it is live
	return err
}

const (
	callFrame = "work.(*Counter).Call(0x"

	// maxTracedFrames is the number of frames above which the runtime omits the middle of a trace.
	maxTracedFrames = 100
)

// A Stack lists the addresses of the counters in whose Call a goroutine is, innermost first.
type Stack []uintptr

// CurrentStack returns the stack of the calling goroutine, or nil if it is not inside any Call. It
// takes about a microsecond in that case, and otherwise more than ten. It can miss a Call in the
// middle of more than maxTracedFrames frames.
func CurrentStack() (s Stack) {
	var frames [maxTracedFrames]uintptr
	n := runtime.Callers(2, frames[:])
	entry := reflect.ValueOf((*Counter).Call).Pointer()
	isCall := func(pc uintptr) bool { return runtime.FuncForPC(pc-1).Entry() == entry }
	if n < len(frames) && !slices.ContainsFunc(frames[:n], isCall) {
		return nil
	}
	for _, arguments := range strings.Split(string(debug.Stack()), callFrame)[1:] {
		receiver, _, _ := strings.Cut(arguments, ",")
		address, _ := strconv.ParseUint(receiver, 16, 64) // zero matches no counter
		s = append(s, uintptr(address))
	}
	return s
}

// IsInside reports whether the goroutine was inside c.Call.
func (s Stack) IsInside(c *Counter) bool { return slices.Contains(s, c.Address()) }

// Address returns the value that represents c in a [Stack].
func (c *Counter) Address() uintptr { return reflect.ValueOf(c).Pointer() }
