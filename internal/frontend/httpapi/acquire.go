package httpapi

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
	"github.com/lockd/lockd/internal/security/impersonate"
)

const (
	defaultTTL     = time.Minute
	maxIdentityLen = 1024
	maxHostLen     = 256
	maxProgramLen  = 256
)

// acquireParams is the body of an acquire request.
type acquireParams struct {
	TTL       duration `json:"ttl"`
	Wait      duration `json:"wait"`
	ID        string   `json:"id"`
	Shared    bool     `json:"shared"`
	Slots     int      `json:"slots"`
	SlotCount int      `json:"count"`
	Priority  int      `json:"priority"`
	Value     string   `json:"value"`
	Identity  string   `json:"identity"`
	Program   string   `json:"program"`

	id client.LeaseID // decoded form of ID
}

// validate checks the fields that findLease compares with an existing lease, and the fields that
// the Go client does not check itself. It also sets the default TTL. The error messages never
// include the lease ID, which is a secret.
func (params *acquireParams) validate() error {
	params.TTL = cmp.Or(params.TTL, duration(defaultTTL))
	id, err := hex.DecodeString(params.ID)
	switch {
	case params.ID != "" && (err != nil || len(id) != len(params.id) || client.LeaseID(id) == client.LeaseID{}):
		return invalidRequest("id must be 32 random hexadecimal digits")
	case params.Wait < 0 || params.Wait > duration(maxWait):
		return invalidRequest("wait %v is out of range (0 to %v)", time.Duration(params.Wait), maxWait)
	case params.Shared && params.Slots != 0:
		return invalidRequest("shared and slots are mutually exclusive")
	case params.SlotCount < 0 || params.SlotCount > max(params.Slots, 0):
		return invalidRequest("count %d is not between 0 and slots (%d)", params.SlotCount, params.Slots)
	case params.Slots < 0:
		return invalidRequest("slots %d is negative", params.Slots)
	case len(params.Identity) > maxIdentityLen:
		return invalidRequest("identity is too long: %d bytes (maximum %d)", len(params.Identity), maxIdentityLen)
	case len(params.Program) > maxProgramLen:
		return invalidRequest("program is too long: %d bytes (maximum %d)", len(params.Program), maxProgramLen)
	}
	copy(params.id[:], id)
	return nil
}

// options converts the parameters to client options.
func (params *acquireParams) options() []client.Option {
	opts := []client.Option{client.Priority(params.Priority), client.SlotCount(params.SlotCount)}
	if params.Shared {
		opts = append(opts, client.Shared())
	}
	if params.Slots != 0 {
		opts = append(opts, client.Slots(params.Slots))
	}
	if params.Value != "" {
		opts = append(opts, client.Value([]byte(params.Value)))
	}
	return opts
}

// leaseResponse is the response to a successful acquire request.
type leaseResponse struct {
	Name  string `json:"name"`
	Token uint64 `json:"token"`
	Lease string `json:"lease"` // lease reference, in the format of the CLI
	URL   string `json:"url"`   // path for renewing and releasing the lease
	leaseValidity
	PreviousEndReason string `json:"previous,omitempty"` // end reason of the previous hold
	Slot              *int   `json:"slot,omitempty"`     // slot number, starting at 0
}

// leaseValidity states how long the caller may assume that it holds a lease.
type leaseValidity struct {
	Millis int64  `json:"valid_ms"` // measured from the time the caller sent the request
	Until  string `json:"valid_until"`
}

// validity returns how long a lease is valid, measured from the arrival of the request. The caller
// adds this duration to the time at which it sent the request. Because the request was sent before
// it arrived, the resulting deadline is never later than the expiry of the lease. To allow for a
// slow clock on the caller's side, the duration is reduced by 1% of the time that the request has
// taken.
func (req *request) validity(l *client.Lease) leaseValidity {
	until, waited := l.ValidUntil(), time.Since(req.arrivedAt)
	return leaseValidity{apitypes.Milliseconds(until.Sub(req.arrivedAt) - waited/100), apitypes.FormatTimeMillis(until)}
}

// acquire acquires a lock as a lease.
func (a *API) acquire(req *request) (*response, error) {
	var params acquireParams
	if err := req.decodeBody(&params); err != nil {
		return nil, err
	}
	if err := params.validate(); err != nil {
		return nil, err
	}
	if params.Wait > 0 {
		if !a.waitLimiter.tryAcquire(req.gateway) {
			return nil, overloadedError(
				fmt.Sprintf("too many waiting requests on this node (maximum %d, half of that per caller)", MaxWaits),
			)
		}
		defer a.waitLimiter.release(req.gateway)
	}
	host := req.host[:min(len(req.host), maxHostLen)]
	principal := impersonate.Principal{
		Identity: cmp.Or(params.Identity, req.defaultIdentity()),
		Host:     host,
		Program:  params.Program,
		Lease:    params.id,
	}
	ctx, cancel := context.WithTimeout(impersonate.NewContext(req.traceCtx, principal),
		time.Duration(params.Wait)+requestTimeout)
	defer cancel()
	var g *grant
	var err error
	if params.ID != "" {
		g, err = a.acquireIdempotent(ctx, req, &params)
	} else {
		g, err = req.acquireNew(ctx, &params)
	}
	if err != nil {
		return nil, req.explainFailure(ctx, &params, err)
	}
	return req.grantResponse(g, params.ID == ""), nil
}

// defaultIdentity returns the display name to use if the request does not specify one.
func (req *request) defaultIdentity() string {
	if req.identity != nil {
		return req.identity.Name
	}
	return "HTTP client at " + req.host
}

// grant is a lease together with the details of how it was granted.
type grant struct {
	*client.Lease
	previousEndReason client.EndReason
	slot              int // -1 if the lock has no slots
}

// acquireNew acquires a lease without first checking for an existing one with the same ID.
func (req *request) acquireNew(ctx context.Context, params *acquireParams, extra ...client.Option) (*grant, error) {
	acquire, options := req.gateway.TryLease, append(params.options(), extra...)
	if params.Wait > 0 {
		acquire, options = req.gateway.AcquireLease, append(options, client.MaxWait(time.Duration(params.Wait)))
	}
	l, err := acquire(ctx, req.name, time.Duration(params.TTL), options...)
	if err != nil {
		return nil, err
	}
	return &grant{Lease: l, previousEndReason: l.Previous().How, slot: l.Slot()}, nil
}

// grantResponse returns the response for a granted lease. If releaseIfUnsent is true, the lease is
// released when the response cannot be delivered. That is safe only if no retry can return the same
// lease.
func (req *request) grantResponse(g *grant, releaseIfUnsent bool) *response {
	ref := g.Ref()
	body := leaseResponse{
		Name:          ref.Name,
		Token:         ref.Token,
		Lease:         ref.String(),
		URL:           Prefix + "leases/" + url.PathEscape(ref.String()),
		leaseValidity: req.validity(g.Lease),
	}
	if g.previousEndReason != client.EndUnknown {
		body.PreviousEndReason = g.previousEndReason.String()
	}
	if g.slot >= 0 {
		body.Slot = &g.slot
	}
	resp := &response{body: body}
	if releaseIfUnsent {
		resp.onUndelivered = func() {
			canceled, cancel := context.WithCancel(req.traceCtx)
			cancel()
			_ = g.Release(canceled) // with a canceled context, Release finishes in the background
		}
	}
	return resp
}

// explainFailure adds the reason why the lock is unavailable to an ErrNotAcquired. It returns other
// errors, including deadlocks, unchanged.
func (req *request) explainFailure(ctx context.Context, params *acquireParams, err error) error {
	if !errors.Is(err, client.ErrNotAcquired) || errors.Is(err, client.ErrDeadlock) {
		return err
	}
	p := *toProblem(err)
	if w, err := req.gateway.Explain(ctx, req.name, params.options()...); err == nil {
		why := apitypes.NewExplanation(req.name, w)
		p.Why = &why
	}
	return &p
}

// lease returns the lease that the request path refers to.
func (req *request) lease() (*client.Lease, error) {
	ref, err := client.ParseLeaseRef(req.name)
	// Do not return err itself, because its message may contain the secret lease ID.
	if err != nil {
		return nil, invalidRequest("invalid lease reference: use the url that was returned with the lease")
	}
	return req.gateway.Lease(ref), nil
}

func (a *API) renew(req *request) (*response, error) {
	var params struct {
		TTL duration `json:"ttl"`
	}
	if err := req.decodeBody(&params); err != nil {
		return nil, err
	}
	l, err := req.lease()
	if err != nil {
		return nil, err
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	if err := l.Renew(ctx, time.Duration(cmp.Or(params.TTL, duration(defaultTTL)))); err != nil {
		return nil, err
	}
	return jsonResponse(renewResponse{req.validity(l), apitypes.NewPendingBreak(l.Broken())})
}

// renewResponse is the response to a successful renewal.
type renewResponse struct {
	leaseValidity
	Break *apitypes.PendingBreak `json:"break,omitempty"`
}

func (a *API) release(req *request) (*response, error) {
	l, err := req.lease()
	if err != nil {
		return nil, err
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	return &response{}, l.Release(ctx)
}

// breakHold revokes the hold with the given fencing token.
func (a *API) breakHold(req *request) (*response, error) {
	params := struct {
		Token  uint64   `json:"token"`
		Reason string   `json:"reason"`
		Grace  duration `json:"grace"`
		Now    bool     `json:"now"`
	}{Grace: duration(30 * time.Second)}
	if err := req.decodeBody(&params); err != nil {
		return nil, err
	}
	if params.Token == 0 {
		return nil, invalidRequest("missing token: specify the fencing token of the hold to break")
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	opts := client.BreakOptions{
		By:     req.defaultIdentity(),
		Reason: params.Reason,
		Grace:  time.Duration(params.Grace),
		Now:    params.Now,
	}
	if err := req.gateway.Break(ctx, req.name, params.Token, opts); err != nil {
		return nil, err
	}
	message := fmt.Sprintf("requested that the holder with token %d release %q", params.Token, req.name)
	if params.Now {
		message = fmt.Sprintf("removed %q from the holder with token %d, which may not know yet that it lost the lock",
			req.name, params.Token)
	}
	return jsonResponse(struct {
		Done string `json:"done"`
	}{message})
}
