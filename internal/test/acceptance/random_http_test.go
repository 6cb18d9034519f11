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
	if a.secured {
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

// httpHold is the validity of a lease as the HTTP API documents it.
type httpHold struct {
	mu    sync.Mutex // guards until
	until time.Time
}

func (h *httpHold) ValidUntil() time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.until
}

func (h *httpHold) Err() error {
	if time.Now().Before(h.ValidUntil()) {
		return nil
	}
	return client.ErrLockLost
}

// set changes the validity unless it has already ended.
func (h *httpHold) set(until time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Now().Before(h.until) {
		h.until = until
	}
}

// httpGrant is the response to an acquisition or a renewal.
type httpGrant struct {
	Token   uint64
	URL     string
	Slot    *int
	ValidMS int64 `json:"valid_ms"`

	sent time.Time
	hold *httpHold
}

func (g *httpGrant) validUntil() time.Time {
	return g.sent.Add(time.Duration(g.ValidMS) * time.Millisecond)
}

// httpRequest is an acquisition that can be sent more than once.
type httpRequest struct {
	request
	body   map[string]any
	reused bool // The ID was first used with another request, so rejection is expected.
}

func (a *actor) newHTTPRequest(id string) httpRequest {
	q := httpRequest{request: a.newRequest()}
	q.lease = true
	q.body = map[string]any{
		"ttl": a.leaseTTL().String(), "identity": a.host, "shared": q.mode == client.ModeShared,
		"slots": q.limit, "count": q.count, "priority": q.priority, "value": q.value,
	}
	if id != "" {
		q.body["id"] = id
	}
	if !q.try {
		q.body["wait"] = upTo(a.rand, time.Second).String()
	}
	return q
}

// post sends an acquisition. It returns nil if the acquisition fails.
func (a *actor) post(ctx context.Context, q httpRequest) (*httpGrant, *claim) {
	g := &httpGrant{sent: time.Now()}
	err := a.do(ctx, "HTTP acquire", access.Hold, q.names, func(ctx context.Context) error {
		err := a.exchange(ctx, http.MethodPost, lockPath(q.names[0]), q.body, g)
		if q.reused && errors.Is(err, client.ErrInvalid) {
			return errors.New(err.Error())
		}
		return err
	})
	if err != nil {
		return nil, nil
	}
	a.count("HTTP lease")
	g.hold = &httpHold{until: g.validUntil()}
	c := &claim{request: q.request, hold: g.hold, host: a.host, token: g.Token, slot: -1, ttl: maxLeaseTTL}
	if g.Slot != nil {
		c.slot = *g.Slot
	}
	a.oracle.register(c)
	return g, c
}

// httpLease acquires, renews and releases a lease. It may resend the request or reuse its ID.
func (a *actor) httpLease(ctx context.Context) {
	id := ""
	if raw := a.newID(); a.rand.IntN(4) > 0 {
		id = hex.EncodeToString(raw[:])
	}
	q := a.newHTTPRequest(id)
	g, c := a.post(ctx, q)
	retried := g == nil && id != ""
	if retried {
		g, c = a.post(ctx, q)
	}
	if g == nil {
		return
	}
	grants := []*httpGrant{g}
	// After a retry the first copy may still be in flight and obtain a second shared hold or slot.
	if id != "" && !retried {
		grants = append(grants, a.reuseID(ctx, q, c, id)...)
	}
	a.holdClaim(ctx, c)
	if a.chance("renewal") {
		renewal := httpGrant{sent: time.Now()}
		err := a.do(ctx, "HTTP renew", access.Hold, q.names, func(ctx context.Context) error {
			return a.exchange(ctx, http.MethodPut, g.URL, map[string]any{"ttl": a.leaseTTL().String()}, &renewal)
		})
		if err == nil {
			g.hold.set(renewal.validUntil())
			a.holdClaim(ctx, c)
		}
	}
	for _, g := range grants {
		g.hold.set(time.Now())
	}
	for _, g := range grants {
		a.release(ctx, q.request, func(ctx context.Context) error {
			return a.exchange(ctx, http.MethodDelete, g.URL, nil, nil)
		})
	}
}

// reuseID sends the ID of a granted request again, with the same request or with a different one.
func (a *actor) reuseID(ctx context.Context, q httpRequest, first *claim, id string) (grants []*httpGrant) {
	if a.rand.IntN(2) == 0 {
		if g, _ := a.post(ctx, q); g != nil {
			grants = append(grants, g)
			a.countIf(g.Token == first.token, "HTTP id repeated")
			if g.Token != first.token && first.hold.Err() == nil && !a.oracle.grantOf(first.token).broken {
				a.fail("idempotency", q.names[0], "repeating the request for %v returned token %d", first, g.Token)
			}
		}
	}
	if a.chance("reuse ID") {
		other := a.fork()
		other.preferredName = q.names[0]
		different := other.newHTTPRequest(id)
		different.reused, different.tokenFloor = true, q.tokenFloor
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

func (a *actor) httpRead(ctx context.Context) {
	name := oneOf(a.rand, a.names...)
	path := oneOf(a.rand, lockPath(name), lockPath(name), lockPath(name)+"/history", "/v1/locks?prefix="+name,
		"/v1/timeline?name="+name, "/v1/tokens:check", "/v1/top", "/v1/sessions", "/v1/me", "/v1/cluster")
	method, body, verb := http.MethodGet, any(nil), access.See
	switch path {
	case "/v1/me", "/v1/cluster":
		verb = "" // These paths do not refer to a lock.
	case "/v1/top", "/v1/sessions":
		name = ""
	case "/v1/tokens:check":
		method, body = http.MethodPost, map[string]any{"tokens": []any{map[string]any{"name": name, "token": 1}}}
	}
	var lock struct{ Holders, Waiters []struct{ Names []string } }
	_ = a.do(ctx, "HTTP "+path, verb, []string{name}, func(ctx context.Context) error {
		return a.exchange(ctx, method, path, body, &lock)
	})
	for _, entry := range append(lock.Holders, lock.Waiters...) {
		a.requirePermission(a.role, access.See, "HTTP "+path, entry.Names...)
	}
}
