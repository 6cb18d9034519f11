package client

import (
	"context"
	"reflect"
)

// isDetached reports whether something like context.WithoutCancel lies between ctx and h, one of its
// holds. That shows as an ancestor that cannot be canceled. It returns false if it cannot tell.
func (h holdInfo) isDetached(ctx context.Context) bool {
	if ctx.Done() == nil {
		return true
	}
	inner, hasHold := ctx.Value(holdKey{}).(holdInfo)
	parent := parentContext(ctx)
	if !hasHold || parent == nil {
		return false
	}
	above, _ := parent.Value(holdKey{}).(holdInfo)
	if _, isOwn := ctx.(*holdContext); !isOwn && above.isSame(inner) {
		return h.isDetached(parent)
	}
	return !h.isSame(inner) && h.isDetached(inner.parent) // ctx is the context of the inner hold
}

func (h holdInfo) isSame(other holdInfo) bool { return h.lock == other.lock && h.lease == other.lease }

// parentContext returns the context that ctx embeds, or nil. Package context has no function for
// this, but each of its contexts that can be canceled embeds its parent.
func parentContext(ctx context.Context) context.Context {
	v := reflect.Indirect(reflect.ValueOf(ctx))
	if v.Kind() != reflect.Struct {
		return nil
	}
	field, ok := v.Type().FieldByName("Context")
	if !ok || !field.Anonymous {
		return nil
	}
	v, err := v.FieldByIndexErr(field.Index)
	if err != nil {
		return nil
	}
	parent, _ := reflect.TypeAssert[context.Context](v)
	return parent
}
