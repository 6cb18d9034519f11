package server

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/frontend/server/link"
	"github.com/lockd/lockd/internal/frontend/server/local"
	"github.com/lockd/lockd/internal/frontend/server/overload"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
)

const (
	// diskCheckInterval is the time between two checks of the disks, and between two DiskStalled
	// events.
	diskCheckInterval = 250 * time.Millisecond
	// diskRecoveryTime is the time without a stall after which a disk counts as recovered. It keeps
	// a slow disk from being logged for each write.
	diskRecoveryTime = 5 * time.Second
	// maxResponseDelay is how long a node with a stalled disk may withhold keepalive responses
	// before it disconnects its sessions.
	maxResponseDelay = time.Second
)

// diskMonitor detects stalled disks, and notifies the clients that they affect.
type diskMonitor struct {
	node       *local.Node
	replica    *local.Replica
	requests   *request.Tracker
	meter      *overload.Meter
	keepAlives *link.Batcher
	peers      *link.Peers
	clients    *clientSet
	logger     *slog.Logger
}

// run reports disk stalls to the log and to waiting clients, and round trips to the meter, until
// ctx is done. It pauses while the node is idle.
func (d *diskMonitor) run(ctx context.Context) {
	var logged []diskStall
	var activeAt time.Time
	for ctx.Err() == nil {
		if len(logged) == 0 && time.Since(activeAt) >= diskRecoveryTime {
			select {
			case <-ctx.Done():
				return
			case <-d.requests.Activity():
				activeAt = time.Now()
			}
		}
		sleep.For(ctx, diskCheckInterval)
		if status, _, err := d.replica.Raft.Status(ctx); err == nil { // otherwise the node is stopping
			for _, p := range status.Peers {
				d.meter.ReportRoundTrip(uint64(p.ID.Node), p.RoundTrip)
			}
			stalls := d.findStalls(&status)
			d.handleStalls(&status, stalls)
			logged = d.logStalls(logged, stalls)
		}
		if !d.requests.IsIdle() || d.keepAlives.ResponseDelay() > 0 {
			activeAt = time.Now()
		}
	}
}

// handleStalls notifies or disconnects the clients that the stalls affect.
func (d *diskMonitor) handleStalls(status *raft.Status, stalls []diskStall) {
	isFollower := status.Role != raft.Leader && !status.Leader.IsZero()
	switch {
	case len(stalls) == 0:
	case isFollower && d.keepAlives.ResponseDelay() >= maxResponseDelay:
		d.disconnectSessions(describeStalls(stalls))
	case isFollower:
	case status.Role != raft.Leader || !hasWorkingQuorum(status) || d.replica.IsCongested():
		m := &wire.DiskStalled{Text: describeStalls(stalls)}
		d.clients.notifyDiskStall(m)
		d.peers.AnnounceStall(m)
	}
}

// diskStall is an observation of a stalled disk.
type diskStall struct {
	node     string
	duration time.Duration // zero if only the checkpoint is behind
	seenAt   time.Time
}

// findStalls returns the stalled disks. A leader checks all members, and a follower only itself.
func (d *diskMonitor) findStalls(status *raft.Status) (stalls []diskStall) {
	if status.DiskStall > 0 || d.replica.IsCongested() {
		stalls = append(stalls, diskStall{d.node.NameOf(status.ID), status.DiskStall, time.Now()})
	}
	for _, p := range status.Peers {
		if p.DiskStall > 0 && p.ID != status.ID {
			stalls = append(stalls, diskStall{d.node.NameOf(p.ID), p.DiskStall, time.Now()})
		}
	}
	return stalls
}

// hasWorkingQuorum reports whether the reachable voters without a disk stall can commit entries.
func hasWorkingQuorum(leader *raft.Status) bool {
	return leader.Config.HasQuorum(func(id raft.PeerID) bool {
		return slices.ContainsFunc(leader.Peers, func(p raft.PeerStatus) bool {
			return p.ID == id && p.DiskStall == 0 && (id == leader.ID || leader.Now-p.Heard < link.NoQuorumTimeout)
		})
	})
}

func describeStalls(stalls []diskStall) string {
	var names []string
	var longest time.Duration
	for _, stall := range stalls {
		names, longest = append(names, stall.node), max(longest, stall.duration)
	}
	slices.Sort(names)
	text := "writes on " + strings.Join(names, ", ") + " are too slow"
	if longest > 0 {
		text = fmt.Sprintf("writes on %s have been pending for up to %v",
			strings.Join(names, ", "), longest.Round(100*time.Millisecond))
	}
	return wire.TruncateText(text)
}

// disconnectSessions makes the clients with a session move to another node. A stalled follower
// receives only a limited amount of log, and cannot confirm keepalives beyond that point.
func (d *diskMonitor) disconnectSessions(cause string) {
	d.clients.each(func(c *client) {
		if len(c.events.Sessions()) > 0 {
			c.Shutdown(conn.NewCloseError(wire.OutOfSync, "node is behind because its disk is stalled: "+cause))
		}
	})
}

// logStalls logs the stalls that have begun or ended, and returns those that have not ended.
func (d *diskMonitor) logStalls(logged, current []diskStall) []diskStall {
	for _, stall := range current {
		if i := slices.IndexFunc(logged, func(old diskStall) bool { return old.node == stall.node }); i >= 0 {
			logged[i] = stall
			continue
		}
		d.logger.Warn("disk is stalled or slow", "node", stall.node)
		logged = append(logged, stall)
	}
	return slices.DeleteFunc(logged, func(stall diskStall) bool {
		hasRecovered := time.Since(stall.seenAt) >= diskRecoveryTime
		if hasRecovered {
			d.logger.Info("disk stall is no longer observed", "node", stall.node)
		}
		return hasRecovered
	})
}
