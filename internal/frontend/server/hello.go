package server

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// handleConn performs the handshake, and serves the connection as a client or a node depending on
// its Hello. It returns the reason why the connection ended.
func (s *Server) handleConn(ctx context.Context, stream *conn.Stream) error {
	hello, err := s.readHello(ctx, stream)
	if err != nil {
		return err
	}
	switch hello.Role {
	case wire.RoleClient:
		readOnly, ok := s.admission.AdmitClient(stream, hello.Sessionless)
		if !ok {
			return conn.NewCloseError(wire.Overloaded, connLimitText)
		}
		return s.serveClient(ctx, stream, hello, readOnly)
	case wire.RoleNode:
		if s.opts.CheckNode != nil {
			if err := s.opts.CheckNode(stream.NetConn()); err != nil {
				return conn.NewCloseError(wire.Forbidden, err.Error())
			}
		}
		return s.admitPeer(ctx, stream, hello)
	}
	return conn.NewCloseError(wire.Unsupported, fmt.Sprintf("unsupported role %d", hello.Role))
}

// admitPeer admits and serves a connection from another node. The client limit does not apply.
func (s *Server) admitPeer(ctx context.Context, stream *conn.Stream, hello *wire.Hello) error {
	listed := slices.ContainsFunc(s.opts.nodes(), func(n wire.Node) bool { return n.ID == hello.Node })
	evicted, ok := s.admission.AdmitNode(stream, hello.Node, listed)
	if !ok {
		return conn.NewCloseError(wire.Overloaded, "too many connections from unknown nodes; retry in a second")
	}
	if evicted != nil {
		evicted.Shutdown(conn.NewCloseError(wire.OutOfSync, "replaced by a newer connection from the same node"))
	}
	return s.servePeer(ctx, stream, hello)
}

// readHello reads and validates the first message of a connection, which must be a Hello.
func (s *Server) readHello(ctx context.Context, stream *conn.Stream) (*wire.Hello, error) {
	_ = stream.NetConn().SetDeadline(time.Now().Add(s.opts.Limits.HelloTimeout))
	var m wire.Message
	err := s.startTLS(ctx, stream)
	if err == nil {
		m, err = stream.ReadHandshake()
	}
	var bodyErr *wire.BodyError
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, conn.NewCloseError(wire.TooSlow, "no Hello within "+s.opts.Limits.HelloTimeout.String())
	case errors.As(err, &bodyErr):
		s.reportMalformed(bodyErr.Type)
		return nil, conn.NewCloseError(wire.Malformed, err.Error())
	case err != nil:
		return nil, err
	}
	hello, ok := m.(*wire.Hello)
	if !ok || hello.Magic != wire.Magic {
		return nil, conn.NewCloseError(wire.OutOfSync, "first message is not a lockd Hello")
	}
	if _, err := hello.Version(); err != nil {
		return nil, conn.NewCloseError(wire.VersionMismatch, err.Error())
	}
	if err := s.checkCluster(hello); err != nil {
		return nil, err
	}
	_ = stream.NetConn().SetDeadline(time.Time{})
	stream.SetMaxFrameSize(wire.MaxFrameSize)
	stream.EndHandshake()
	return hello, nil
}

// checkCluster rejects a Hello that is meant for another cluster or incarnation. It skips a check
// if this node does not have the corresponding ID yet. It also skips the incarnation check for
// other nodes, because a lagging node may still have the previous incarnation.
func (s *Server) checkCluster(hello *wire.Hello) error {
	cluster, incarnation := s.opts.Cluster()
	zero := wire.ID{}
	switch {
	case hello.Cluster != zero && cluster != zero && hello.Cluster != cluster:
		return conn.NewCloseError(wire.WrongCluster,
			fmt.Sprintf("this node belongs to cluster %s, not to %s", wire.ID(cluster), hello.Cluster))
	case hello.Role == wire.RoleNode && hello.Cluster == zero:
		return conn.NewCloseError(wire.WrongCluster, "Hello from a node must include the cluster ID")
	case hello.Role == wire.RoleNode:
		return nil
	case hello.Incarnation != zero && incarnation != zero && hello.Incarnation != incarnation:
		return conn.NewCloseError(wire.WrongCluster,
			"cluster incarnation has changed: the cluster was restored, and all sessions have ended")
	}
	return nil
}

// newWelcomeLocked returns the response to a validated Hello.
func (s *Server) newWelcomeLocked(hello *wire.Hello, clock time.Duration) *wire.Welcome {
	cluster, incarnation := s.opts.Cluster()
	version, _ := hello.Version() // already checked by readHello
	list := s.nodeListLocked()
	return &wire.Welcome{
		Version: version, Cluster: cluster, Incarnation: incarnation, Node: s.nodeID(), BootID: s.opts.BootID,
		Clock: clock, Limits: toWireLimits(&s.opts.Limits),
		Leader: list.Leader, Nodes: list.Nodes,
	}
}

// nodeListLocked returns the nodes and the leader to report to clients. It omits a leader that this
// node has never reached, because clients take a list with a leader for the working cluster.
func (s *Server) nodeListLocked() *wire.Nodes {
	list := &wire.Nodes{Leader: uint64(s.leader.Node), Nodes: s.opts.nodes()}
	if !slices.ContainsFunc(list.Nodes, func(n wire.Node) bool { return n.ID == list.Leader }) {
		list.Leader = 0
	}
	return list
}

func (s *Server) reportMalformed(t wire.Type) {
	if s.opts.Events.Malformed != nil {
		s.opts.Events.Malformed(t)
	}
}
