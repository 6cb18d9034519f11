package impersonate

import "context"

type doubtKey struct{}

// WithDoubt returns a context in which the release of a lease sets *isDoubtful if it only presumes
// its success. That happens if an attempt is not answered, and the next one finds no lease.
func WithDoubt(ctx context.Context, isDoubtful *bool) context.Context {
	return context.WithValue(ctx, doubtKey{}, isDoubtful)
}

// ReportDoubt sets the flag that [WithDoubt] has stored in ctx, if any.
func ReportDoubt(ctx context.Context) {
	if isDoubtful, ok := ctx.Value(doubtKey{}).(*bool); ok {
		*isDoubtful = true
	}
}
