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

// welcome greets a connection and serves it, as what its Hello says it is. It returns why that is over.
func (s *Server) welcome(ctx context.Context, stream *conn.Stream) error {
	hello, err := s.greet(ctx, stream)
	if err != nil {
		return err
	}
	switch hello.Role {
	case wire.RoleClient:
		guest, ok := s.admission.Client(stream, hello.Visitor)
		if !ok {
			return conn.NewCloseError(wire.Overloaded, noPlace)
		}
		return s.serveClient(ctx, stream, hello, guest)
	case wire.RoleNode:
		if s.o.CheckNode != nil {
			if err := s.o.CheckNode(stream.NetConn()); err != nil {
				return conn.NewCloseError(wire.Forbidden, err.Error())
			}
		}
		return s.welcomeNode(stream, hello)
	}
	return conn.NewCloseError(wire.Unsupported, fmt.Sprintf("a node knows no role %d", hello.Role))
}

// welcomeNode serves another node, which has a place however many clients there are.
func (s *Server) welcomeNode(stream *conn.Stream, hello *wire.Hello) error {
	listed := slices.ContainsFunc(s.o.nodes(), func(n wire.Node) bool { return n.ID == hello.Node })
	replaced, ok := s.admission.Node(stream, hello.Node, listed)
	if !ok {
		return conn.NewCloseError(wire.Overloaded, "too many connections of nodes that this one does not know yet; try again in a second")
	}
	if replaced != nil {
		replaced.Shutdown(conn.NewCloseError(wire.OutOfStep, "newer connections of the same node have taken the place of this one"))
	}
	return s.servePeer(stream, hello)
}

// greet reads the Hello and checks it. Nothing that comes before it, and nothing that is not one, can be trusted.
func (s *Server) greet(ctx context.Context, stream *conn.Stream) (*wire.Hello, error) {
	_ = stream.NetConn().SetDeadline(time.Now().Add(s.o.Limits.HelloTimeout)) // of a closed connection: reading tells
	var m wire.Message
	err := s.secure(ctx, stream)
	if err == nil {
		m, err = stream.ReadHandshake()
	}
	var body *wire.BodyError
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, conn.NewCloseError(wire.TooSlow, "no Hello within "+s.o.Limits.HelloTimeout.String())
	case errors.As(err, &body):
		s.malformed(body.Type)
		return nil, conn.NewCloseError(wire.Malformed, err.Error())
	case err != nil:
		return nil, err
	}
	hello, ok := m.(*wire.Hello)
	if !ok || hello.Magic != wire.Magic {
		return nil, conn.NewCloseError(wire.OutOfStep, "the first message is not a Hello of lockd")
	}
	if _, err := hello.Version(); err != nil {
		return nil, conn.NewCloseError(wire.VersionMismatch, err.Error())
	}
	if err := s.checkCluster(hello); err != nil {
		return nil, err
	}
	_ = stream.NetConn().SetDeadline(time.Time{})
	stream.SetMaxFrameSize(wire.FrameMax)
	stream.EndHandshake()
	return hello, nil
}

// checkCluster refuses who means another cluster. What this node does not know of itself yet it holds against nobody. Another node is
// asked for the cluster only: one that is behind knows another incarnation.
func (s *Server) checkCluster(hello *wire.Hello) error {
	cluster, incarnation := s.o.Cluster()
	none := wire.ID{}
	switch {
	case hello.Cluster != none && cluster != none && hello.Cluster != cluster:
		return conn.NewCloseError(wire.WrongCluster, fmt.Sprintf("this node belongs to cluster %s, not to %s", wire.ID(cluster), hello.Cluster))
	case hello.Role == wire.RoleNode && hello.Cluster == none:
		return conn.NewCloseError(wire.WrongCluster, "a node must name its cluster")
	case hello.Role == wire.RoleNode:
		return nil
	case hello.Incarnation != none && incarnation != none && hello.Incarnation != incarnation:
		return conn.NewCloseError(wire.WrongCluster, "this is another incarnation of the cluster: it was restored, and all sessions have ended")
	}
	return nil
}

// welcoming returns the answer to a Hello that was checked. The caller holds mu.
func (s *Server) welcoming(hello *wire.Hello, clock time.Duration) *wire.Welcome {
	cluster, incarnation := s.o.Cluster()
	version, _ := hello.Version() // greet has seen that there is one
	return &wire.Welcome{
		Version: version, Cluster: cluster, Incarnation: incarnation, Node: s.self(), Boot: s.o.Boot,
		Clock: clock, Limits: limitsOf(&s.o.Limits), Leader: uint64(s.leader.Node), Nodes: s.o.nodes(),
	}
}

func (s *Server) malformed(t wire.Type) {
	if s.o.Events.Malformed != nil {
		s.o.Events.Malformed(t)
	}
}
