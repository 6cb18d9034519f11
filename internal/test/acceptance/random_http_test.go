package acceptance

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/security/access"
)

// send sends an HTTP request to a node. The caller closes the body of a successful response.
func (a *actor) send(ctx context.Context, method, path string, body any, header http.Header) (*http.Response, error) {
	node := a.node
	if node == anyNode {
		node = oneOf(a.rand, a.httpNodes...)
	}
	var content io.Reader
	if body != nil {
		encoded, err := json.Marshal(body)
		if err != nil {
			return nil, errors.Join(client.ErrInvalid, err)
		}
		content = bytes.NewReader(encoded)
		header.Set("Content-Type", "application/json")
	}
	if a.hasAccessRules {
		header.Set("Authorization", "Bearer "+a.role.name)
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+a.cluster.Addresses(node).HTTP+path, content)
	if err != nil {
		return nil, errors.Join(client.ErrInvalid, err)
	}
	req.Host, req.Header = "localhost", header
	resp, err := a.http.Do(req)
	if err != nil || resp.StatusCode < http.StatusMultipleChoices {
		return resp, err
	}
	defer func() { _ = resp.Body.Close() }()
	var problem struct{ Detail string }
	_ = json.NewDecoder(resp.Body).Decode(&problem) // The detail is only for the trace.
	err = fmt.Errorf("%s: %s", resp.Status, problem.Detail)
	switch resp.StatusCode {
	case http.StatusForbidden:
		err = fmt.Errorf("%w: %w", client.ErrForbidden, err)
	case http.StatusBadRequest, http.StatusInternalServerError:
		err = fmt.Errorf("%w: %w", client.ErrInvalid, err)
	}
	return nil, err
}

// exchange sends an HTTP request and decodes the response into result, unless that is nil.
func (a *actor) exchange(ctx context.Context, method, path string, body, result any) error {
	resp, err := a.send(ctx, method, path, body, http.Header{})
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if result == nil {
		return nil
	}
	return json.NewDecoder(resp.Body).Decode(result)
}

func lockPath(name string) string { return "/v1/locks/" + url.PathEscape(name) }

// httpHold tracks the validity of a lease in the way that the HTTP API documentation prescribes.
type httpHold struct {
	mu       sync.Mutex // guards deadline
	deadline time.Time
}

func (h *httpHold) ValidUntil() time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.deadline
}

func (h *httpHold) Err() error {
	if time.Now().Before(h.ValidUntil()) {
		return nil
	}
	return client.ErrLockLost
}

// setDeadline changes the validity deadline, unless the current deadline has already passed.
func (h *httpHold) setDeadline(deadline time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Now().Before(h.deadline) {
		h.deadline = deadline
	}
}

// httpGrant is the response to an acquisition or a renewal.
type httpGrant struct {
	Token            uint64
	URL              string
	Slot             *int
	ValidMS          int64   `json:"valid_ms"`
	PreviousOutcome  string  `json:"previous_outcome"`
	PreviousExitCode *uint32 `json:"previous_exit_code"`

	sentAt time.Time
	hold   *httpHold
}

func (g *httpGrant) validUntil() time.Time {
	return g.sentAt.Add(time.Duration(g.ValidMS) * time.Millisecond)
}

// httpRequest is an acquisition that can be sent more than once.
type httpRequest struct {
	request
	path string
	body map[string]any
	// reusesID is true if the ID was first used with a different request, so a rejection is
	// expected.
	reusesID bool
}

func (a *actor) newHTTPRequest(id string) httpRequest {
	req := httpRequest{request: a.newRequest()}
	req.isLease = true
	if a.chance("several names") {
		a.addNames(&req.request)
	}
	req.body = map[string]any{
		"ttl": a.leaseTTL().String(), "identity": a.host, "shared": req.mode == client.ModeShared,
		"slots": req.slotLimit, "count": req.slotCount, "priority": req.priority, "value": req.value,
		"program": programOf(a.host),
	}
	switch {
	case len(req.names) > 1:
		req.path, req.body["names"] = "/v1/locks", req.names
	case a.chance("name as a parameter"):
		req.path = "/v1/locks?name=" + url.QueryEscape(req.names[0])
	default:
		req.path = lockPath(req.names[0])
	}
	if id != "" {
		req.body["id"] = id
	}
	if !req.isTry {
		req.body["wait"] = randomDuration(a.rand, time.Second).String()
	}
	return req
}

// post sends an acquisition. It returns nil if the acquisition fails.
func (a *actor) post(ctx context.Context, req httpRequest) (*httpGrant, *claim) {
	g := &httpGrant{sentAt: time.Now()}
	err := a.do(ctx, "HTTP acquire", access.Hold, req.names, func(ctx context.Context) error {
		err := a.exchange(ctx, http.MethodPost, req.path, req.body, g)
		if req.reusesID && errors.Is(err, client.ErrInvalid) {
			return errors.New(err.Error())
		}
		return err
	})
	if err != nil {
		return nil, nil
	}
	a.count("HTTP lease")
	a.countIf(len(req.names) > 1, "HTTP lease of several names")
	g.hold = &httpHold{deadline: g.validUntil()}
	c := &claim{request: req.request, hold: g.hold, host: a.host, token: g.Token, slot: -1, ttl: maxLeaseTTL}
	if g.Slot != nil && len(req.names) == 1 { // The slot number applies to only one of the names.
		c.slot = *g.Slot
	}
	c.previous = new(decodeResult(g.PreviousOutcome, g.PreviousExitCode, ""))
	a.oracle.register(c)
	return g, c
}

// httpLease acquires, updates and releases a lease. It may resend the request or reuse its ID.
func (a *actor) httpLease(ctx context.Context) {
	id := ""
	if raw := a.newID(); a.rand.IntN(4) > 0 {
		id = hex.EncodeToString(raw[:])
	}
	req := a.newHTTPRequest(id)
	g, c := a.post(ctx, req)
	retried := g == nil && id != ""
	if retried {
		g, c = a.post(ctx, req)
	}
	if g == nil {
		return
	}
	grants := []*httpGrant{g}
	// Do not reuse the ID after a retry. The first attempt may still be in flight and obtain a
	// second shared hold or slot.
	if id != "" && !retried {
		grants = append(grants, a.reuseID(ctx, req, c, id)...)
	}
	a.holdClaim(ctx, c)
	if a.chance("set value") {
		body := map[string]any{"value": fmt.Sprint("v", a.rand.IntN(100))}
		err := a.do(ctx, "HTTP set value", access.Hold, req.names, func(ctx context.Context) error {
			return a.exchange(ctx, http.MethodPatch, g.URL, body, nil)
		})
		a.countIf(err == nil, "HTTP lease value set")
	}
	if a.chance("renewal") {
		renewal := httpGrant{sentAt: time.Now()}
		err := a.do(ctx, "HTTP renew", access.Hold, req.names, func(ctx context.Context) error {
			return a.exchange(ctx, http.MethodPut, g.URL, map[string]any{"ttl": a.leaseTTL().String()}, &renewal)
		})
		if err == nil {
			g.hold.setDeadline(renewal.validUntil())
			a.holdClaim(ctx, c)
		}
	}
	result := a.newResult()
	for _, g := range grants {
		a.oracle.expectReport(g.Token, g.hold, report{result: result})
		g.hold.setDeadline(time.Now())
	}
	for _, g := range grants {
		a.release(ctx, req.request, func(ctx context.Context) error {
			err := a.exchange(ctx, http.MethodDelete, withResult(g.URL, result), nil, nil)
			a.countIf(err == nil && result.Message != "", "HTTP result")
			return err
		})
	}
}

// reuseID sends the ID of a granted request again, with the same request or with a different one.
func (a *actor) reuseID(ctx context.Context, req httpRequest, first *claim, id string) (grants []*httpGrant) {
	if a.rand.IntN(2) == 0 {
		if g, _ := a.post(ctx, req); g != nil {
			grants = append(grants, g)
			a.countIf(g.Token == first.token, "HTTP id repeated")
			if g.Token != first.token && first.hold.Err() == nil && !a.oracle.grantOf(first.token).broken {
				a.fail("idempotency", req.names[0], "repeating the request for %v returned token %d", first, g.Token)
			}
		}
	}
	if a.chance("reuse ID") {
		other := a.fork()
		other.preferredName = req.names[0]
		different := other.newHTTPRequest(id)
		different.reusesID, different.prevToken = true, req.prevToken
		a.count("HTTP id reused")
		if g, _ := a.post(ctx, different); g != nil {
			grants = append(grants, g)
		}
	}
	return grants
}

func (a *actor) httpBreak(ctx context.Context, name string, token uint64, o client.BreakOptions) {
	body := map[string]any{"token": token, "reason": o.Reason, "now": o.Now}
	if !o.Now {
		body["grace"] = o.Grace.String()
	}
	_ = a.do(ctx, "HTTP break", "", []string{name}, func(ctx context.Context) error {
		return a.exchange(ctx, http.MethodPost, lockPath(name)+"/break", body, nil)
	})
}

// httpLock is the JSON form of client.LockInfo.
type httpLock struct{ Holders, Waiters []httpEntry }

// httpEntry is the JSON form of a holder or a waiter.
type httpEntry struct {
	httpOrigin
	Names                    []string
	Identity, Session, Ended string
	Token                    uint64
	Liveness                 httpLiveness
	Break                    *operator
}

// checkHTTPEntry is like checkDetails, but for one holder or waiter in an HTTP response.
func (a *actor) checkHTTPEntry(start time.Time, name string, e httpEntry) {
	if e.Ended != "" {
		return
	}
	a.checkOrigin("an HTTP holder or waiter", name, e.Identity, client.Origin(e.httpOrigin))
	g := a.oracle.grantOf(e.Token)
	if e.Break != nil {
		a.checkOperator("a holder", g, *e.Break)
	}
	if g.token != 0 && g.session == "" {
		a.oracle.checkLeaseLiveness(start, g, e.Liveness.decode())
	} else {
		a.oracle.checkSessionLiveness(start, e.Session, e.Liveness.decode())
	}
}

func (a *actor) httpRead(ctx context.Context) {
	name := oneOf(a.rand, a.names...)
	path := oneOf(a.rand, lockPath(name), lockPath(name), "/v1/timeline?name="+name,
		"/v1/tokens:check", "/v1/top", "/v1/sessions", "/v1/me", "/v1/cluster")
	method, body, verb := http.MethodGet, any(nil), access.See
	switch path {
	case "/v1/me", "/v1/cluster":
		verb = "" // These paths do not refer to a lock.
	case "/v1/top", "/v1/sessions":
		name = ""
	case "/v1/tokens:check":
		method, body = http.MethodPost, map[string]any{"tokens": []any{map[string]any{"name": name, "token": 1}}}
	}
	var lock httpLock
	start := time.Now()
	_ = a.do(ctx, "HTTP "+path, verb, []string{name}, func(ctx context.Context) error {
		return a.exchange(ctx, method, path, body, &lock)
	})
	for _, entry := range append(lock.Holders, lock.Waiters...) {
		a.requirePermission(a.role, access.See, "HTTP "+path, entry.Names...)
		a.checkHTTPEntry(start, name, entry)
	}
}

// withResult adds the parameters that report r to the URL of a lease.
func withResult(leaseURL string, r client.Result) string {
	if r.Outcome == client.OutcomeUnknown {
		return leaseURL
	}
	query := url.Values{"outcome": {r.Outcome.String()}, "message": {r.Message}}
	if r.HasExitCode {
		query.Set("exit_code", fmt.Sprint(r.ExitCode))
	}
	if strings.Contains(leaseURL, "?") {
		return leaseURL + "&" + query.Encode()
	}
	return leaseURL + "?" + query.Encode()
}
