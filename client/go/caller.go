package client

import (
	"context"
	"slices"

	"github.com/lockd/lockd/client/go/internal/work"
)

// A caller describes the holds in which a call is nested.
type caller struct {
	stack     work.Stack
	ancestors []*Lock // the holds of the call's context; nil for a lease
}

// currentCaller inspects ctx and the stack, which is too slow for an ordinary request.
func currentCaller(ctx context.Context) caller {
	c := caller{stack: work.CurrentStack()}
	for h, ok := ctx.Value(holdKey{}).(holdInfo); ok; h, ok = h.parent.Value(holdKey{}).(holdInfo) {
		c.ancestors = append(c.ancestors, h.lock)
	}
	return c
}

func (c caller) isNested() bool { return c.stack != nil || len(c.ancestors) > 0 }

func (c caller) holds(l *Lock) bool {
	return slices.Contains(c.ancestors, l) || c.stack.IsInside(&l.work)
}
