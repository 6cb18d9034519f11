package impersonate

import "context"

type entryLimitKey struct{}

// WithEntryLimit returns a context in which an explanation lists at most n holders and n waiters.
func WithEntryLimit(ctx context.Context, n int) context.Context {
	return context.WithValue(ctx, entryLimitKey{}, n)
}

// EntryLimit returns the limit that [WithEntryLimit] has stored in ctx, or 0.
func EntryLimit(ctx context.Context) int {
	n, _ := ctx.Value(entryLimitKey{}).(int)
	return n
}

type omitFloorKey struct{}

// WithoutFloor returns a context in which the renewal of a lease does not read the lease's floor.
func WithoutFloor(ctx context.Context) context.Context {
	return context.WithValue(ctx, omitFloorKey{}, true)
}

// OmitsFloor reports whether ctx derives from a result of [WithoutFloor].
func OmitsFloor(ctx context.Context) bool { return ctx.Value(omitFloorKey{}) != nil }
