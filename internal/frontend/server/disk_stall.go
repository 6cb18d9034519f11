package server

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/conn"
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

// monitorDisks reports disk stalls to the log and to waiting clients, and round trips to the meter,
// until ctx is done. It pauses while the node is idle.
func (s *Server) monitorDisks(ctx context.Context) {
	var logged []diskStall
	var activeAt time.Time
	for ctx.Err() == nil {
		if len(logged) == 0 && time.Since(activeAt) >= diskRecoveryTime {
			select {
			case <-ctx.Done():
				return
			case <-s.activity:
				activeAt = time.Now()
			}
		}
		sleep.For(ctx, diskCheckInterval)
		if status, _, err := s.opts.Raft.Status(ctx); err == nil { // otherwise the node is stopping
			for _, p := range status.Peers {
				s.load.ReportRoundTrip(uint64(p.ID.Node), p.RoundTrip)
			}
			stalls := s.findStalls(&status)
			s.handleStalls(&status, stalls)
			logged = s.logStalls(logged, stalls)
		}
		if s.inFlight.Load() > 0 || s.keepAlives.responseDelay() > 0 {
			activeAt = time.Now()
		}
	}
}

// handleStalls notifies or disconnects the clients that the stalls affect.
func (s *Server) handleStalls(status *raft.Status, stalls []diskStall) {
	isFollower := status.Role != raft.Leader && !status.Leader.IsZero()
	switch {
	case len(stalls) == 0:
	case isFollower && s.keepAlives.responseDelay() >= maxResponseDelay:
		s.disconnectSessions(describeStalls(stalls))
	case isFollower:
	case status.Role != raft.Leader || !hasWorkingQuorum(status) || s.opts.State.IsCongested():
		s.announceStall(&wire.DiskStalled{Text: describeStalls(stalls)})
	}
}

// diskStall is an observation of a stalled disk.
type diskStall struct {
	node     string
	duration time.Duration // zero if only the checkpoint is behind
	seenAt   time.Time
}

// findStalls returns the stalled disks. A leader checks all members, and a follower only itself.
func (s *Server) findStalls(status *raft.Status) (stalls []diskStall) {
	if status.DiskStall > 0 || s.opts.State.IsCongested() {
		stalls = append(stalls, diskStall{s.nodeName(status.ID), status.DiskStall, time.Now()})
	}
	for _, p := range status.Peers {
		if p.DiskStall > 0 && p.ID != status.ID {
			stalls = append(stalls, diskStall{s.nodeName(p.ID), p.DiskStall, time.Now()})
		}
	}
	return stalls
}

func (s *Server) nodeName(id raft.PeerID) string {
	for _, n := range s.opts.nodes() {
		if n.ID == uint64(id.Node) && n.Name != "" {
			return n.Name
		}
	}
	return id.String()
}

// hasWorkingQuorum reports whether the reachable voters without a disk stall can commit entries.
func hasWorkingQuorum(leader *raft.Status) bool {
	return leader.Config.HasQuorum(func(id raft.PeerID) bool {
		return slices.ContainsFunc(leader.Peers, func(p raft.PeerStatus) bool {
			return p.ID == id && p.DiskStall == 0 && (id == leader.ID || leader.Now-p.Heard < noQuorumTimeout)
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

// announceStall sends m to the clients that wait for a response. The leader also sends it to the
// other nodes, which pass it on to their clients.
func (s *Server) announceStall(m *wire.DiskStalled) {
	s.notifyWaitingClients(m)
	s.members.mu.Lock()
	defer s.members.mu.Unlock()
	for stream := range s.members.links {
		_ = stream.Send(m, true) // encoding a truncated text cannot fail
	}
}

func (s *Server) notifyWaitingClients(m *wire.DiskStalled) {
	s.eachClient(func(c *client) {
		if c.inFlight.Load() > 0 {
			c.sendUrgent(m)
		}
	})
}

// disconnectSessions makes the clients with a session move to another node. A stalled follower
// receives only a limited amount of log, and cannot confirm keepalives beyond that point.
func (s *Server) disconnectSessions(cause string) {
	s.eachClient(func(c *client) {
		if len(s.subscriptions.sessions(c)) > 0 {
			c.Shutdown(conn.NewCloseError(wire.OutOfSync, "node is behind because its disk is stalled: "+cause))
		}
	})
}

// logStalls logs the stalls that have begun or ended, and returns those that have not ended.
func (s *Server) logStalls(logged, current []diskStall) []diskStall {
	for _, stall := range current {
		if i := slices.IndexFunc(logged, func(old diskStall) bool { return old.node == stall.node }); i >= 0 {
			logged[i] = stall
			continue
		}
		s.opts.Logger.Warn("disk is stalled or slow", "node", stall.node)
		logged = append(logged, stall)
	}
	return slices.DeleteFunc(logged, func(stall diskStall) bool {
		hasRecovered := time.Since(stall.seenAt) >= diskRecoveryTime
		if hasRecovered {
			s.opts.Logger.Info("disk stall is no longer observed", "node", stall.node)
		}
		return hasRecovered
	})
}
