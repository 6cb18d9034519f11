package request

import (
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
)

// Query is a read-only request.
type Query struct {
	ID        uint64
	Trace     wire.TraceContext
	Name      string // lock name, if the query refers to a single lock
	Stale     bool   // read the local state without a read index
	Message   wire.Message
	Identity  *access.Identity // nil if access control is off
	ArrivedAt time.Time
	Span      trace.Span
}

// VisiblePrefixes returns the sorted, disjoint prefixes of the locks that start with prefix and
// that the caller may see.
func (q *Query) VisiblePrefixes(prefix string) []string {
	if q.Identity == nil {
		return []string{prefix}
	}
	return q.Identity.AllowedPrefixes(access.See, prefix)
}

// CanSee reports whether the caller has permission to see the named lock.
func (q *Query) CanSee(name string) bool { return MaySee(q.Identity, name) }

// MaySee reports whether an identity has permission to see the named lock. A nil identity means
// that access control is off.
func MaySee(identity *access.Identity, name string) bool {
	if identity == nil {
		return true
	}
	_, ok := identity.Allows(access.See, name)
	return ok
}
