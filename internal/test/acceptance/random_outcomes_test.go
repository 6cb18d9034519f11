package acceptance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// report is the part of a release that describes the work.
type report struct {
	result client.Result
	isLost bool // The holder forfeited the hold.
}

// work describes the work under a grant according to the log.
type work struct {
	report
	// startedAt is the time of the entry with the grant. The grant itself can have the earlier time
	// of the expiry that freed the lock.
	startedAt moment
	// releasedAt is the time of the release that ended the work. It is zero if there was none.
	releasedAt moment
	receivedAt time.Time // Time at which a node received that release, if it has an outcome.
	// allowed lists the reports that the holder may have sent. If mustReport is false, the client
	// library may also have released the hold without one.
	allowed    []report
	mustReport bool
	mayExit    bool // A node may release the hold as instructed by CloseOnDisconnect.

	lastResults []client.Result // Results of the last runs of its names, as far as they are unambiguous.
	isReentered bool
	run         loggedRun
	isRecorded  bool          // The log has the success of the run.
	previous    client.Result // Result of the previous hold, as in the reply to the request.
	previousEnd client.EndReason
	queuedAt    moment // Zero for an immediate grant.
}

// requestID identifies a request in the log.
type requestID struct {
	session session.Ref
	seq     uint64
}

// finalResult returns the result of a hold that has ended. A lost hold without a report was
// interrupted.
func (g *grant) finalResult() client.Result {
	r := g.result
	isLost := slices.Contains([]client.EndReason{client.EndExpired, client.EndBroken, client.EndForgotten}, g.endReason)
	if isLost && r.Outcome == client.OutcomeUnknown {
		r.Outcome = client.OutcomeInterrupted
	}
	return r
}

// newResult returns a random result, which is sometimes empty.
func (a *actor) newResult() (r client.Result) {
	if !a.chance("result") && a.rand.IntN(3) > 0 {
		return r
	}
	r.Outcome = oneOf(a.rand, client.OutcomeSucceeded, client.OutcomeFailed, client.OutcomeInterrupted)
	if a.rand.IntN(2) == 0 {
		r.ExitCode, r.HasExitCode = oneOf[uint32](a.rand, 0, 3, 143, 1<<32-1), true
	}
	r.Message = oneOf(a.rand, "", fmt.Sprint("a&b=ü ", a.rand.IntN(100)))
	return r
}

// setResult usually sets a random result on a lock or lease, and returns that result.
func (a *actor) setResult(c *claim, hold resultSetter) client.Result {
	r := a.newResult()
	a.setGivenResult(c, hold, r)
	return r
}

type resultSetter interface{ SetResult(r client.Result) error }

func (a *actor) setGivenResult(c *claim, hold resultSetter, r client.Result) {
	if r.Outcome != client.OutcomeUnknown {
		if err := hold.SetResult(r); err != nil {
			a.fail("unexpected error", c.names[0], "set the result of %v: %v", c, err)
		}
	}
	a.oracle.allowReport(c.token, report{result: r})
}

// unlock releases or forfeits a lock on which the given result has been set.
func (a *actor) unlock(ctx context.Context, req request, l *client.Lock, r client.Result) {
	release, want := l.Unlock, report{result: r}
	if a.chance("forfeit") && a.rand.IntN(3) == 0 {
		release, want.isLost = l.Forfeit, true
	}
	a.oracle.expectReport(l.Token(), l, want)
	a.releaseLock(ctx, req, l, func(ctx context.Context) error {
		err := release(ctx)
		isSuccess := req.hasSchedule && r.Outcome == client.OutcomeSucceeded && !want.isLost
		if err == nil && isSuccess && !a.oracle.grantOf(l.Token()).isRecorded {
			a.fail("success not recorded", req.names[0], "token %d of %v was unlocked", l.Token(), req.names)
		}
		return err
	})
}

// exitError is like the error of a command that has failed.
type exitError int

func (e exitError) Error() string { return "secret" }
func (e exitError) ExitCode() int { return int(e) }

// withLock runs a function under a lock. The release reports the function's error, unless the
// function has set a result.
func (a *actor) withLock(ctx context.Context) {
	type ending struct {
		err    error
		result client.Result
	}
	req, end := a.newRequest(), oneOf(a.rand,
		ending{nil, client.Result{Outcome: client.OutcomeSucceeded}},
		ending{errors.New("secret"), client.Result{Outcome: client.OutcomeFailed}},
		ending{exitError(7), client.Result{Outcome: client.OutcomeFailed, ExitCode: 7, HasExitCode: true}},
		ending{context.Canceled, client.Result{Outcome: client.OutcomeInterrupted}})
	req.inBackground = a.chance("background release")
	finish := func(error) {}
	run := func(_ context.Context, l *client.Lock) error {
		a.count("WithLock")
		a.expectFunctionResult(l, a.useLock(ctx, req, l), end.result)
		finish = a.trackRelease(req, l)
		return end.err
	}
	a.acquire(ctx, req, func(ctx context.Context, options ...client.Option) error {
		err := a.client.WithLock(ctx, req.names[0], run, options...)
		finish(err)
		return err
	})
}

// expectFunctionResult is called before a function that runs under l returns. The result that the
// function has set takes precedence over the one that follows from its error.
func (a *actor) expectFunctionResult(l *client.Lock, set, derived client.Result) {
	if set.Outcome == client.OutcomeUnknown {
		set = derived
	}
	if l.Err() != nil {
		set.Outcome = client.OutcomeInterrupted
	}
	a.oracle.expectReport(l.Token(), l, report{result: set})
}

// decodeResult converts the JSON form of a result.
func decodeResult(outcome string, exitCode *uint32, message string) client.Result {
	r := client.Result{Message: message}
	for o := client.OutcomeSucceeded; o <= client.OutcomeInterrupted; o++ {
		if o.String() == outcome {
			r.Outcome = o
		}
	}
	if exitCode != nil {
		r.ExitCode, r.HasExitCode = *exitCode, true
	}
	return r
}

// allowReport records that a release of the hold may have the given report.
func (o *oracle) allowReport(token uint64, r report) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if g := o.grants[token]; g != nil {
		g.allowed = append(slices.Clip(g.allowed), r)
	}
}

func (o *oracle) allowExit(token uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if g := o.grants[token]; g != nil {
		g.mayExit = true
	}
}

// isExitReport reports whether the release may stem from a client that closed under running work.
func (g *grant) isExitReport() bool {
	isDefault := g.result == client.Result{} || g.result == client.Result{Outcome: client.OutcomeInterrupted}
	return g.mayExit && !g.mustReport && (isDefault || slices.Contains(g.allowed, report{result: g.result}))
}

// expectReport is called before a release. If the hold is still valid, a release must have this
// report, or that of another level of a re-entered hold.
func (o *oracle) expectReport(token uint64, hold validity, r report) {
	isValid := hold.Err() == nil
	o.mu.Lock()
	defer o.mu.Unlock()
	g := o.grants[token]
	if g == nil {
		return
	}
	if isValid && !g.isReentered {
		g.allowed, g.mustReport = nil, true
	}
	if _, isLease := hold.(*client.Lease); isLease && !isValid {
		g.allowed = append(slices.Clip(g.allowed), report{result: r.result, isLost: true})
	}
	g.allowed = append(slices.Clip(g.allowed), r)
}

// recordRequest records the effect of a command on the work under a hold. It is called before the
// events of the entry are recorded.
func (o *oracle) recordRequest(command locktable.Command, reply locktable.Reply) {
	g := o.grants[reply.Token]
	if reply.Index != o.latest.index {
		return // This is a retry.
	}
	switch c := command.(type) {
	case *locktable.Acquire:
		o.recordRun(c, reply)
		if reply.Code == locktable.Queued && isMemberRequest(c) {
			// The request has no event, and its time in the queue is not a wait for the shard.
			o.sessions[publicID(c.Session).String()].waits[c.Seq] = sessionLock{Names: c.Names, Mode: c.Mode.String()}
		} else if reply.Code == locktable.Queued {
			o.queuedAt[requestID{c.Session, c.Seq}] = o.latest
		} else if reply.Code == locktable.Reentered && g != nil {
			g.isReentered = true
		}
	case *locktable.ForgetJob:
		o.forgetJob(c.Name)
	case *locktable.Cancel:
		if reply.Code == locktable.Granted { // The same entry may have made the grant.
			o.undoneToken = reply.Token
		}
	case *locktable.Release:
		if c.Options != nil && c.Options.Unused && g != nil {
			o.undoneToken = g.token
			if g.mustReport || len(g.allowed) > 0 {
				o.w.fail("wrong report", g.names[0], "used token %d of %v was released as unused", g.token, g.names)
			}
		}
		o.recordRelease(g, c.Options)
	case *locktable.ReleaseLease:
		// A retained hold has another lease ID, and its work has already ended.
		if g != nil && g.lease == client.LeaseID(c.ID) {
			o.recordRelease(g, c.Options)
		}
	}
}

// recordRelease records a successful release, unless the hold has levels left. It checks that the
// log has what the holder reported.
func (o *oracle) recordRelease(g *grant, options *locktable.Options) {
	if g == nil || o.table.CheckToken(g.names[0], g.token).Validity == locktable.Valid {
		return
	}
	g.releasedAt = o.latest
	if options != nil {
		g.report, g.receivedAt = report{options.Result, options.Lost}, time.UnixMilli(int64(options.UnixMilli))
	}
	if g.result.Outcome == client.OutcomeSucceeded {
		o.recordSuccess(g)
	}
	// WithLock reports an interruption without calling its function if the hold is already lost.
	isFromLibrary := !g.mustReport && (g.report == report{} || len(g.allowed) == 0 &&
		g.report == report{result: client.Result{Outcome: client.OutcomeInterrupted}})
	if !slices.Contains(g.allowed, g.report) && !isFromLibrary && !g.isExitReport() {
		o.w.fail("wrong report", g.names[0], "token %d of %v was released with %+v, want one of %+v",
			g.token, g.names, g.report, g.allowed)
	}
	hasOutcome := g.result.Outcome != client.OutcomeUnknown
	if hasOutcome && (g.receivedAt.Before(g.start.appliedAt.Add(-roundingSlack)) || g.receivedAt.After(time.Now())) {
		o.w.fail("wrong report", g.names[0], "token %d of %v was released at %v", g.token, g.names, g.receivedAt)
	}
	o.w.countIf(hasOutcome && g.lease != client.LeaseID{}, "result of a lease")
	if g.isLost && g.lease != (client.LeaseID{}) {
		g.mayEndSooner = true // The release of a lost lease is recorded as its expiry.
	}
	o.w.countIf(g.isLost, "hold forfeited")
}

// recordReplies records the replies to the requests that an entry has granted.
func (o *oracle) recordReplies(command locktable.Command, applied *locktable.Applied) {
	if c, ok := command.(*locktable.Acquire); ok && applied.Reply.Index == o.latest.index {
		o.recordReply(applied.Reply, moment{})
		o.checkRun(requestID{c.Session, c.Seq}, applied.Reply, "request")
	}
	for _, e := range applied.Effects {
		if e.Kind == locktable.WaitEnded {
			id := requestID{e.Session, e.Seq}
			o.recordReply(e.Reply, o.queuedAt[id])
			o.checkRun(id, e.Reply, "standby")
		}
	}
	if c, ok := command.(*locktable.ForgetJob); ok && applied.Reply.Code == locktable.OK {
		o.w.count("job forgotten")
		delete(o.lastResults, c.Name)
	}
}

// recordReply checks the previous result in a grant.
func (o *oracle) recordReply(r locktable.Reply, queuedAt moment) {
	if r.Code != locktable.Granted {
		return
	}
	g := o.grants[r.Token]
	g.previous, g.previousEnd, g.queuedAt = r.PreviousResult, r.Previous.How, queuedAt
	if len(g.lastResults) < len(g.names) {
		return
	}
	severity := []client.Outcome{
		client.OutcomeSucceeded, client.OutcomeUnknown, client.OutcomeFailed, client.OutcomeInterrupted,
	}
	isWorse := func(r client.Result) bool {
		return slices.Index(severity, r.Outcome) > slices.Index(severity, g.previous.Outcome)
	}
	if !slices.Contains(g.lastResults, g.previous) || slices.ContainsFunc(g.lastResults, isWorse) {
		o.w.fail("previous result", g.names[0], "token %d of %v has the previous result %+v, want the worst of %+v",
			g.token, g.names, g.previous, g.lastResults)
	}
	o.w.count("previous outcome: " + g.previous.Outcome.String())
}

// recordRunStart notes the result that a grant must report for one of its names. The result is
// unambiguous only after an exclusive hold, because other holds can overlap.
func (o *oracle) recordRunStart(g *grant, name string) {
	if r, ok := o.lastResults[name]; ok {
		g.lastResults = append(slices.Clip(g.lastResults), r)
	}
	if g.mode != client.ModeExclusive {
		delete(o.lastResults, name)
	}
}

// recordRunEnd makes a hold that has ended the last run of one of its names.
func (o *oracle) recordRunEnd(g *grant, name string) {
	if g.endedAt.Before(g.restoredAt) { // It has ended again, but g describes its end before the restore.
		delete(o.lastResults, name)
		return
	}
	// The entry of a Cancel can end the hold by a deadline first. A break is then ambiguous.
	if g.token == o.undoneToken && g.endReason != client.EndExpired {
		if g.broken {
			delete(o.lastResults, name)
		}
		return
	}
	r := g.finalResult()
	r.Message = ""
	if g.mode == client.ModeExclusive {
		o.lastResults[name] = r
	}
	if g.isLost && g.endReason != client.EndExpired && !g.broken {
		o.w.fail("wrong report", name, "token %d of %s was forfeited, but ended as %v", g.token, name, g.endReason)
	}
	o.checkJobRun(g, name)
}

// checkPrevious checks that a client has received the previous result that the log has.
func (o *oracle) checkPrevious(c *claim, g *grant) {
	// The response to a lease request may be recovered by a read, which reflects the holds that
	// have ended since the grant.
	if c.previous == nil || c.root() != c || (c.isLease && c.mode != client.ModeExclusive) {
		return
	}
	// Of equally severe results, the first name's wins, and an HTTP retry may reorder the names.
	got := *c.previous
	if c.isLease && len(c.names) > 1 && got.Outcome == g.previous.Outcome &&
		(slices.Contains(g.lastResults, got) || len(g.lastResults) < len(g.names)) {
		return
	}
	// With several names, an abnormal end can be paired with the missing result of another lock.
	if got != g.previous && got != g.previous.After(g.previousEnd) {
		o.w.fail("previous result", c.names[0], "%v has the previous result %+v, want %+v", c, got, g.previous)
	}
}
