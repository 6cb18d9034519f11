package client

import (
	"context"
	"iter"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// pageSize is the number of entries requested per page of a list.
const pageSize = wire.MaxEntries

// A Summary describes one lock in the result of [Client.List].
type Summary struct {
	Name    string
	Slots   int    // size of the semaphore; 0 for a read-write lock
	Held    int    // number of holds that block other requests
	Waiting int    // number of queued requests
	Newest  uint64 // token of the latest grant

	// Holder is the first holder that matches the HeldBy, HeldOn and HeldFor options. It is set
	// only if at least one of them was used.
	Holder Person

	// HeldFor is how long Holder has held the lock.
	HeldFor time.Duration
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
}

func newSessionInfo(s *wire.Session) SessionInfo {
	return SessionInfo{
		Person:   decodePerson(s.Metadata),
		ID:       SessionID(s.Ref.Public()),
		Index:    s.Ref.Index,
		TTL:      s.TTL,
		Grace:    s.Grace,
		Metadata: s.Metadata,
		Origin:   decodeOrigin(s.Metadata, s.Account),
		Liveness: Liveness(s.Liveness),
	}
}

// List returns an iterator over the locks whose names start with prefix, sorted by name. The
// iteration stops after the first error.
func (c *Client) List(ctx context.Context, prefix string, opts ...ReadOption) iter.Seq2[Summary, error] {
	o, trace := newReadOptions(opts), encodeTrace(ctx)
	return func(yield func(Summary, error) bool) {
		after := o.afterName
		for {
			m, err := c.invoke(ctx, &rpc{op: opList, name: prefix, request: func(id uint64) wire.Message {
				return &wire.List{
					ID: id, Trace: trace, Stale: o.stale, Prefix: prefix, After: after, Limit: pageSize,
					FilterByHolder: o.filtered, Host: o.host, Holder: o.holder, HeldFor: o.heldFor,
				}
			}})
			r, ok := m.(*wire.ListReply)
			if err == nil && !ok {
				err = unexpectedResponse(m, opList, prefix)
			}
			if err == nil && o.filtered && !r.Filtered { // an older node ignored the filters
				err = &Error{Code: uint16(wire.Unsupported), Op: opList, Name: prefix, Known: true, Err: ErrUnsupported}
			}
			if err != nil {
				yield(Summary{}, err)
				return
			}
			for _, l := range r.Locks {
				s := Summary{
					Name:    l.Name,
					Slots:   int(l.Limit),
					Held:    int(l.HolderCount),
					Waiting: int(l.WaiterCount),
					Newest:  l.NewestToken,
				}
				if o.filtered {
					s.Holder, s.HeldFor = decodePerson(l.Metadata), l.HeldFor
				}
				if !yield(s, nil) {
					return
				}
				after = l.Name
			}
			after = max(after, r.Next)
			if !r.More || len(r.Locks) == 0 && r.Next == "" {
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
		for {
			m, err := c.invoke(ctx, &rpc{op: opSessions, request: func(id uint64) wire.Message {
				return &wire.ListSessions{ID: id, Trace: trace, Stale: o.stale, After: after, Limit: pageSize}
			}})
			r, ok := m.(*wire.SessionReply)
			if err == nil && !ok {
				err = unexpectedResponse(m, opSessions, "")
			}
			if err != nil {
				yield(SessionInfo{}, err)
				return
			}
			for i := range r.Sessions {
				if !yield(newSessionInfo(&r.Sessions[i]), nil) {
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
	index, public := wire.ID(id).PublicIndex()
	m, err := c.invoke(ctx, &rpc{op: opSession, name: id.String(), request: func(request uint64) wire.Message {
		if public { // older nodes cannot look up a public ID
			return &wire.ListSessions{ID: request, Trace: trace, Stale: o.stale, After: index - 1, Limit: 1}
		}
		return &wire.GetSession{ID: request, Trace: trace, Stale: o.stale, Session: wire.Ref{ID: wire.ID(id)}}
	}})
	if err != nil {
		return SessionInfo{}, err
	}
	r, ok := m.(*wire.SessionReply)
	switch {
	case !ok:
		return SessionInfo{}, unexpectedResponse(m, opSession, id.String())
	case len(r.Sessions) == 0 || public && SessionID(r.Sessions[0].Ref.Public()) != id:
		return SessionInfo{}, &Error{Op: opSession, Name: id.String(), Known: true, Err: ErrNotFound}
	}
	return newSessionInfo(&r.Sessions[0]), nil
}
