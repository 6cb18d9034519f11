package client

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// maxPageSize is the maximum number of entries in one page of a list.
const maxPageSize = wire.MaxEntries

// A Summary describes one lock in the result of [Client.List].
type Summary struct {
	Name    string
	Slots   int    // size of the semaphore; 0 for a read-write lock
	Held    int    // number of holds that block other requests
	Waiting int    // number of queued requests
	Newest  uint64 // token of the latest grant
	IsPool  bool   // the lock is a pool, whose holders are its members

	// HasHolder reports whether the fields from Holder to Liveness describe a holder. It is false
	// if the lock has no active holder, or if none of [WithHolder], [HeldBy], [HeldOn] and
	// [HeldFor] was used.
	HasHolder bool

	// Holder is the oldest active holder that matches the HeldBy, HeldOn and HeldFor options.
	Holder Person

	// HeldFor is how long Holder has held the lock. For a group, it is the longest such duration.
	HeldFor time.Duration

	Session  SessionID // session of Holder; zero for a lease
	Breaking bool      // a break of the hold is pending
	Origin   Origin
	Liveness Liveness // set only by [WithLiveness]

	// Retained and Result are set if Holder has stopped, and its hold remains only for its minimum
	// hold time. See [Holder].
	Retained EndReason
	Result   Result

	// GroupSize is 0 for a single lock. With [GroupBy], it is the number of matching locks in a
	// group. Name is then their common prefix, and Held and Waiting are totals.
	GroupSize int

	// Partial reports that the group was too large to count completely, so that GroupSize, Held,
	// Waiting and HeldFor are lower bounds. A node examines up to 20,000 locks per group.
	Partial bool
}

func newSummary(l *wire.Summary) Summary {
	s := Summary{
		Name: l.Name, Slots: int(l.Limit), Held: int(l.HolderCount), Waiting: int(l.WaiterCount),
		Newest: l.NewestToken, HeldFor: l.HeldFor, GroupSize: int(l.GroupSize), Partial: l.Partial,
		HasHolder: l.Token != 0, IsPool: l.IsPool,
	}
	if s.HasHolder {
		d := decodeDescription(l.Metadata)
		s.Holder, s.Origin = d.person(), d.origin(l.Account)
		s.Breaking, s.Liveness = l.Breaking, Liveness(l.Liveness)
		s.Retained, s.Result = l.Retained, l.Result.After(l.Retained)
	}
	if l.Session != (wire.Ref{}) {
		s.Session = SessionID(l.Session.Public())
	}
	return s
}

// SessionInfo describes an open session.
type SessionInfo struct {
	Person
	ID       SessionID
	Index    uint64 // log index at which the session was opened
	TTL      time.Duration
	Grace    time.Duration // disconnect grace period; 0 if none
	Metadata []byte
	Origin   Origin
	Liveness Liveness // set only by [WithLiveness]

	// Locks is set only by [WithLocks].
	Locks *SessionLocks
}

// SessionLocks lists the holds and the queued requests of a session, oldest first. It does not
// include leases, which do not belong to a session.
type SessionLocks struct {
	Holds, Waits []SessionLock

	// More reports that a list was truncated. Each list has at most 1000 entries.
	More bool
}

// A SessionLock describes a hold or a queued request of a session.
type SessionLock struct {
	Names []string
	Token uint64 // fencing token; 0 for a queued request
	Mode  Mode
	Age   time.Duration // time since the grant, or since the request was queued
}

func newSessionLocks(locks []wire.SessionLock, clock time.Duration) []SessionLock {
	var list []SessionLock
	for _, l := range locks {
		list = append(list, SessionLock{Names: l.Names, Token: l.Token, Mode: l.Mode, Age: max(clock-l.Since, 0)})
	}
	return list
}

func newSessionInfo(s *wire.Session, clock time.Duration) SessionInfo {
	var locks *SessionLocks
	if s.LocksListed {
		locks = &SessionLocks{newSessionLocks(s.Holds, clock), newSessionLocks(s.Waits, clock), s.MoreLocks}
	}
	d := decodeDescription(s.Metadata)
	return SessionInfo{
		Person:   d.person(),
		ID:       SessionID(s.Ref.Public()),
		Index:    s.Ref.Index,
		TTL:      s.TTL,
		Grace:    s.Grace,
		Metadata: s.Metadata,
		Origin:   d.origin(s.Account),
		Liveness: Liveness(s.Liveness),
		Locks:    locks,
	}
}

// pageLimit returns the number of entries to request per page.
func (o *readOptions) pageLimit() uint64 { return uint64(max(cmp.Or(o.pageSize, maxPageSize), 0)) }

// fetchPage sends a request for one page, and returns its response of type R.
func fetchPage[R wire.Message](ctx context.Context, c *Client, o *readOptions, req *rpc) (r R, err error) {
	if err := o.check(req.op, req.name); err != nil {
		return r, err
	}
	if o.pageSize < 0 || o.pageSize > maxPageSize {
		err := fmt.Errorf("%w: page size %d is not between 1 and %d", ErrInvalid, o.pageSize, maxPageSize)
		return r, &Error{Op: req.op, Name: req.name, Known: true, Err: err}
	}
	if o.pageTimeout != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, o.pageTimeout)
		defer cancel()
	}
	m, err := c.invoke(ctx, req)
	r, ok := m.(R)
	if err == nil && !ok {
		err = unexpectedResponse(m, req.op, req.name)
	}
	return r, err
}

// List returns an iterator over the locks whose names start with prefix, sorted by name. It omits
// the locks that the access rules hide from the client. The iteration stops after the first error.
func (c *Client) List(ctx context.Context, prefix string, opts ...ReadOption) iter.Seq2[Summary, error] {
	o, trace := newReadOptions(opts), encodeTrace(ctx)
	return func(yield func(Summary, error) bool) {
		after := o.afterName
		request := func(id uint64) wire.Message {
			return &wire.List{
				ID: id, Trace: trace, Stale: o.stale, Prefix: prefix, After: after, Limit: o.pageLimit(),
				FilterByHolder: o.filtered, Host: o.host, Holder: o.holder, HeldFor: o.heldFor,
				WithLiveness: o.liveness, WithHolder: o.withHolder, Search: o.search, Delimiter: o.delimiter,
			}
		}
		for {
			r, err := fetchPage[*wire.ListReply](ctx, c, &o, &rpc{op: opList, name: prefix, request: request})
			if err != nil {
				yield(Summary{}, err)
				return
			}
			for i := range r.Locks {
				l := &r.Locks[i]
				if !yield(newSummary(l), nil) {
					return
				}
				after = l.Name
			}
			after = max(after, r.Next)
			if !r.More || (len(r.Locks) == 0 && r.Next == "") {
				return
			}
		}
	}
}

// Sessions returns an iterator over the open sessions, oldest first. The iteration stops after the
// first error.
func (c *Client) Sessions(ctx context.Context, opts ...ReadOption) iter.Seq2[SessionInfo, error] {
	o, trace := newReadOptions(opts), encodeTrace(ctx)
	return func(yield func(SessionInfo, error) bool) {
		after := o.afterIndex
		request := func(id uint64) wire.Message {
			return &wire.ListSessions{
				ID: id, Trace: trace, Stale: o.stale, After: after, Limit: o.pageLimit(), WithLiveness: o.liveness,
			}
		}
		for {
			r, err := fetchPage[*wire.SessionReply](ctx, c, &o, &rpc{op: opSessions, request: request})
			if err != nil {
				yield(SessionInfo{}, err)
				return
			}
			for i := range r.Sessions {
				if !yield(newSessionInfo(&r.Sessions[i], r.Clock), nil) {
					return
				}
				after = r.Sessions[i].Ref.Index
			}
			if !r.More || len(r.Sessions) == 0 {
				return
			}
		}
	}
}

// SessionInfo returns the session with the given ID. It returns [ErrNotFound] if the session does
// not exist or has ended.
func (c *Client) SessionInfo(ctx context.Context, id SessionID, opts ...ReadOption) (SessionInfo, error) {
	o, trace := newReadOptions(opts), encodeTrace(ctx)
	request := func(requestID uint64) wire.Message {
		return &wire.GetSession{
			ID: requestID, Trace: trace, Stale: o.stale, Session: wire.Ref{ID: wire.ID(id)},
			WithLiveness: o.liveness, WithLocks: o.withLocks,
		}
	}
	r, err := fetchPage[*wire.SessionReply](ctx, c, &o, &rpc{op: opSession, name: id.String(), request: request})
	switch {
	case err != nil:
		return SessionInfo{}, err
	case len(r.Sessions) == 0:
		return SessionInfo{}, &Error{Op: opSession, Name: id.String(), Known: true, Err: ErrNotFound}
	}
	return newSessionInfo(&r.Sessions[0], r.Clock), nil
}
