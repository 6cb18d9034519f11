package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

const (
	freezeHolders = 100 // sessions that hold one lock each
	// freezeInterval is the time between the requests of a load session, which does not wait for
	// responses.
	freezeInterval = 10 * time.Millisecond
	freezeWarmup   = 2 * time.Second
	// freezeCooldown is the duration of the load after the thaw. Any session that the freeze has
	// cost ends within this time.
	freezeCooldown = sessionTTL + 2*time.Second
)

// freezeResult holds the measurements of one freeze.
type freezeResult struct {
	system     system
	leaderOnly bool
	lostLocks  int
	elections  uint64 // increase of the term
	exited     int    // nodes that exited
	// delay is the time from the thaw to the grant of a request that was sent after it. If
	// leaderOnly is set, it is the longest time without a grant. It is 0 if grants never resumed.
	delay time.Duration
}

// freezeRound freezes the disks of a cluster once.
type freezeRound struct {
	cluster       *cluster
	holders, load []session

	mu     sync.Mutex // guards the field below
	grants []timedGrant
}

type timedGrant struct{ requested, granted time.Time }

// runFreezes freezes all disks and then only the leader's disk, each in a new cluster of each
// system. It prints the report, and returns an error if lockd lost a lock or a node.
func (p plan) runFreezes(ctx context.Context, w io.Writer, start func(system) (*cluster, error)) error {
	fmt.Fprintf(w, "%v; %d holders; disks frozen for %v\n\n", rig.ThisHost(), freezeHolders, p.freeze)
	fmt.Fprint(w, "| frozen | system | locks lost | elections | nodes exited | delay of grants (ms) |\n"+
		"|---|---|---|---|---|---|\n")
	var errs []error
	for _, leaderOnly := range []bool{false, true} {
		for _, s := range p.systems {
			c, err := start(s)
			if err != nil {
				return fmt.Errorf("start %s: %w", s.name, err)
			}
			res, err := (&freezeRound{cluster: c}).run(ctx, p.freeze, leaderOnly)
			if err = errors.Join(err, c.close(ctx)); err != nil {
				return fmt.Errorf("freeze %s: %w", s.name, err)
			}
			fmt.Fprintln(w, res.row())
			errs = append(errs, res.check())
		}
	}
	return errors.Join(errs...)
}

func (res freezeResult) row() string {
	frozen, delay := "all disks", "-"
	if res.leaderOnly {
		frozen = "leader's disk"
	}
	if res.delay > 0 {
		delay = fmt.Sprint(res.delay.Milliseconds())
	}
	return fmt.Sprintf("| %s | %s | %d | %d | %d | %s |",
		frozen, res.system.name, res.lostLocks, res.elections, res.exited, delay)
}

// check returns an error if lockd lost a lock or a node, held several elections, or never resumed.
func (res freezeResult) check() error {
	if res.system.binary == lockd.binary && (res.lostLocks+res.exited > 0 || res.elections > 1 || res.delay == 0) {
		return fmt.Errorf("a frozen disk disrupted the cluster: %s", res.row())
	}
	return nil
}

func (r *freezeRound) run(ctx context.Context, duration time.Duration, leaderOnly bool) (freezeResult, error) {
	res := freezeResult{system: r.cluster.system, leaderOnly: leaderOnly}
	defer r.closeSessions(ctx)
	if err := r.openSessions(ctx); err != nil {
		return res, err
	}
	leader, oldTerm, err := r.cluster.waitStable(ctx)
	if err != nil {
		return res, err
	}
	volumes := r.cluster.volumes
	if leaderOnly {
		volumes = []*volume{volumes[slices.Index(r.cluster.Nodes, leader)]}
	}
	frozenAt, thawedAt, err := r.freezeUnderLoad(ctx, volumes, duration)
	if err != nil {
		return res, err
	}
	res.delay = firstGrantAfter(r.grants, thawedAt)
	if leaderOnly && res.delay > 0 {
		res.delay = longestGap(r.grants, frozenAt)
	}
	for _, n := range r.cluster.Nodes {
		if n.Process.CheckAlive() != nil {
			res.exited++
			n.Process = nil
		}
	}
	if err := r.cluster.Start(ctx); err != nil {
		return res, err
	}
	_, newTerm, err := r.cluster.waitStable(ctx)
	if err != nil {
		return res, err
	}
	res.elections = newTerm - oldTerm
	res.lostLocks, err = r.countLost(ctx)
	return res, err
}

func heldName(i int) string { return fmt.Sprint("held/", i) }

func (r *freezeRound) connect(ctx context.Context) (session, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return r.cluster.system.connect(ctx, r.cluster.dial(), r.cluster.endpoints())
}

func (r *freezeRound) openSessions(ctx context.Context) error {
	for i := range freezeHolders + loadSessions {
		s, err := r.connect(ctx)
		if err != nil {
			return fmt.Errorf("open session: %w", err)
		}
		if i >= freezeHolders {
			r.load = append(r.load, s)
			continue
		}
		r.holders = append(r.holders, s)
		if _, err := s.lock(ctx, heldName(i)); err != nil {
			return fmt.Errorf("acquire %s: %w", heldName(i), err)
		}
	}
	return nil
}

func (r *freezeRound) closeSessions(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	for _, s := range slices.Concat(r.holders, r.load) {
		_ = s.Close(ctx) // the session may have been lost
	}
}

// freezeUnderLoad freezes the volumes one after the other, and thaws them after the duration.
func (r *freezeRound) freezeUnderLoad(
	ctx context.Context, volumes []*volume, duration time.Duration,
) (frozenAt, thawedAt time.Time, err error) {
	var wg sync.WaitGroup
	defer wg.Wait()
	loadCtx, stop := context.WithCancel(ctx)
	defer stop()
	for i := range r.load {
		wg.Go(func() { r.generateLoad(loadCtx, i, &wg) })
	}
	err = rig.Sleep(ctx, freezeWarmup)
	frozenAt = time.Now()
	for _, v := range volumes {
		err = errors.Join(err, v.freeze(ctx))
	}
	if err == nil {
		err = rig.Sleep(ctx, duration)
	}
	for _, v := range volumes {
		err = errors.Join(err, v.thaw(ctx))
	}
	thawedAt = time.Now()
	if err == nil {
		err = rig.Sleep(ctx, freezeCooldown)
	}
	return frozenAt, thawedAt, err
}

// generateLoad requests unused locks in a load session until ctx is done. It replaces the session
// if that is lost.
func (r *freezeRound) generateLoad(ctx context.Context, i int, wg *sync.WaitGroup) {
	for n := 0; rig.Sleep(ctx, freezeInterval) == nil; n++ {
		s := r.load[i]
		if s.Alive() {
			wg.Go(func() { r.attempt(ctx, s, fmt.Sprintf("load/%d/%d", i, n)) })
		} else if next, err := r.connect(ctx); err == nil {
			r.load[i] = next
			wg.Go(func() { _ = s.Close(ctx) }) // the session is lost
		}
	}
}

// attempt acquires and releases a lock. Errors are expected while the disks are frozen.
func (r *freezeRound) attempt(ctx context.Context, s session, name string) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	requested := time.Now()
	g, err := s.tryLock(ctx, name)
	if err != nil {
		return
	}
	r.mu.Lock()
	r.grants = append(r.grants, timedGrant{requested, time.Now()})
	r.mu.Unlock()
	_ = g.unlock(ctx)
}

// countLost returns the number of holders whose client or cluster has ended the hold.
func (r *freezeRound) countLost(ctx context.Context) (lost int, err error) {
	s, err := r.connect(ctx)
	if err != nil {
		return 0, fmt.Errorf("open session: %w", err)
	}
	r.load = append(r.load, s)
	names, err := s.heldLocks(ctx, "held/")
	for i, holder := range r.holders {
		if !holder.Alive() || !slices.Contains(names, heldName(i)) {
			lost++
		}
	}
	return lost, err
}

// firstGrantAfter returns the time from t to the first grant of a request that was sent after t, or
// 0 if there is none. The grants must be in chronological order.
func firstGrantAfter(grants []timedGrant, t time.Time) time.Duration {
	for _, g := range grants {
		if g.requested.After(t) {
			return g.granted.Sub(t)
		}
	}
	return 0
}

// longestGap returns the longest time without a grant between t and the last grant. The grants must
// be in chronological order.
func longestGap(grants []timedGrant, t time.Time) (longest time.Duration) {
	for _, g := range grants {
		if g.granted.After(t) {
			longest, t = max(longest, g.granted.Sub(t)), g.granted
		}
	}
	return longest
}
