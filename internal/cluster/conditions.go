package cluster

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
)

const (
	diskSampleInterval = 250 * time.Millisecond
	// A disk counts as stalled once a write has been pending for minDiskStall, and for
	// diskStallMemory afterward. The condition therefore persists between the writes of a slow
	// disk.
	minDiskStall    = time.Second
	diskStallMemory = 2 * time.Second

	// Round-trip times are measured every pingInterval, or every pingRetryInterval while a voter is
	// unreachable.
	pingInterval      = 10 * time.Second
	pingRetryInterval = 2 * time.Second
	// A round trip that takes longer than nearRTT is repeated, up to maxPings in total, so that a
	// scheduling delay is not mistaken for distance.
	nearRTT  = 2 * time.Millisecond
	maxPings = 8
)

// conditions holds what a node has observed about itself.
type conditions struct {
	isDiskStalled atomic.Bool
	isDiskTooSlow atomic.Bool
	isStopping    atomic.Bool
	quorumRTT     atomic.Int64           // see nodetypes.MemberReport.QuorumRTT
	maxRTT        atomic.Int64           // to the farthest voter that responds; zero if unknown
	passedOver    atomic.Pointer[string] // see peers.NodeReport.PassedOver
}

// MarkStopping records that a graceful shutdown has begun, so that the leader no longer transfers
// leadership to this node.
func (n *Node) MarkStopping() { n.conditions.isStopping.Store(true) }

// IsDiskStalled reports whether this node's log writes are stalled. It does not block.
func (n *Node) IsDiskStalled() bool { return n.conditions.isDiskStalled.Load() }

// Conditions returns Options.Profile, completed with the conditions that this package observes. It
// does not block.
func (n *Node) Conditions() *peers.NodeReport {
	r := new(*n.Profile)
	r.Stopping = n.conditions.isStopping.Load() || n.shutdown.Load() != nil
	r.QuorumRTT = time.Duration(n.conditions.quorumRTT.Load())
	r.DiskTooSlow = n.conditions.isDiskTooSlow.Load()
	if reason := n.conditions.passedOver.Load(); reason != nil {
		r.PassedOver = *reason
	}
	if n.IsDiskStalled() {
		r.Disk = nodetypes.DiskStalled
	}
	return r
}

func (n *Node) watchDisk(ctx context.Context) {
	var lastStall time.Time
	for sleep.For(ctx, diskSampleInterval) {
		s, _, err := n.Raft.Status(ctx)
		n.conditions.isDiskTooSlow.Store(err == nil && s.DiskTooSlow)
		if err == nil && s.DiskStall >= minDiskStall {
			lastStall = time.Now()
		}
		n.conditions.isDiskStalled.Store(time.Since(lastStall) < diskStallMemory)
	}
}

func (n *Node) watchDistance(ctx context.Context) {
	for interval := pingRetryInterval; sleep.For(ctx, interval); {
		rtt, maxRTT, isComplete := n.measureQuorumRTT(ctx)
		n.conditions.maxRTT.Store(int64(maxRTT))
		n.conditions.quorumRTT.Store(int64(rtt))
		interval = pingInterval
		if !isComplete {
			interval = pingRetryInterval
		}
	}
}

// measureQuorumRTT returns the round-trip times to the nearest quorum and to the farthest voter.
// They are zero if this node is not a voter or cannot reach a quorum. isComplete reports whether
// every voter responded.
func (n *Node) measureQuorumRTT(ctx context.Context) (rtt, maxRTT time.Duration, isComplete bool) {
	members := n.State.Current().Members
	if !members.IsVoter(n.Self) {
		return 0, 0, false
	}
	rtts := make([]time.Duration, len(members.Voters))
	var wg sync.WaitGroup
	for i, p := range members.Voters {
		wg.Go(func() { rtts[i] = n.measureRTT(ctx, p) })
	}
	wg.Wait()
	quorum := membership.Majority(len(rtts))
	rtts = slices.DeleteFunc(rtts, func(rtt time.Duration) bool { return rtt == 0 })
	if len(rtts) < quorum {
		return 0, 0, false
	}
	slices.Sort(rtts)
	return rtts[quorum-1], slices.Max(rtts), len(rtts) == len(members.Voters)
}

// measureRTT returns the positive round-trip time to p, or zero if p does not respond.
func (n *Node) measureRTT(ctx context.Context, p raft.Peer) (best time.Duration) {
	if p.ID == n.Self {
		return time.Nanosecond
	}
	ctx, cancel := context.WithTimeout(ctx, peers.RequestTimeout)
	defer cancel()
	for range maxPings {
		rtt, err := peers.Ping(ctx, n.Transport, p.Address)
		if err != nil {
			break
		}
		if best == 0 || rtt < best {
			best = max(rtt, time.Nanosecond)
		}
		if best <= nearRTT {
			break
		}
	}
	return best
}
