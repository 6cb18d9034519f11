package work

import (
	"bytes"
	"context"
	"fmt"
	"runtime"
	"runtime/debug"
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

const callFrame = "work.(*Counter).Call("

// A Stack is the stack trace of a goroutine.
type Stack []byte

// CurrentStack returns the stack of the calling goroutine, or nil if it is not inside any Call. It
// takes several microseconds. The runtime omits the middle of a stack of more than 100 frames.
func CurrentStack() Stack {
	if trace := debug.Stack(); bytes.Contains(trace, []byte(callFrame)) {
		return trace
	}
	return nil
}

// IsInside reports whether the goroutine was inside c.Call.
func (s Stack) IsInside(c *Counter) bool {
	return s != nil && bytes.Contains(s, fmt.Appendf(nil, "%s%p,", callFrame, c))
}
