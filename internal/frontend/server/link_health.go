package server

import (
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
)

const (
	// linkHeartbeatInterval is the time between heartbeats, with which both ends detect the failure
	// of an idle link. A heartbeat is an empty GetLiveness with the number heartbeatBatch.
	linkHeartbeatInterval = 500 * time.Millisecond
	heartbeatBatch        = math.MaxInt64
	// slowHeartbeatInterval applies while the write time that heartbeats report is slowWriteTime or
	// more. The leader's target latency then depends on it.
	slowHeartbeatInterval = 100 * time.Millisecond
	slowWriteTime         = 10 * time.Millisecond
	// maxLinkSilence is the time without any message after which the leader considers a link down.
	maxLinkSilence = linkHeartbeatInterval + 2*linkProbeTimeout
)

// sendHeartbeats sends heartbeats until the link is closed.
func (l *link) sendHeartbeats() {
	timer := time.NewTimer(linkHeartbeatInterval)
	defer timer.Stop()
	for {
		heartbeat := &wire.GetLiveness{Batch: heartbeatBatch}
		if syncTime := l.server.opts.SyncTime; syncTime != nil {
			heartbeat.WriteTime = syncTime()
		}
		l.mu.Lock()
		l.expectResponseLocked()
		l.mu.Unlock()
		_ = l.Send(heartbeat, true) // encoding an empty request cannot fail
		if heartbeat.WriteTime >= slowWriteTime {
			timer.Reset(slowHeartbeatInterval)
		} else {
			timer.Reset(linkHeartbeatInterval)
		}
		select {
		case <-timer.C:
		case <-l.Done():
			return
		}
	}
}

// recordWriteTime passes the write time in a heartbeat to the meter, if the sender is a voter.
func (s *Server) recordWriteTime(from raft.PeerID, writeTime time.Duration) {
	s.members.mu.Lock()
	isVoter := s.members.config.IsVoter(from)
	s.members.mu.Unlock()
	if isVoter {
		s.load.ReportWriteTime(uint64(from.Node), writeTime, time.Now())
	}
}

// inboundLink is the leader's record of a link from another node.
type inboundLink struct {
	node    raft.PeerID
	heardAt atomic.Pointer[time.Time] // time of the latest message, starting with the Hello
}

// recordMessage counts every message as a sign of life, because heartbeats can be late under load.
func (s *Server) recordMessage(l *inboundLink, m wire.Message) {
	request, ok := m.(*wire.GetLiveness)
	isHeartbeat := ok && request.Batch == heartbeatBatch
	if isHeartbeat {
		s.recordWriteTime(l.node, request.WriteTime)
	}
	if isHeartbeat || l.silence() >= linkHeartbeatInterval {
		l.heardAt.Store(new(time.Now()))
	}
}

func (l *inboundLink) silence() time.Duration { return time.Since(*l.heardAt.Load()) }

// HasLinkFrom reports whether a member has a working link to this node.
func (s *Server) HasLinkFrom(id raft.PeerID) bool {
	s.members.mu.Lock()
	defer s.members.mu.Unlock()
	for _, l := range s.members.links {
		if l.node == id && l.silence() < maxLinkSilence {
			return true
		}
	}
	return false
}

// ProbeLink returns an error if this node could not forward requests to the given member.
func (s *Server) ProbeLink(ctx context.Context, id raft.PeerID) error {
	if _, l := s.forwarder.route(); l != nil && l.peer == id {
		return nil
	}
	l, err := s.openLink(ctx, id)
	if err == nil {
		l.stopCloseOnCancel()
		l.Close()
	}
	return err
}

// dialFailures records the consecutive failed attempts to connect to the current leader.
type dialFailures struct {
	mu     sync.Mutex // guards the fields below
	leader raft.PeerID
	since  time.Time // start of the first attempt
	err    error     // result of the latest attempt
}

func (f *dialFailures) reset(leader raft.PeerID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.leader, f.err = leader, nil
}

func (f *dialFailures) record(leader raft.PeerID, start time.Time, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if leader != f.leader {
		return
	}
	if f.err == nil {
		f.since = start
	}
	f.err = err
}

// dialLink connects to the leader's client port, and records the result for [Server.LinkError].
func (s *Server) dialLink(ctx context.Context, leader raft.PeerID) (*link, error) {
	start := time.Now()
	l, err := s.openLink(ctx, leader)
	if err != nil {
		err = fmt.Errorf("cannot forward requests to the client port of the leader %s: %w", s.nodeName(leader), err)
	}
	s.dialFailures.record(leader, start, err)
	return l, err
}

// LinkError returns the cause if this node has been unable to connect to the leader for at least
// linkTimeout. It does not block.
func (s *Server) LinkError() error {
	f := &s.dialFailures
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.since) < linkTimeout {
		return nil
	}
	return f.err
}

// AwaitLink returns nil once this node is the leader or has a link to it. It fails with
// [Server.LinkError], or when ctx is done.
func (s *Server) AwaitLink(ctx context.Context) error {
	for {
		if isLeader, l := s.forwarder.route(); isLeader || l != nil {
			return nil
		}
		if err := s.LinkError(); err != nil {
			return err
		}
		if !sleep.For(ctx, retryInterval) {
			return fmt.Errorf("connect to the client port of the leader: %w", context.Cause(ctx))
		}
	}
}
