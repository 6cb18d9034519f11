package client

import (
	"cmp"
	"context"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// An Option configures a lock, lease or election request. A call that cannot honor an option fails
// with [ErrInvalid].
type Option func(*acquireRequest)

// A ReadOption configures a read request such as [Client.Get] or [Client.List]. A read that
// cannot honor an option fails with [ErrInvalid].
type ReadOption func(*readOptions)

// Shared requests the lock in shared (read) mode. Any number of shared holds can coexist, but not
// with an exclusive hold. The option cannot be combined with [Slots].
func Shared() Option {
	return func(req *acquireRequest) { req.msg.Mode, req.isShared = ModeShared, true }
}

// Slots requests one slot of a semaphore that has limit slots. If clients use different limits,
// as during a rollout, no holder's own limit is exceeded. [Client.SetSlots] overrides all limits.
func Slots(limit int) Option {
	return func(req *acquireRequest) { req.msg.Mode, req.slotLimit = ModeSlot, limit }
}

// MaxWait limits the time that a request waits in the queue. After d, the request fails with
// [ErrNotAcquired]. Unlike a context deadline, the limit is also enforced by the cluster. It does
// not apply during an outage; see [Timeout]. A request that the client could not send in time fails
// with [ErrUnavailable].
func MaxWait(d time.Duration) Option { return func(req *acquireRequest) { req.msg.Wait = d } }

// Reentrant lets a call re-enter a lock that is still held, if the call's context derives from that
// lock's context, or if its goroutine runs the lock's function. Other calls wait as usual. Each
// entry must be unlocked separately. A re-entry keeps the hold's [Value], and extends its
// [LockDelay]. The option requires one lock that is not a semaphore or a lease.
func Reentrant() Option { return func(req *acquireRequest) { req.msg.Reentrant = true } }

// LockDelay keeps the lock unavailable for d if the hold is lost because its session expired. This
// lets the previous holder's in-flight writes finish before the next holder starts. The maximum is
// one minute.
func LockDelay(d time.Duration) Option { return func(req *acquireRequest) { req.msg.Delay = d } }

// BackgroundRelease makes [Lock.Unlock] return without waiting for the cluster, which saves a round
// trip. The hold still ends at once for the caller, but another process can find the lock held
// until the release arrives. A release that fails is logged as a warning to [Config.Logger].
//
// The client's later calls, except lease renewals, behave as if the release had taken effect first.
// [Client.Close] waits for it, so call Close before the program exits.
//
// Unlock still waits after an attempt to re-enter the lock. The option cannot be used with a lease.
func BackgroundRelease() Option { return func(req *acquireRequest) { req.inBackground = true } }

// Value attaches v to the hold. Other clients can read it with [Client.Get]. The maximum size is 64
// KiB.
func Value(v []byte) Option { return func(req *acquireRequest) { req.msg.Value = v } }

// SlotCount requests n slots of a semaphore atomically. It must be combined with [Slots]. The
// request holds no slots until all n are available.
func SlotCount(n int) Option { return func(req *acquireRequest) { req.slotCount = n } }

// Priority sets the queue priority, from 0 (the default) to 100. A request is queued ahead of all
// requests with a lower priority. It never preempts a current holder.
func Priority(p int) Option { return func(req *acquireRequest) { req.priority = p } }

// Parent declares that the request is made while holding the lock with the given token, so that the
// cluster can detect deadlocks involving that hold. A command started by "lockd lock" finds the
// token in the LOCKD_TOKEN environment variable.
//
// The parent is set automatically if the request's context derives from [Lock.Context].
func Parent(token uint64) Option { return func(req *acquireRequest) { req.msg.Parent = token } }

// OnBreak registers f to be called in a new goroutine when an operator calls [Client.Break] on the
// hold with a grace period. The hold stays valid until it is unlocked or the error's Until time
// passes.
//
// [Client.Close] waits for f to return, so f must not call it.
func OnBreak(f func(*BrokenError)) Option {
	return func(req *acquireRequest) { req.ensureHooks().onBreak = f }
}

// StopOnBreak cancels [Lock.Context] as soon as an operator starts breaking the hold, so that the
// work can stop within the grace period. By default, the context is canceled when the grace period
// ends.
func StopOnBreak() Option { return func(req *acquireRequest) { req.ensureHooks().stopOnBreak = true } }

// Prepare registers f to be called in a new goroutine if the current holder nominates this request
// as its successor; see [Lock.HandOver]. When f returns, the holder is notified that the successor
// is ready. The context passed to f is canceled when the request's context is canceled.
//
// [Client.Close] waits for f to return, so f must not call it.
func Prepare(f func(context.Context)) Option {
	return func(req *acquireRequest) { req.ensureHooks().prepare = f }
}

// InSession makes the request in s instead of the client's default session.
func InSession(s *Session) Option { return func(req *acquireRequest) { req.session = s } }

// OnQueued registers f to be called once, in a new goroutine, if the request is queued. The
// acquiring call does not return until f has returned.
func OnQueued(f func(QueueInfo)) Option { return func(req *acquireRequest) { req.onQueued = f } }

// Stale reads from the connected node's local state without consulting the leader. It is faster
// than the default linearizable read, but the result may be out of date.
func Stale() ReadOption { return func(r *readOptions) { r.stale = true } }

// Limit sets the maximum number of holders, and of waiters, that [Client.Get] returns. The range is
// 1 to 1000, and the default is 100. A listing rejects the option; see [PageSize].
func Limit(n int) ReadOption { return func(r *readOptions) { r.limit, r.hasLimit = n, true } }

// HeldBy restricts [Client.List] to locks with a holder whose identity contains text, ignoring case.
//
// HeldBy, [HeldOn] and [HeldFor] can be combined. Each [Summary] then describes the first holder
// that matches all of them.
func HeldBy(text string) ReadOption {
	return func(r *readOptions) { r.filtered, r.holder = true, text }
}

// HeldOn restricts [Client.List] to locks with a holder on the given host. The domain may be
// omitted.
func HeldOn(host string) ReadOption {
	return func(r *readOptions) { r.filtered, r.host = true, host }
}

// HeldFor restricts [Client.List] to locks that have been held for at least d.
func HeldFor(d time.Duration) ReadOption {
	return func(r *readOptions) { r.filtered, r.heldFor = true, d }
}

// WithHolder makes [Client.List] describe the oldest active holder of each lock.
func WithHolder() ReadOption { return func(r *readOptions) { r.withHolder = true } }

// NameContains restricts [Client.List] to locks whose names contain text, ignoring case.
func NameContains(text string) ReadOption { return func(r *readOptions) { r.search = text } }

// GroupBy makes [Client.List] combine the locks whose names contain delimiter after the prefix,
// like the files of a directory. See [Summary.GroupSize]. If [AfterName] specifies a group, the
// listing continues after all locks of that group.
func GroupBy(delimiter string) ReadOption { return func(r *readOptions) { r.delimiter = delimiter } }

// WithLocks makes [Client.SessionInfo] report the holds and the queued requests of the session.
func WithLocks() ReadOption { return func(r *readOptions) { r.withLocks = true } }

// PageSize sets the number of entries that [Client.List] and [Client.Sessions] request at a time.
// The default, and the maximum, is 1000. It does not limit the total number of results.
func PageSize(n int) ReadOption { return func(r *readOptions) { r.pageSize = n } }

// PageTimeout limits the time that [Client.List] and [Client.Sessions] wait for each page,
// including retries. Unlike a context deadline, it does not end a long scan that makes progress. By
// default, there is no limit.
func PageTimeout(d time.Duration) ReadOption { return func(r *readOptions) { r.pageTimeout = d } }

// AfterName restricts [Client.List] to locks whose names sort after name. Use it for pagination.
func AfterName(name string) ReadOption { return func(r *readOptions) { r.afterName = name } }

// AfterIndex restricts [Client.Sessions] to sessions whose [SessionInfo] Index is greater than
// index. Use it for pagination.
func AfterIndex(index uint64) ReadOption { return func(r *readOptions) { r.afterIndex = index } }

// QueueInfo describes the position of a queued request. See [OnQueued].
type QueueInfo struct {
	// Ahead is the number of waiters ahead of the request. For a semaphore, it is the number of
	// slots that those waiters requested. If the request has several names, Ahead describes the
	// longest of their queues.
	Ahead int

	// Holders lists the current holders. It is empty if they could not be read.
	Holders []Holder
}

// An acquireRequest is a lock or lease request with its options applied. Once it is sent, only the
// driver may modify it, and only the ID, the header and the wait timeout of its message.
type acquireRequest struct {
	op        string
	msg       wire.Acquire
	slotLimit int // copied to msg after validation
	slotCount int // copied to msg after validation
	priority  int // copied to msg after validation
	session   *Session
	onQueued  func(QueueInfo)
	hooks     *holdHooks
	job       *locktypes.Options // copied to msg after validation; nil for most requests
	pool      *poolRequest       // nil unless the request names a pool

	callerCtx     context.Context // context of the acquire call, used for its values
	reentersToken uint64          // token of the enclosing hold if the request is a re-entry
	isShared      bool            // the Shared option was used
	hasMinHold    bool            // the AtLeast option was used
	hasInterval   bool            // the ExpectEvery option was used
	hasSchedule   bool            // the Every option was used
	hasAttempts   bool            // the Attempts option was used
	hasStart      bool            // the StartedAt option was used
	inBackground  bool            // Unlock does not wait for the cluster
	hasFunction   bool            // the client runs the work, and therefore sees its end
	isTry         bool            // the call never waits
	detachedFrom  *holdInfo       // a hold of the context that the request queues behind; see contextHolds
	hasTimeout    bool
	hasLimit      bool // the AtMost option was used
	timeout       time.Duration
	atMost        time.Duration

	enclosingLimit *timeLimit // limit of the hold with reentersToken, or nil

	// The caller computes these fields, because a step must not call into a context or a meter.
	externalLeaseID bool // see hasExternalLeaseID
	metered         bool // the duration of the hold is to be recorded
}

// isStandingRole reports whether the request is for a role that lasts until the program ends: that
// of a leader, or of the owner of a shard.
func (req *acquireRequest) isStandingRole() bool { return req.op == opCampaign || req.op == opShards }

// holdHooks configures how a hold or a queued request reacts to breaks, handovers and
// higher-priority candidates.
type holdHooks struct {
	onBreak     func(*BrokenError)
	stopOnBreak bool
	prepare     func(context.Context)
	yieldAfter  time.Duration // 0 means defaultYieldAfter
}

var defaultHooks holdHooks

func (req *acquireRequest) ensureHooks() *holdHooks {
	if req.hooks == nil {
		req.hooks = &holdHooks{}
	}
	return req.hooks
}

// orDefault returns h, or the default hooks if h is nil. The result must not be modified.
func (h *holdHooks) orDefault() *holdHooks { return cmp.Or(h, &defaultHooks) }

// readOptions contains the settings of a read request.
type readOptions struct {
	stale    bool
	liveness bool
	limit    int
	hasLimit bool    // the Limit option was used
	lease    LeaseID // if not zero, Get returns only this lease among the holders

	filtered     bool // List applies the filters below
	holder, host string
	heldFor      time.Duration

	withHolder, withLocks bool
	search, delimiter     string

	pageSize    int           // 0 means maxPageSize
	pageTimeout time.Duration // 0 means no timeout

	afterName  string
	afterIndex uint64
}
