package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
	"github.com/lockd/lockd/internal/security/impersonate"
)

const (
	defaultGrace  = 30 * time.Second
	maxHostLen    = 256
	maxProgramLen = 256
	maxNames      = 64 // the protocol's limit
)

// unencodedSlashesWarning is a Warning header (RFC 7234, section 5.5). Such a name is valid, but is
// also the only sign of a proxy that normalizes paths.
const unencodedSlashesWarning = `299 lockd "the lock name has unencoded slashes; if a proxy decoded them, it may ` +
	`have changed the name, so check the name in the response or use POST ` + Prefix + `locks?name=NAME"`

// leaseParams holds the parameters that apply both to a lock and to an item of a pool.
type leaseParams struct {
	Name     string   `json:"name"`
	TTL      leaseTTL `json:"ttl"`
	Wait     duration `json:"wait"`
	ID       string   `json:"id"`
	Priority int      `json:"priority"`
	Value    string   `json:"value"`
	Identity string   `json:"identity"`
	Program  string   `json:"program"`
}

// acquireParams holds the parameters of an acquire request.
type acquireParams struct {
	leaseParams
	Names     []string  `json:"names"`
	Shared    bool      `json:"shared"`
	Slots     int       `json:"slots"`
	SlotCount int       `json:"count"`
	Interval  *duration `json:"expect_every"`

	Every     *string   `json:"every"`
	Attempts  *int      `json:"attempts"`
	StartedAt startTime `json:"started_at"`

	id      client.LeaseID // decoded form of ID
	anyItem bool           // the name is that of a pool
}

// readAcquireParams returns the validated parameters of an acquire request. Their field Names has
// at least one element, and req.name is the first.
func (req *request) readAcquireParams() (*acquireParams, error) {
	if req.hasPathParam && strings.Contains(strings.TrimPrefix(req.httpReq.URL.EscapedPath(), Prefix+"locks/"), "/") {
		req.w.Header().Set("Warning", unencodedSlashesWarning)
	}
	params := &acquireParams{}
	if err := req.decode(params); err != nil {
		return nil, err
	}
	if len(params.Names) > 0 {
		if params.Name != "" || req.hasPathParam {
			return nil, invalidRequest("names cannot be combined with a single name; send it to POST %slocks", Prefix)
		}
		params.Name = params.Names[0]
	}
	if err := cmp.Or(req.resolveName("name", params.Name), params.validate(), params.validateRun()); err != nil {
		return nil, err
	}
	if len(params.Names) == 0 {
		params.Names = []string{req.name}
	}
	return params, nil
}

// validate checks the fields that findLease compares with an existing lease, and the fields that
// the Go client does not check itself. The error messages never include the lease ID, which is a
// secret.
func (params *acquireParams) validate() error {
	id, isValidID := parseID(params.ID)
	switch {
	case params.ID != "" && (!isValidID || id == client.LeaseID{}):
		return invalidRequest("id must be a random UUID or 32 random hexadecimal digits")
	case len(params.Names) > maxNames:
		return invalidRequest("too many names: %d (maximum %d)", len(params.Names), maxNames)
	case params.Wait < 0 || params.Wait > duration(maxWait):
		return invalidRequest("wait %v is out of range (0 to %v)", time.Duration(params.Wait), maxWait)
	case params.Shared && params.Slots != 0:
		return invalidRequest("shared and slots are mutually exclusive")
	case params.SlotCount < 0 || params.SlotCount > max(params.Slots, 0):
		return invalidRequest("count %d is not between 0 and slots (%d)", params.SlotCount, params.Slots)
	case params.Slots < 0:
		return invalidRequest("slots %d is negative", params.Slots)
	case params.Priority < 0 || params.Priority > locktypes.MaxPriority:
		return invalidRequest("priority %d is not between 0 and %d", params.Priority, locktypes.MaxPriority)
	case len(params.Identity) > textvalue.MaxIdentityLen:
		return invalidRequest("identity is too long: %d bytes (maximum %d)",
			len(params.Identity), textvalue.MaxIdentityLen)
	case len(params.Program) > maxProgramLen:
		return invalidRequest("program is too long: %d bytes (maximum %d)", len(params.Program), maxProgramLen)
	case params.Interval != nil && !isJobInterval(time.Duration(*params.Interval)):
		return invalidRequest("expect_every %v is out of range (1s to 366d)", time.Duration(*params.Interval))
	}
	params.id = id
	return nil
}

func isJobInterval(d time.Duration) bool {
	return locktypes.MinJobInterval <= d && d <= locktypes.MaxJobInterval
}

// options converts the parameters to client options.
func (params *acquireParams) options() []client.Option {
	opts := []client.Option{client.Priority(params.Priority), client.SlotCount(params.SlotCount)}
	if params.anyItem {
		opts = append(opts, client.AnyItem())
	}
	if params.Shared {
		opts = append(opts, client.Shared())
	}
	if params.Slots != 0 {
		opts = append(opts, client.Slots(params.Slots))
	}
	if params.Value != "" {
		opts = append(opts, client.Value([]byte(params.Value)))
	}
	if params.Interval != nil {
		opts = append(opts, client.ExpectEvery(time.Duration(*params.Interval)))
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
	apitypes.PreviousResult
	Slot *int `json:"slot,omitempty"` // slot number, starting at 0

	Names []string `json:"names,omitempty"` // all locks of a lease that has several

	*grantedItem // nil unless a pool has granted the lease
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
	valid := max(until.Sub(req.arrivedAt)-waited/100, 0)
	return leaseValidity{apitypes.Milliseconds(valid), apitypes.FormatTimeMillis(until)}
}

// acquire acquires a lock as a lease.
func (a *API) acquire(req *request) (*response, error) {
	params, err := req.readAcquireParams()
	if err != nil {
		return nil, err
	}
	return a.acquireLease(req, params)
}

// acquireLease executes an acquire request whose parameters are valid.
func (a *API) acquireLease(req *request, params *acquireParams) (*response, error) {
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
	done, err := a.admit(ctx, req, params)
	if err != nil {
		return nil, err
	}
	defer func() { done(err) }()
	var g *grant
	if params.ID != "" {
		g, err = a.acquireIdempotent(ctx, req, params)
	} else {
		g, err = req.acquireNew(ctx, params)
	}
	if err != nil {
		return nil, req.explainFailure(ctx, params, err)
	}
	return req.grantResponse(g, params), nil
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
	previousResult    client.Result
	slot              int // -1 if the lock has no slots
	item              grantedItem
}

// acquireNew acquires a lease without first checking for an existing one with the same ID.
func (req *request) acquireNew(ctx context.Context, params *acquireParams, extra ...client.Option) (*grant, error) {
	acquire, options := req.client.TryLeaseAll, slices.Concat(params.options(), params.runOptions(req.arrivedAt), extra)
	if params.Wait > 0 {
		acquire, options = req.client.AcquireLeaseAll, append(options, client.MaxWait(time.Duration(params.Wait)))
	}
	l, err := acquire(ctx, params.Names, params.TTL.orDefault(), options...)
	if err != nil {
		return nil, err
	}
	return &grant{l, l.Previous().How, l.PreviousResult(), l.Slot(), grantedItem{l.Item(), l.PoolCount()}}, nil
}

// grantResponse returns the response for a granted lease. A lease without an ID is released if the
// response cannot be delivered. That is unsafe for a lease with an ID, which a retry can return.
func (req *request) grantResponse(g *grant, params *acquireParams) *response {
	ref := g.Ref()
	body := leaseResponse{
		Name:           ref.Name,
		Token:          ref.Token,
		Lease:          ref.String(),
		URL:            req.leaseURL(ref),
		leaseValidity:  req.validity(g.Lease),
		PreviousResult: apitypes.NewPreviousResult(g.previousResult),
	}
	if g.previousEndReason != client.EndUnknown {
		body.PreviousEndReason = g.previousEndReason.String()
	}
	if g.slot >= 0 {
		body.Slot = &g.slot
	}
	if len(params.Names) > 1 {
		body.Names = params.Names
	}
	if params.anyItem {
		body.grantedItem = &g.item
	}
	resp := &response{body: body}
	if params.ID == "" {
		resp.onUndelivered = func() {
			canceled, cancel := context.WithCancel(req.traceCtx)
			cancel()
			_ = g.Release(canceled) // with a canceled context, Release finishes in the background
		}
	}
	return resp
}

// explainFailure adds the reason why the lock is unavailable to an ErrNotAcquired. The failure of a
// run already states its cause. Other errors, including deadlocks, are returned unchanged.
func (req *request) explainFailure(ctx context.Context, params *acquireParams, err error) error {
	if p := runProblem(err); p != nil {
		return p
	}
	if !errors.Is(err, client.ErrNotAcquired) || errors.Is(err, client.ErrDeadlock) {
		return err
	}
	p := *toProblem(err)
	ctx = impersonate.WithEntryLimit(ctx, maxExplainedEntries)
	for _, name := range params.Names {
		w, err := req.client.Explain(ctx, name, params.options()...)
		if err != nil {
			continue
		}
		if params.anyItem {
			w = apitypes.ForAnyItem(w)
		}
		p.Why = new(apitypes.NewExplanation(name, w))
		if w.Obstacle != client.ObstacleNone {
			break
		}
	}
	return &p
}

// breakHold revokes the hold with the given fencing token.
func (a *API) breakHold(req *request) (*response, error) {
	var params struct {
		Name   string    `json:"name"`
		Token  uint64    `json:"token"`
		Reason string    `json:"reason"`
		Grace  *duration `json:"grace"`
		Now    bool      `json:"now"`
	}
	if err := req.decodeNamed(&params, &params.Name); err != nil {
		return nil, err
	}
	switch {
	case params.Token == 0:
		return nil, invalidRequest("missing token: specify the fencing token of the hold to break")
	case params.Grace == nil:
		params.Grace = new(duration(defaultGrace))
	case params.Now && *params.Grace != 0:
		return nil, invalidRequest("now and grace are mutually exclusive; omit now to give the holder time to stop")
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	opts := client.BreakOptions{
		By:     req.defaultIdentity(),
		Reason: params.Reason,
		Grace:  time.Duration(*params.Grace),
		Now:    params.Now,
	}
	if err := req.client.Break(ctx, req.name, params.Token, opts); err != nil {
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
