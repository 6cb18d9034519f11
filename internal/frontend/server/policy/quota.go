package policy

import (
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
)

// sessionQuotaRetryAfter is the retry delay for an Open that exceeds the session quota.
const sessionQuotaRetryAfter = time.Second

// Connect counts the connection toward the limit of its identity. It returns false if the identity
// has reached that limit.
func (p *Principal) Connect() bool { return p.policy.quotas.Connect(&p.quota, p.identity.Load()) }

// Disconnect stops counting the connection.
func (p *Principal) Disconnect() { p.policy.quotas.Disconnect(&p.quota) }

// CheckRate checks a request against the rate limit of the client's identity. If the request is
// within the limit, CheckRate counts it as in flight and returns the name of the identity.
// Otherwise it returns a rejection. The name is empty if access control is off.
func (p *Principal) CheckRate(urgent bool) (name string, res *request.Result) {
	identity := p.identity.Load()
	if identity == nil {
		return "", nil
	}
	if retryAfter := p.policy.quotas.Admit(identity, urgent); retryAfter > 0 {
		return "", request.Reject(wire.Overloaded, retryAfter,
			fmt.Sprintf("%s has reached its quota of %d requests per second", identity.Name, identity.Quota.Requests))
	}
	return identity.Name, nil
}

// EndCommand stops counting a command for which CheckRate has returned name.
func (p *Principal) EndCommand(name string) {
	if name != "" {
		p.policy.quotas.EndCommand(name)
	}
}

// EndQuery is like EndCommand for a query, which counts toward the rate at once.
func (p *Principal) EndQuery(name string) {
	if name != "" {
		p.policy.quotas.EndQuery(name)
	}
}

// RecordRejection counts a rejected request, and returns the time for which the connection's reader
// should pause.
func (p *Principal) RecordRejection() (pause time.Duration) {
	if identity := p.identity.Load(); identity != nil {
		return p.policy.quotas.RecordRejection(identity)
	}
	return 0
}

// SetAccount attaches the client's identity and quotas to a command.
func (p *Principal) SetAccount(cmd locktable.Command) {
	if identity := p.identity.Load(); identity != nil {
		limit := identity.Quota
		locktable.SetAccount(cmd,
			&locktable.Account{Name: identity.Name, Sessions: limit.Sessions, Holds: limit.Holds, Waits: limit.Waits})
	}
}

// TranslateQuotaCode converts the lock table's quota codes, which are not part of the protocol,
// into rejections. It returns other results unchanged.
func (p *Principal) TranslateQuotaCode(t wire.Type, res *request.Result) *request.Result {
	code := locktable.Code(res.Outcome.Code)
	if code < locktable.SessionQuota || code > locktable.WaitQuota {
		return res
	}
	if t == wire.TypeCancel { // the request to be canceled was rejected by a quota
		canceled := *res
		canceled.Outcome.Code = wire.Cancelled
		return &canceled
	}
	// The client has no identity if this node has no access rules. It can still get a quota code by
	// retrying a request that was first sent to another node.
	name, limit := "the identity", access.Quota{}
	if identity := p.identity.Load(); identity != nil {
		name, limit = identity.Name, identity.Quota
	}
	quotaText := func(resource string, limit uint32) string {
		if limit == 0 {
			return fmt.Sprintf("%s has reached its quota of %s", name, resource)
		}
		return fmt.Sprintf("%s has reached its quota of %d %s", name, limit, resource)
	}
	switch code {
	case locktable.SessionQuota: // retryable: sessions may expire and free the quota
		return request.Reject(wire.Overloaded, sessionQuotaRetryAfter, quotaText("sessions", limit.Sessions))
	case locktable.WaitQuota:
		return request.Reject(wire.Forbidden, 0, quotaText("waiting requests", limit.Waits))
	default:
		return request.Reject(wire.Forbidden, 0, quotaText("held or requested locks", limit.Holds))
	}
}
