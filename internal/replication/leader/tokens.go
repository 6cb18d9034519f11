package leader

import (
	"context"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/raft"
)

// maxClockGap is the longest wall-clock time between two iterations of the loop that does not count
// as an interruption.
const maxClockGap = 2 * time.Second

// tokenGuard keeps tokens increasing when the whole cluster is reverted to a copy of its disks or
// virtual machines. No node can detect that, because the copy is consistent. The leader therefore
// raises the token counter to the wall clock whenever it could have happened: at the start of a
// term, and after a gap in its wall clock. Other commands wait until the counter has been raised.
//
// A gap can also be a clock that is briefly wrong, and a raise cannot be undone. After a gap, the
// leader therefore reads the clocks only once a command is waiting.
//
// The counter is also raised when an embargo ends and after the members have changed, because a new
// or restored cluster starts from the clock of one node, which the other nodes can then outvote.
type tokenGuard struct {
	lastWall time.Time // the latest reading of the wall clock, without its monotonic part

	raisedIn   *Core         // the term for which the counter is known to be raised, or nil
	embargoEnd time.Duration // cluster time at which to raise it again, or 0
	isOutdated bool          // a clock gap or a membership change has followed the last raise
	raising    bool
	// changed is closed when a raise or the term ends. It is nil unless a goroutine waits.
	changed chan struct{}
}

// mustRaiseLocked reports whether commands must wait for the token counter to be raised. The Core
// must be serving.
func (l *Leader) mustRaiseLocked(now time.Time) bool {
	g := &l.tokens
	if l.opts.WallClock == nil || !l.isUpgraded {
		return false
	}
	wall := now.Round(0)
	if wall.Sub(g.lastWall) > maxClockGap {
		g.isOutdated = true
	}
	if g.embargoEnd != 0 && l.core.Stamp(now.Sub(l.clock.Start())) >= g.embargoEnd {
		g.raisedIn, g.embargoEnd = nil, 0
	}
	g.lastWall = wall
	return g.isOutdated || g.raising || g.raisedIn != l.core
}

// startRaise raises the token counter in the background if that is necessary.
func (l *leadership) startRaise(ctx context.Context) {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := &l.tokens
	if !l.core.Serving() || !l.mustRaiseLocked(time.Now()) || g.raising {
		return
	}
	isAwaited := len(l.queuedProposals) > 0 || g.changed != nil
	if isAwaited || g.raisedIn != l.core {
		g.raising = true
		g.raisedIn = l.core
		g.isOutdated = false
		l.wg.Go(func() { l.raise(ctx) })
	}
}

// raise raises the token counter and releases the waiting commands.
func (l *leadership) raise(ctx context.Context) {
	var embargoEnd time.Duration
	l.opts.State.View(func(t *locktable.Table) {
		if left := t.EmbargoLeft(); left > 0 {
			embargoEnd = t.Clock() + left
		}
	})
	l.mu.Lock()
	if l.core.Stamp(l.now()) >= embargoEnd {
		embargoEnd = 0
	}
	l.mu.Unlock()
	err := l.proposeRaise(ctx)

	l.mu.Lock()
	l.tokens.raising, l.tokens.embargoEnd = false, embargoEnd
	if err != nil {
		l.tokens.raisedIn = nil
	}
	l.tokens.notify()
	l.mu.Unlock()
	if err == nil {
		l.submitQueued()
	}
}

// proposeRaise commits a RaiseTokens command. Locks do not depend on the wall clock, so it is not
// an error if the time is unknown or implausible.
func (l *leadership) proposeRaise(ctx context.Context) error {
	wall, err := l.opts.WallClock(ctx)
	var seed uint64
	if err == nil {
		seed, err = locktable.TokenSeed(wall, time.Time{}, time.Time{}, 0)
	}
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil:
		l.opts.Logger.Info("fencing tokens continue without a check against the clock", "reason", err)
		return nil
	}
	l.mu.Lock()
	stamp := l.core.Stamp(l.now())
	l.mu.Unlock()
	return l.proposeAt(ctx, &locktable.RaiseTokens{Seed: seed}, stamp)
}

// awaitStamp waits until the token counter has been raised, and returns the cluster time.
func (l *leadership) awaitStamp(ctx context.Context) (time.Duration, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for {
		if !l.core.Serving() {
			return 0, &raft.NotLeaderError{}
		}
		if now := time.Now(); !l.mustRaiseLocked(now) {
			return l.core.Stamp(now.Sub(l.clock.Start())), nil
		}
		if l.tokens.changed == nil {
			l.tokens.changed = make(chan struct{})
		}
		changed := l.tokens.changed
		l.mu.Unlock()
		sleep.Wake(l.wakeSoon)
		select {
		case <-changed:
		case <-ctx.Done():
		}
		l.mu.Lock()
		if ctx.Err() != nil {
			return 0, context.Cause(ctx)
		}
	}
}

// notify wakes the goroutines in awaitStamp.
func (g *tokenGuard) notify() {
	if g.changed != nil {
		close(g.changed)
		g.changed = nil
	}
}
