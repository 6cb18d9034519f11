package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/impersonate"
)

const (
	opUpdateKeys = "update key"
	opReadKey    = "read key"
)

// NoExpiry is the TTL of a key that lasts until it is deleted or broken.
const NoExpiry = locktypes.Forever

// A KeyAction is the change that [Client.UpdateKeys] makes to one key.
//
// The values are [KeyCheck], [KeyPut], [KeyRenew], [KeyDelete], [KeyConfirm], [KeyExtend] and
// [KeyTrim].
type KeyAction = locktypes.KeyAction

// Key actions.
const (
	KeyCheck  = locktypes.KeyCheck  // no change
	KeyPut    = locktypes.KeyPut    // create or replace the key, with a new fencing token
	KeyRenew  = locktypes.KeyRenew  // set the value and TTL, and keep the fencing token
	KeyDelete = locktypes.KeyDelete // release the key

	// The remaining actions require [Client.UpdateKeysGuarded].
	KeyConfirm = locktypes.KeyConfirm // set only the revision
	KeyExtend  = locktypes.KeyExtend  // make the key last for at least the TTL
	KeyTrim    = locktypes.KeyTrim    // remove the unused part of the margin
)

// A KeyGuard keeps [Client.UpdateKeysGuarded] from taking effect late. Its deadline is derived from
// the Term and Uptime of a [KeyInfo].
//
// The zero value is no guard. The fields are:
//
//	Term     uint64         the only Raft term in which the request can take effect
//	NotAfter time.Duration  the leader's uptime after which the request has no effect
//	Revision uint64         random revision for the keys that are put, renewed or confirmed
//	Margin   time.Duration  time that is added to each TTL, to allow for a slow response
//	Owner    uint64         the gateway's client; limits on a session apply to each owner
type KeyGuard = locktypes.KeyGuard

// KeyState is the state of a lock, as far as it matters to a gateway.
//
// The fields are:
//
//	InUse      bool           the lock is in use
//	IsKey      bool           a valid key holds the lock
//	Token      uint64         token of the first hold; 0 if it is not valid
//	Revision   uint64         revision of the key
//	Left       time.Duration  time until the hold ends, or NoExpiry; at most a key's last TTL
//	Deadline   time.Duration  cluster time at which the key expires, or NoExpiry
//	Age        time.Duration  cluster time since the key was put
//	AcquiredAt time.Duration  the leader's uptime when the key was put; 0 if unknown
//	Owner      uint64         KeyGuard.Owner of the request that put the key
//	Breaking   bool           an operator is breaking the hold
//	Restored   bool           the key predates a restore or recovery, and can only be deleted
//	Value      []byte         value of the key
//	Metadata   []byte         encoded description of the holder
//	Account    string         authenticated identity of the holder
type KeyState = locktypes.KeyState

// KeyInfo is the result of [Client.ReadKey].
type KeyInfo struct {
	KeyState
	Identity string // unverified name of the holder
	Program  string // program of the holder

	Term   uint64        // Raft term of the leader
	Uptime time.Duration // the leader's monotonic time, which is comparable only within the term
}

// ReadKey returns the state of a lock, after all guarded changes of it that have reached the leader
// in time. It returns [ErrNotHeld] if another lock is no longer in the state that an element of
// earlier expects. The only option is [Stale].
func (c *Client) ReadKey(ctx context.Context, name string, earlier []KeyUpdate, opts ...ReadOption) (KeyInfo, error) {
	o := newReadOptions(opts)
	if err := o.check(opReadKey, name); err != nil {
		return KeyInfo{}, err
	}
	trace, versions := encodeTrace(ctx), make([]wire.KeyVersion, len(earlier))
	for i, u := range earlier {
		versions[i] = wire.KeyVersion{Name: u.Name, InUse: u.InUse, Token: u.Token, Deadline: u.Deadline}
	}
	m, err := c.invoke(ctx, &rpc{op: opReadKey, name: name, request: func(id uint64) wire.Message {
		return &wire.ReadKey{ID: id, Trace: trace, Name: name, Earlier: versions, Stale: o.stale}
	}})
	if err != nil {
		return KeyInfo{}, err
	}
	r, ok := m.(*wire.KeyReply)
	switch {
	case !ok:
		return KeyInfo{}, unexpectedResponse(m, opReadKey, name)
	case r.Changed:
		return KeyInfo{}, &Error{Op: opReadKey, Name: name, Known: true, Err: ErrNotHeld}
	}
	d := decodeDescription(r.Key.Metadata)
	return KeyInfo{
		KeyState: r.Key, Term: r.Term, Uptime: r.Uptime,
		Identity: d.Identity, Program: d.Program,
	}, nil
}

// A KeyUpdate is the expected state of one lock, and the change to make to its key.
type KeyUpdate struct {
	Name string

	// InUse is whether the lock is expected to be in use, which means that [Client.Get] finds it.
	InUse bool

	// Token is the fencing token of the expected hold. It is required to change an existing key. If
	// it is 0, any state in which the lock is in use without a key is accepted.
	Token uint64

	// Deadline is the expected [Holder.KeyDeadline], or 0 to accept any. It is required to shorten
	// a key with KeyRenew, so that a delayed request cannot undo a later renewal.
	Deadline time.Duration

	Action KeyAction
	TTL    time.Duration // for KeyPut, KeyRenew and KeyExtend: from 1 ms to 30 days, or NoExpiry
	Value  []byte        // for KeyPut and KeyRenew: at most 2 KiB

	// Revision is the expected revision of the key. It applies only to a guarded request.
	Revision uint64
}

// UpdateKeys atomically checks the state of up to 64 locks and changes their keys. It is intended
// for gateways that translate another lock protocol, such as "lockd gateway". Applications should
// use [Client.Lock] or [Client.AcquireLease].
//
// A key is an exclusive lease that is identified by its fencing token instead of a secret ID. With
// access rules, only the identity that created a key can change it. Without them, any client can.
//
// UpdateKeys returns the token of the first key that it puts, and later ones have consecutive
// tokens. It returns [ErrNotHeld] if a lock is not in the expected state, [ErrWrongKind] if a hold
// is not a key, [ErrForbidden] if a key belongs to another identity, and [ErrBroken] if a break
// prevents the change.
func (c *Client) UpdateKeys(ctx context.Context, updates ...KeyUpdate) (firstToken uint64, err error) {
	return c.UpdateKeysGuarded(ctx, KeyGuard{}, updates...)
}

// UpdateKeysGuarded is like [Client.UpdateKeys], but also returns [ErrNotHeld] if the request
// misses the guard's deadline or a key has another revision.
func (c *Client) UpdateKeysGuarded(
	ctx context.Context, guard KeyGuard, updates ...KeyUpdate,
) (firstToken uint64, err error) {
	if err := validateKeyUpdates(updates); err != nil {
		return 0, &Error{Code: uint16(wire.Invalid), Op: opUpdateKeys, Known: true, Err: err}
	}
	m := wire.UpdateKeys{Trace: encodeTrace(ctx), Keys: make([]wire.KeyUpdate, len(updates)), Guard: guard}
	m.Metadata = c.callerMetadata(ctx, wire.Metadata{Identity: c.cfg.Identity, Trace: m.Trace})
	for i, u := range updates {
		m.Keys[i] = wire.KeyUpdate(u)
		m.Keys[i].Value = slices.Clone(u.Value)
	}
	// A confirmation serves a read, which must work even if no session can be opened. The expected
	// revision makes a retry harmless.
	if needsNoSession(&m) && !slices.ContainsFunc(m.Keys, needsOneAttempt) {
		return 0, c.invokeKeys(ctx, m)
	}
	c.onThrottle.CompareAndSwap(nil, impersonate.ThrottleFromContext(ctx))
	for {
		call := newCall(opUpdateKeys, updates[0].Name)
		call.buildRequest = func(id uint64, r wire.Request) wire.Message {
			request := m
			request.ID, request.Request = id, r
			return &request
		}
		r := c.Session().do(ctx, call, clientcore.Op{Kind: clientcore.OpOther, Body: call})
		switch {
		case r.err == nil:
			return r.outcome.Token, nil
		case errors.Is(r.err, ErrSessionExpired) && asError(r.err).Known && ctx.Err() == nil:
			continue // a key outlives sessions
		case errors.Is(r.err, ErrForbidden) && asError(r.err).Known && !call.sent && needsNoSession(&m):
			// An identity that may hold no lock cannot open a session.
			return 0, c.invokeKeys(ctx, m)
		}
		return 0, keyError(*asError(r.err))
	}
}

// needsOneAttempt reports whether repeating u could change its effect or its result for the caller.
func needsOneAttempt(u wire.KeyUpdate) bool {
	return u.Action != KeyCheck && (u.Action != KeyConfirm || u.Revision == 0)
}

func needsNoSession(m *wire.UpdateKeys) bool {
	inSession := func(u wire.KeyUpdate) bool { return u.Action.NeedsSession() }
	return m.Guard != KeyGuard{} && !slices.ContainsFunc(m.Keys, inSession)
}

// invokeKeys sends m without a session.
func (c *Client) invokeKeys(ctx context.Context, m wire.UpdateKeys) error {
	req := &rpc{op: opUpdateKeys, name: m.Keys[0].Name, mutates: true, request: func(id uint64) wire.Message {
		request := m
		request.ID = id
		return &request
	}}
	response, err := c.invoke(ctx, req)
	if err != nil {
		return err
	}
	r, ok := response.(*wire.Reply)
	if !ok {
		return unexpectedResponse(response, req.op, req.name)
	}
	if code := r.Outcome.Code; code != wire.OK {
		return keyError(Error{
			Code: uint16(code), Op: req.op, Name: req.name, Known: !req.outcomeUnknown, Err: codeError(code, ""),
		})
	}
	return nil
}

// keyError replaces the text of the errors whose code has a different meaning for keys.
func keyError(e Error) error {
	switch {
	case errors.Is(e.Err, ErrNotAcquired):
		e.Err = fmt.Errorf("%w: the key belongs to another identity", ErrForbidden)
	case errors.Is(e.Err, ErrWrongKind):
		e.Err = fmt.Errorf("%w: the hold is not a key", ErrWrongKind)
	}
	return &e
}

// validateKeyUpdates checks the limits of the encoding. The node checks all other rules.
func validateKeyUpdates(updates []KeyUpdate) error {
	if len(updates) == 0 || len(updates) > locktypes.MaxNames {
		return fmt.Errorf("%w: %d keys is not between 1 and %d", ErrInvalid, len(updates), locktypes.MaxNames)
	}
	for _, u := range updates {
		switch {
		case len(u.Name) > locktypes.MaxNameLen:
			return tooLongError("name", len(u.Name), locktypes.MaxNameLen)
		case len(u.Value) > locktypes.MaxKeyValueLen:
			return tooLongError("value", len(u.Value), locktypes.MaxKeyValueLen)
		case u.TTL < 0 || u.Deadline < 0:
			return fmt.Errorf("%w: negative TTL or deadline", ErrInvalid)
		}
	}
	return nil
}
