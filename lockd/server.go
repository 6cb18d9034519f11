package lockd

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// Errors returned by the methods of [Server].
var (
	// ErrClosed is wrapped by the error that [Server.Run] returns after a call to [Server.Close].
	ErrClosed = errors.New("server closed")
	// ErrNotRunning is returned by methods that require a running node if the node has not started
	// yet or has stopped.
	ErrNotRunning = errors.New("lockd: node is not running")
)

// A Server is one node of a cluster. Create it with [New] and start it with [Server.Run].
type Server struct {
	config Config

	mu               sync.Mutex // guards the fields below
	runOrCloseCalled bool
	cancel           context.CancelCauseFunc // stops the node immediately; nil before Run
	done             chan struct{}           // closed when Run returns; nil before Run
	node             *node                   // non-nil only during Run
}

// New validates the configuration and returns a Server. It does not open any ports or the data
// directory; [Server.Run] does that.
func New(c Config) (*Server, error) {
	if err := c.Validate(); err != nil {
		return nil, fmt.Errorf("lockd: %w", err)
	}
	return &Server{config: c.withDefaults()}, nil
}

// Run runs the node until ctx is done, and then shuts it down gracefully and returns nil. A
// graceful shutdown transfers leadership, completes in-flight requests, notifies clients to
// reconnect to another node, and flushes the state to disk, all within Config.DrainTimeout.
//
// If the node stops for any other reason, Run returns an error, which suggests a remedy where
// possible. On the first start of a cluster, the node does not serve until all initial nodes have
// started. Run may be called only once.
func (s *Server) Run(ctx context.Context) error {
	// The components must keep running during the graceful shutdown, after ctx is done.
	nodeCtx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancel(nil)
	n, err := s.startRun(cancel)
	if err != nil {
		return err
	}
	defer s.finishRun()
	if err := n.run(ctx, nodeCtx); err != nil {
		return fmt.Errorf("lockd: %w", n.withAdvice(err))
	}
	return nil
}

func (s *Server) startRun(cancel context.CancelCauseFunc) (*node, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.runOrCloseCalled && s.cancel == nil: // Close was called before Run
		return nil, fmt.Errorf("lockd: %w", ErrClosed)
	case s.runOrCloseCalled:
		return nil, errors.New("lockd: Run called more than once")
	}
	s.runOrCloseCalled = true
	s.node = newNode(&s.config, cancel)
	s.cancel = cancel
	s.done = make(chan struct{})
	return s.node, nil
}

func (s *Server) finishRun() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.node = nil
	close(s.done)
}

// Close stops the node immediately, as a crash would, without transferring leadership or notifying
// clients. It also aborts a graceful shutdown. [Server.Run] then returns an error that wraps
// [ErrClosed]. Close waits for Run to return, and always returns nil.
func (s *Server) Close() error {
	s.mu.Lock()
	s.runOrCloseCalled = true
	cancel, done := s.cancel, s.done
	s.mu.Unlock()
	if cancel != nil {
		cancel(ErrClosed)
		<-done
	}
	return nil
}

// runningNode returns the node, or ErrNotRunning if Run is not in progress.
func (s *Server) runningNode() (*node, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.node == nil {
		return nil, ErrNotRunning
	}
	return s.node, nil
}

// openedNode is like runningNode, but also returns ErrNotRunning if the node is not listening yet.
func (s *Server) openedNode() (*node, error) {
	n, err := s.runningNode()
	if err == nil && !n.hasOpened() {
		err = ErrNotRunning
	}
	return n, err
}

// Addresses returns the node's listen addresses. They are empty until the node is listening.
func (s *Server) Addresses() Addresses {
	n, err := s.runningNode()
	if err != nil {
		return Addresses{}
	}
	return n.ports.listenAddresses()
}

// Status returns the current status of the node. It blocks for at most one iteration of the Raft
// loop.
func (s *Server) Status(ctx context.Context) (NodeStatus, error) {
	n, err := s.runningNode()
	if err != nil {
		return NodeStatus{}, err
	}
	return n.status(ctx)
}

// TransferLeadership transfers leadership to another node and waits until that node is the leader.
// Clients are then delayed by a round trip instead of an election. It does nothing if this node is
// not the leader or is the only voter.
//
// An error, such as the cause of ctx, means that the transfer has not completed. This node may then
// still be the leader.
func (s *Server) TransferLeadership(ctx context.Context) error {
	n, err := s.runningNode()
	if err != nil {
		return err
	}
	if !n.hasJoined() {
		return errJoining
	}
	return n.member.transferLeadership(ctx)
}
