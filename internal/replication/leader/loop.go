package leader

import (
	"context"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/platform/sleep"
)

const (
	// minInterval is the minimum time between iterations that keepalives or completed quorum rounds
	// trigger. It limits the rate of rounds, each of which costs a message to every node. The delay
	// is harmless, because a client measures its validity deadline from the time at which it sent
	// the keepalive.
	minInterval = 10 * time.Millisecond
	// maxRounds limits the number of quorum rounds in flight. Without a quorum, rounds do not
	// complete until the node loses leadership.
	maxRounds = 8
)

// Run performs the leader's work whenever the node is the leader. It returns nil after ctx is done
// and all of its goroutines have exited.
func (l *Leader) Run(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-l.wake:
		case <-l.wakeSoon:
		}
		select {
		case <-ctx.Done():
			return nil
		default: // cancellation takes priority over pending work
		}
		if core := l.currentCore(); core != nil {
			l.lead(ctx, core)
			l.opts.Events.ended(core.term)
			sleep.Wake(l.wake) // another term may have started
		}
	}
}

func (l *Leader) currentCore() *Core {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.core
}

// leadership holds the loop's state for one term.
type leadership struct {
	*Leader
	core *Core
	wg   sync.WaitGroup
}

// lead runs the loop until the term ends or ctx is done.
func (l *Leader) lead(ctx context.Context, core *Core) {
	term := &leadership{Leader: l, core: core}
	defer term.wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timer := time.NewTimer(0)
	defer timer.Stop()
	var lastIteration, nextIteration time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-l.wake:
		case <-timer.C:
		case <-l.wakeSoon:
			if earliest := lastIteration.Add(minInterval); time.Now().Before(earliest) {
				if earliest.Before(nextIteration) {
					nextIteration = earliest
					timer.Reset(time.Until(nextIteration))
				}
				continue
			}
		}
		lastIteration = time.Now()
		d := term.decide()
		if d.Ended {
			return
		}
		term.startRaise(ctx)
		term.execute(ctx, d)
		nextIteration = lastIteration.Add(d.Wait)
		timer.Reset(time.Until(nextIteration))
	}
}

// decide runs one iteration of the Core with a consistent view of the table.
func (l *leadership) decide() (d Decision) {
	l.opts.State.View(func(table *locktable.Table) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.followWallClockLocked()
		d = l.core.Decide(l.now(), l.lastApplied, table)
	})
	return d
}

// execute performs the actions in d.
func (l *leadership) execute(ctx context.Context, d Decision) {
	if d.Started {
		l.opts.Logger.Info("serving as leader", "term", l.core.term, "sessions", d.Sessions)
		l.opts.Events.started(l.core.term, d.Sessions)
		l.submitQueued()
	}
	if d.Stall > 0 {
		l.opts.Logger.Warn("leader loop stalled; extending session deadlines", "term", l.core.term, "by", d.Stall)
		l.opts.Events.stalled(d.Stall)
	}
	if d.Round != 0 {
		l.wg.Go(func() { l.round(ctx, d.Round) })
	}
	if len(d.Answers) > 0 {
		l.opts.Respond(d.Clock, d.Answers)
	}
	if d.StartExpiry {
		l.wg.Go(func() { l.expire(ctx) })
	}
	if len(d.Deserted) > 0 { // abandoned sessions
		l.wg.Go(func() { l.expireWaiters(ctx, d.Deserted) })
	}
	for _, end := range d.Broken {
		l.wg.Go(func() { l.endBroken(ctx, end) })
	}
	if d.Tick {
		l.wg.Go(func() { l.tick(ctx) })
	}
	if d.Unfit { // the loop stalls too often
		l.wg.Go(func() { l.resign(ctx) })
	}
}
