package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
)

// How often a node asks the members which cluster versions they can apply, as long as the cluster has not reached the newest one.
const (
	versionsSoonest = 100 * time.Millisecond
	versionsLatest  = 5 * time.Second
)

// versions raises the cluster version (see locktable.Upgrade) while this node leads, as soon as every member of the configuration can
// apply the next one. On every node it knows which members hold the cluster back.
type versions struct {
	n *Node

	// admitting is held while the version is raised and while a member is added, so that nobody is added who cannot apply it. Nobody waits
	// for it: both are tried again.
	admitting sync.Mutex
	proposed  uint64 // the newest version that this node has proposed, guarded by admitting: its entry may still be under way

	mu     sync.Mutex // guards heldBy
	heldBy []holdBack // the members that hold it back
}

// holdBack is a member for which the cluster version is not raised.
type holdBack struct {
	name   string
	reason error
}

var errSilent = errors.New("it does not answer")

// HeldBackBy returns who holds the cluster version back, and why. It looks at the state.
func (n *Node) HeldBackBy() []string { return n.versions.heldBut(nil) }

// HeldByBuilds leaves out those that do not answer: whoever asks all nodes sees that by himself.
func (n *Node) HeldByBuilds() []string { return n.versions.heldBut(errSilent) }

func (v *versions) heldBut(reason error) (held []string) {
	if v.n.Reading().Cluster >= locktable.VersionMax {
		return nil
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, h := range v.heldBy {
		if reason == nil || !errors.Is(h.reason, reason) {
			held = append(held, fmt.Sprintf("%s: %v", h.name, h.reason))
		}
	}
	return held
}

// RaiseVersion raises the cluster version until ctx ends.
func (n *Node) RaiseVersion(ctx context.Context) error {
	v := &n.versions
	timer := time.NewTimer(0)
	defer timer.Stop()
	for every := versionsSoonest; ; every = min(2*every, versionsLatest) {
		select {
		case <-ctx.Done():
			return nil
		case <-timer.C:
		}
		if v.n.Reading().Cluster >= locktable.VersionMax {
			timer.Reset(versionsLatest)
			continue
		}
		before := v.n.Reading().Cluster
		if err := v.turn(ctx); err != nil && ctx.Err() == nil && !isPassing(err) {
			v.n.Logger.Warn("the cluster version could not be raised; it is tried again", slog.Any("error", err))
		}
		if v.n.Reading().Cluster > before {
			timer.Reset(0) // to the next one
		} else {
			timer.Reset(every)
		}
	}
}

// turn asks all members, and raises the version if all can apply the next one.
func (v *versions) turn(ctx context.Context) error {
	if !v.admitting.TryLock() {
		return nil // a member is being added
	}
	defer v.admitting.Unlock()
	s, _, err := v.n.Raft.Status(ctx)
	if err != nil || len(s.Config.Peers()) == 0 {
		return err
	}
	next := v.n.Reading().Cluster + 1
	held := v.ask(ctx, s.Config.Peers(), next)
	v.set(held)
	if len(held) > 0 || s.Role != raft.Leader || !s.Ready || s.Config.Joint() {
		return nil
	}
	v.proposed = next
	ctx, cancel := context.WithTimeout(ctx, v.n.ElectionTimeout)
	defer cancel()
	if err := v.n.Leader.Upgrade(ctx, s.Term, next); err != nil {
		return err
	}
	if v.n.Reading().Cluster < next { // the table had work left over
		return nil
	}
	v.n.Logger.Info("the cluster version was raised: builds that do not know it cannot join any more", slog.Uint64("version", next))
	return nil
}

// ask returns who cannot apply a version, or is not to, and why. All are asked at once.
func (v *versions) ask(ctx context.Context, members []raft.Peer, version uint64) (held []holdBack) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	reasons := make([]error, len(members))
	var asking sync.WaitGroup
	for i, p := range members {
		asking.Go(func() { reasons[i] = v.holds(ctx, p, version) })
	}
	asking.Wait()
	for i, p := range members {
		if reasons[i] != nil {
			held = append(held, holdBack{v.n.Directory.Name(p.ID), reasons[i]})
		}
	}
	return held
}

// holds returns why a version must not be raised for a member, or nil.
func (v *versions) holds(ctx context.Context, p raft.Peer, version uint64) error {
	told := v.n.Reading()
	if p.ID != v.n.Self {
		r, err := peers.Ask(ctx, v.n.Transport, p.Address, peers.Question{Clock: true})
		if err != nil || r.Clock == nil || !r.Clock.Peer.IsZero() && r.Clock.Peer != p.ID {
			return errSilent
		}
		told = r.Clock
	}
	switch applies := max(told.Applies, locktable.VersionFirst); {
	case applies < version:
		return fmt.Errorf("its build, %s, applies cluster versions up to %d", told.Version, applies)
	case told.Hold != 0 && told.Hold < version:
		return fmt.Errorf("it was started to stay at cluster version %d", told.Hold)
	}
	return nil
}

func (v *versions) set(held []holdBack) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.heldBy = held
}

// mayJoin returns why a node cannot become a member: it could not apply what the others do. The caller holds admitting.
func (v *versions) mayJoin(ctx context.Context, p raft.Peer) error {
	if _, err := v.n.Raft.Read(ctx); err != nil { // the state is as new as the log of every leader before
		return err
	}
	version := max(v.n.Reading().Cluster, v.proposed)
	if version == locktable.VersionFirst {
		return nil
	}
	r, err := peers.Ask(ctx, v.n.Transport, p.Address, peers.Question{Clock: true})
	switch {
	case err != nil:
		return err
	case r.Clock == nil || max(r.Clock.Applies, locktable.VersionFirst) < version:
		return fmt.Errorf("the cluster has version %d, which its build does not know: start it with the release that the others run", version)
	}
	return nil
}
