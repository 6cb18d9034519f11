package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/raft"
)

// Backoff limits for polling the members' supported versions while the cluster version is below the
// newest one.
const (
	minUpgradeBackoff = 100 * time.Millisecond
	maxUpgradeBackoff = 5 * time.Second
	// Starting nodes wait for the leader, so it polls more often than the followers.
	minLeaderUpgradeBackoff = 500 * time.Microsecond
	maxLeaderUpgradeBackoff = time.Second
)

// maxUpgradeWait is the maximum time that a starting node waits for a version above
// [locktable.MinVersion], which an unresponsive member can delay indefinitely.
const maxUpgradeWait = 2 * time.Second

// upgradeState is the progress of raiseVersion.
type upgradeState struct {
	// admissionMu serializes upgrades and admissions, so that no node is admitted that cannot apply
	// the new version. Both operations use TryLock and are retried later.
	admissionMu sync.Mutex
	// proposedVersion is the newest version that this node has proposed. Its log entry may still be
	// in flight. It is guarded by admissionMu.
	proposedVersion uint64

	mu       sync.Mutex // guards blockers
	blockers []blocker
}

// A blocker is a member that prevents the cluster version from being raised.
type blocker struct {
	id     raft.PeerID
	name   string
	reason error
	// isAbsent reports that reason is from an earlier poll, because the member no longer responds.
	isAbsent bool
}

var errNotResponding = errors.New("not responding")

func (b blocker) isIncompatible() bool { return !errors.Is(b.reason, errNotResponding) }

// UpgradeBlockers describes the members that prevent the cluster version from being raised, with
// the reason for each. It reads the replicated state.
func (n *Node) UpgradeBlockers() []string { return n.describeBlockers(nil) }

// IncompatibleMembers is like UpgradeBlockers, but omits unresponsive members. It is intended for
// callers that check the reachability of all nodes separately.
func (n *Node) IncompatibleMembers() []string { return n.describeBlockers(errNotResponding) }

func (n *Node) describeBlockers(ignoredReason error) (blockers []string) {
	if n.version() >= locktable.MaxVersion {
		return nil
	}
	n.upgrade.mu.Lock()
	defer n.upgrade.mu.Unlock()
	for _, b := range n.upgrade.blockers {
		if ignoredReason == nil || !errors.Is(b.reason, ignoredReason) {
			blockers = append(blockers, fmt.Sprintf("%s: %v", b.name, b.reason))
		}
	}
	return blockers
}

// UpgradeError returns an error that names the upgrade path if a member keeps the cluster below
// [locktable.MinVersion]. This node serves no clients in that case.
func (n *Node) UpgradeError() error {
	blockers := n.IncompatibleMembers()
	if len(blockers) == 0 || n.version() >= locktable.MinVersion {
		return nil
	}
	return peers.NewUpgradeError(strings.Join(blockers, "; "))
}

// PendingUpgradeError explains why the cluster has not yet reached [locktable.MinVersion].
func (n *Node) PendingUpgradeError() error {
	if err := n.UpgradeError(); err != nil {
		return err
	}
	if blockers := n.UpgradeBlockers(); len(blockers) > 0 { // a leader of 0.5.0 waits for every member
		return fmt.Errorf("this release needs cluster version %d, but the leader waits for other members (%s): "+
			"start them, or remove them", locktable.MinVersion, strings.Join(blockers, "; "))
	}
	return fmt.Errorf("the leader has not yet raised the cluster version to %d", locktable.MinVersion)
}

// AwaitVersion blocks until the cluster has reached [locktable.MinVersion], and has either reached
// the newest version that its members allow or has had maxUpgradeWait to do so. A new cluster
// therefore serves its first client at the newest version. The result is false if ctx is done
// first.
func (n *Node) AwaitVersion(ctx context.Context) bool {
	deadline := time.Now().Add(maxUpgradeWait)
	if n.State.Wait(ctx, func(s State) bool { return s.Version >= locktable.MinVersion }) != nil {
		return false
	}
	for version := n.version(); time.Now().Before(deadline) && n.mayReach(ctx, version+1); version = n.version() {
		// After the timeout, a member may turn out to block the next version.
		_ = n.State.WaitTimeout(ctx, minUpgradeBackoff, func(s State) bool { return s.Version > version })
	}
	return ctx.Err() == nil
}

func (n *Node) version() uint64 { return n.State.Current().Version }

// mayReach reports whether this build supports version and no member that responds blocks it.
func (n *Node) mayReach(ctx context.Context, version uint64) bool {
	if version > locktable.MaxVersion {
		return false
	}
	s, _, err := n.Raft.Status(ctx)
	return err == nil && !slices.ContainsFunc(n.findBlockers(ctx, s.Config.Peers(), version), blocker.isIncompatible)
}

// raiseVersion raises the cluster version (see locktable.Upgrade) as soon as every member supports
// the next one. Only the leader raises the version, but every node tracks which members block the
// upgrade. It returns at the newest version of this build, or when ctx is done.
func (n *Node) raiseVersion(ctx context.Context) {
	for backoff := minLeaderUpgradeBackoff; ctx.Err() == nil; {
		state, changed := n.State.Get()
		if state.Version >= locktable.MaxVersion {
			return
		}
		if err := n.attemptUpgrade(ctx); err != nil && ctx.Err() == nil && !isTransient(err) {
			n.Logger.Warn("failed to raise the cluster version; retrying", slog.Any("error", err))
		}
		if state.IsLeader() {
			backoff = min(backoff, maxLeaderUpgradeBackoff)
		} else {
			backoff = max(backoff, minUpgradeBackoff)
		}
		select {
		case <-ctx.Done():
		case <-changed:
			backoff = minLeaderUpgradeBackoff
		case <-time.After(backoff):
			backoff = min(2*backoff, maxUpgradeBackoff)
		}
	}
}

// attemptUpgrade polls all members, and raises the version if this node is the leader and all
// members support the next version.
func (n *Node) attemptUpgrade(ctx context.Context) error {
	if !n.upgrade.admissionMu.TryLock() {
		return nil // a member is being added
	}
	defer n.upgrade.admissionMu.Unlock()
	s, _, err := n.Raft.Status(ctx)
	if err != nil || len(s.Config.Peers()) == 0 {
		return err
	}
	next := max(n.version()+1, locktable.MinVersion)
	blockers := n.updateBlockers(n.findBlockers(ctx, s.Config.Peers(), next))
	if s.Role != raft.Leader || !s.Ready || s.Config.Joint() {
		return nil
	}
	if !mayRaise(s.Config, next, blockers) {
		return n.yieldToOlderVoter(ctx, s, blockers)
	}
	n.upgrade.proposedVersion = next
	ctx, cancel := context.WithTimeout(ctx, n.ElectionTimeout)
	defer cancel()
	if err := n.Leader.Upgrade(ctx, s.Term, next); err != nil {
		return err
	}
	if n.version() < next { // the lock table had pending work and did not upgrade
		return nil
	}
	level := slog.LevelInfo
	if n.InMemory {
		level = slog.LevelDebug
	}
	n.Logger.Log(ctx, level, "raised the cluster version; builds that do not support it can no longer join",
		slog.Uint64("version", next))
	return nil
}

// mayRaise reports whether the cluster version may be raised to next. Every member must support
// it, with one exception: below [locktable.MinVersion] the cluster serves no clients, so it does
// not wait for an unresponsive minority, unless that is known to be incompatible.
func mayRaise(c raft.Config, next uint64, blockers []blocker) bool {
	if next > locktable.MinVersion || slices.ContainsFunc(blockers, blocker.isIncompatible) {
		return len(blockers) == 0
	}
	return c.HasQuorum(func(id raft.PeerID) bool {
		return !slices.ContainsFunc(blockers, func(b blocker) bool { return b.id == id })
	})
}

// yieldToOlderVoter transfers the leadership to a voter that keeps the cluster below
// [locktable.MinVersion]. Clients prefer the leader, and only that voter can serve them.
func (n *Node) yieldToOlderVoter(ctx context.Context, s raft.Status, blockers []blocker) error {
	i := slices.IndexFunc(blockers, func(b blocker) bool {
		return b.isIncompatible() && !b.isAbsent && s.Config.IsVoter(b.id)
	})
	if i < 0 || n.UpgradeError() == nil {
		return nil
	}
	_, err := n.transfer(ctx, s, raft.Peer{ID: blockers[i].id})
	return err
}

// findBlockers polls the members concurrently and returns those that block version.
func (n *Node) findBlockers(ctx context.Context, members []raft.Peer, version uint64) (blockers []blocker) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	reasons := make([]error, len(members))
	var wg sync.WaitGroup
	for i, p := range members {
		wg.Go(func() { reasons[i] = checkMember(n.memberInfo(ctx, p), version) })
	}
	wg.Wait()
	for i, p := range members {
		if reasons[i] != nil {
			blockers = append(blockers, blocker{id: p.ID, name: n.Directory.Name(p.ID), reason: reasons[i]})
		}
	}
	return blockers
}

// checkMember returns an error if a member blocks version. info is nil if it did not respond.
func checkMember(info *peers.NodeInfo, version uint64) error {
	if info == nil {
		return errNotResponding
	}
	return info.CheckVersion(version)
}

// keepIncompatible returns a copy of polled in which each unresponsive member has its reason from
// the earlier poll. Otherwise a restart of an older node would raise the version, which cannot be
// undone.
func keepIncompatible(earlier, polled []blocker) []blocker {
	blockers := slices.Clone(polled)
	for i, b := range blockers {
		j := slices.IndexFunc(earlier, func(e blocker) bool { return e.id == b.id && e.isIncompatible() })
		if j >= 0 && !b.isIncompatible() {
			blockers[i].reason, blockers[i].isAbsent = earlier[j].reason, true
		}
	}
	return blockers
}

// updateBlockers completes, records and returns the result of a poll. It logs the result if that
// first keeps this node from serving.
func (n *Node) updateBlockers(polled []blocker) []blocker {
	wasBlocked := n.UpgradeError() != nil
	n.upgrade.mu.Lock()
	blockers := keepIncompatible(n.upgrade.blockers, polled)
	n.upgrade.blockers = blockers
	n.upgrade.mu.Unlock()
	if err := n.UpgradeError(); err != nil && !wasBlocked {
		n.Logger.Error("this node rejects clients", slog.Any("error", err))
	}
	return blockers
}

// checkJoinVersion returns an error if the new node p does not support the cluster version. The
// caller must hold admissionMu.
func (n *Node) checkJoinVersion(ctx context.Context, p raft.Peer) error {
	// The linearizable read ensures that upgrades by previous leaders have been applied.
	if _, err := n.Raft.Read(ctx); err != nil {
		return err
	}
	version := max(n.version(), n.upgrade.proposedVersion, locktable.MinVersion)
	resp, err := peers.Call(ctx, n.Transport, p.Address, peers.Request{Info: true})
	switch {
	case err != nil:
		return err
	case resp.Info == nil || resp.Info.MaxSupportedVersion < version:
		return fmt.Errorf(
			"the new node's build does not support cluster version %d: run the same release as the other nodes",
			version)
	}
	return nil
}
