package client

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// Read operation names for Error.Op.
const (
	opCheck    = "check tokens"
	opGet      = "get"
	opList     = "list"
	opSessions = "list sessions"
	opSession  = "get session"
	opStatus   = "get status"
	opNodes    = "get nodes"
)

func newReadOptions(opts []ReadOption) readOptions {
	r := readOptions{limit: 100}
	for _, o := range opts {
		o(&r)
	}
	return r
}

// CheckToken reports whether token currently holds the named lock. The read is linearizable.
func (c *Client) CheckToken(ctx context.Context, name string, token uint64) (Check, error) {
	checks, err := c.CheckTokens(ctx, []NamedToken{{Name: name, Token: token}})
	if err != nil {
		return Check{}, err
	}
	return checks[0], nil
}

// CheckTokens is like [Client.CheckToken] but checks up to 1000 tokens atomically. The results are
// in the same order as tokens.
func (c *Client) CheckTokens(ctx context.Context, tokens []NamedToken) ([]Check, error) {
	batch := make([]wire.Token, len(tokens))
	for i, t := range tokens {
		batch[i] = wire.Token(t)
	}
	name := ""
	if len(tokens) == 1 {
		name = tokens[0].Name
	}
	trace := encodeTrace(ctx)
	m, err := c.invoke(ctx, &rpc{op: opCheck, name: name, request: func(id uint64) wire.Message {
		return &wire.CheckTokens{ID: id, Trace: trace, Tokens: batch}
	}})
	if err != nil {
		return nil, err
	}
	r, ok := m.(*wire.TokensReply)
	if !ok || len(r.Checks) != len(tokens) {
		return nil, unexpectedResponse(m, opCheck, name)
	}
	checks := make([]Check, len(tokens))
	for i, check := range r.Checks {
		checks[i] = Check(check)
	}
	return checks, nil
}

// ValidTokens returns the subset of tokens that currently hold the named lock. It can be used as
// the Valid function of a guard.Holders.
func (c *Client) ValidTokens(ctx context.Context, name string, tokens []uint64) ([]uint64, error) {
	var valid []uint64
	for chunk := range slices.Chunk(tokens, wire.MaxTokens) {
		batch := make([]NamedToken, len(chunk))
		for i, token := range chunk {
			batch[i] = NamedToken{Name: name, Token: token}
		}
		checks, err := c.CheckTokens(ctx, batch)
		if err != nil {
			return nil, err
		}
		for i, check := range checks {
			if check.Validity == TokenValid {
				valid = append(valid, chunk[i])
			}
		}
	}
	return valid, nil
}

// Get returns the state of the named lock. It returns [ErrNotFound] if the lock has no holders or
// waiters.
func (c *Client) Get(ctx context.Context, name string, opts ...ReadOption) (LockInfo, error) {
	o, trace := newReadOptions(opts), encodeTrace(ctx)
	if err := o.check(opGet, name); err != nil {
		return LockInfo{}, err
	}
	if o.limit < 1 || o.limit > wire.MaxEntries {
		err := fmt.Errorf("%w: Limit(%d) is not between 1 and %d", ErrInvalid, o.limit, wire.MaxEntries)
		return LockInfo{}, &Error{Op: opGet, Name: name, Known: true, Err: err}
	}
	m, err := c.invoke(ctx, &rpc{op: opGet, name: name, request: func(id uint64) wire.Message {
		return &wire.Get{
			ID:           id,
			Trace:        trace,
			Stale:        o.stale,
			Name:         name,
			MaxEntries:   uint64(o.limit),
			Lease:        wire.ID(o.lease),
			WithLiveness: o.liveness,
		}
	}})
	if err != nil {
		return LockInfo{}, err
	}
	r, ok := m.(*wire.LockReply)
	switch {
	case !ok:
		return LockInfo{}, unexpectedResponse(m, opGet, name)
	case !r.Found:
		return LockInfo{}, &Error{Op: opGet, Name: name, Known: true, Err: ErrNotFound}
	}
	return newLockInfo(r), nil
}

// Status returns the status of the node at endpoint (host:port), without retrying. If endpoint is
// empty, it returns the status of any reachable node.
func (c *Client) Status(ctx context.Context, endpoint string) (Status, error) {
	trace := encodeTrace(ctx)
	request := func(id uint64) wire.Message { return &wire.Status{ID: id, Trace: trace} }
	var m wire.Message
	var err error
	if endpoint == "" {
		m, err = c.invoke(ctx, &rpc{op: opStatus, request: request})
	} else {
		m, err = c.invokeNode(ctx, opStatus, endpoint, request)
	}
	if err != nil {
		return Status{}, err
	}
	r, ok := m.(*wire.StatusReply)
	if !ok {
		return Status{}, unexpectedResponse(m, opStatus, endpoint)
	}
	s := Status{
		Node:           r.Node,
		Agent:          r.Agent,
		Leader:         r.Leader,
		Term:           r.Term,
		Commit:         r.Commit,
		Applied:        r.Index,
		Locks:          r.Locks,
		Sessions:       r.Sessions,
		Clock:          r.Clock,
		ClusterVersion: r.ClusterVersion,
		HeldBackBy:     strings.Join(r.UpgradeBlockers, "; "),
		Usage:          newUsage(r),
		HTTP:           r.HTTP,
		GrantsIn:       r.EmbargoRemaining,
		Removed:        r.Removed,
	}
	cluster, incarnation := c.dir.clusterIDs()
	s.Cluster, s.Incarnation = hexID(cluster), hexID(incarnation)
	nodes, _ := c.dir.members()
	if i := slices.IndexFunc(nodes, func(n wire.Node) bool { return n.ID == r.Node }); i >= 0 {
		s.Name = nodes[i].Name
	}
	return s, nil
}

// hexID returns an ID in hexadecimal, or an empty string if it is zero.
func hexID(id wire.ID) string {
	if id == (wire.ID{}) {
		return ""
	}
	return hex.EncodeToString(id[:])
}

// invokeNode sends one request to a specific node over a dedicated connection.
func (c *Client) invokeNode(
	ctx context.Context,
	op, endpoint string,
	request func(id uint64) wire.Message,
) (wire.Message, error) {
	ctx, cancel := c.cancelOnClose(ctx)
	defer cancel()
	ctx, cancelTimeout := context.WithTimeoutCause(ctx, c.cfg.RequestTimeout, errTimeout)
	defer cancelTimeout()
	if err := c.followReleases(ctx, c.releases.mark()); err != nil {
		return nil, (&Error{Known: true, Err: err}).withOp(op, endpoint)
	}
	l, err := c.dir.open(withSessionless(ctx), endpoint, false, nil)
	if err != nil {
		return nil, asUnavailable(err).withOp(op, endpoint)
	}
	rc := newRPCConn(c, l)
	served := make(chan struct{})
	if !c.spawn(func(context.Context) { defer close(served); rc.serve(ctx) }) {
		l.close()
		return nil, (&Error{Known: true, Err: ErrClosed}).withOp(op, endpoint)
	}
	m, _, err := rc.roundTrip(ctx, c.cfg.RequestTimeout, request)
	cancel()
	<-served
	if err != nil {
		return nil, asUnavailable(err).withOp(op, endpoint)
	}
	if f, ok := m.(*wire.Failure); ok {
		return nil, failureError(f, endpoint).withOp(op, endpoint)
	}
	return m, nil
}

// asUnavailable returns the *Error in err's chain. If there is none, it wraps err in
// ErrUnavailable.
func asUnavailable(err error) *Error {
	e := asError(err)
	if e.Err == err { //nolint:errorlint // tests whether asError created e
		e.Err = fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return e
}

// Nodes returns the members of the cluster, as reported by the connected node.
func (c *Client) Nodes(ctx context.Context) ([]Node, error) {
	nodes, _, err := c.listNodes(ctx)
	return nodes, err
}

// listNodes is like Nodes, and also returns the ID of the node that responded.
func (c *Client) listNodes(ctx context.Context) ([]Node, uint64, error) {
	m, err := c.invoke(ctx, &rpc{op: opNodes, request: func(id uint64) wire.Message { return &wire.Status{ID: id} }})
	if err != nil {
		return nil, 0, err
	}
	r, ok := m.(*wire.StatusReply)
	if !ok {
		return nil, 0, unexpectedResponse(m, opNodes, "")
	}
	members, leader := c.dir.members()
	if r.Leader != 0 {
		leader = r.Leader
	}
	nodes := make([]Node, len(members))
	for i, n := range members {
		nodes[i] = Node{ID: n.ID, Name: n.Name, Address: n.Address, Voter: n.Voter, Leader: n.ID == leader}
	}
	return nodes, r.Node, nil
}
