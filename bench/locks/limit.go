package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lockd/lockd/bench/internal/rig"
)

// machineLimit is not a lock service. It performs only the I/O that a replicated commit requires,
// so its rate is an upper bound for one sequential client on this machine.
//
// The client sends a record to the leader, which forwards it to two followers. Each node writes the
// record to a preallocated file and calls fdatasync. The leader responds after its own sync and the
// first follower's acknowledgment. A pair is two commits.
var machineLimit = system{
	name:        "limit",
	description: "the writes, syncs and messages of a replicated commit, with blocking system calls",
	isBuiltin:   true,
	onlyTrial:   "pairs1",
	args:        limitArgs,
	isLeader:    limitIsLeader,
	connect:     connectLimit,
}

const (
	// limitCommand is the first argument of a process that runs a node of the system limit.
	limitCommand = "limit-node"

	limitRecordSize = 128
	limitLogSize    = 16 << 20
)

// limitArgs returns the node's directory and address. The first node is the leader, and also
// receives the addresses of the followers.
func limitArgs(nodes []*rig.Node, i int) []string {
	args := []string{limitCommand, nodes[i].Dir, nodes[i].Client}
	if i == 0 {
		for _, n := range nodes[1:] {
			args = append(args, n.Client)
		}
	}
	return args
}

// limitIsLeader commits a record if n is the leader. The leader starts to listen only after all
// followers are ready.
func limitIsLeader(ctx context.Context, n *rig.Node, _ int) (bool, error) {
	if n.Name != rig.NodeName(0) {
		return false, nil
	}
	conn, err := dialBlocking(n.Client)
	if err != nil {
		return false, err
	}
	s := &limitSession{conn: conn}
	return true, errors.Join(s.commit(ctx), s.Close(ctx))
}

// limitNode is the leader or a follower. A follower is a node that has no followers of its own.
type limitNode struct {
	log       *os.File
	commits   int64
	followers []unix.PollFd
	acks      []int64 // acknowledgments received from each follower
	record    [limitRecordSize]byte
}

// runLimitNode runs a node with the arguments from limitArgs, without the command. The node serves
// one connection at a time until its process is killed.
func runLimitNode(ctx context.Context, args []string) (err error) {
	const retryDelay = 10 * time.Millisecond
	if len(args) < 2 {
		return fmt.Errorf("usage: %s DIRECTORY ADDRESS [FOLLOWER...]", limitCommand)
	}
	var n limitNode
	if n.log, err = os.Create(filepath.Join(args[0], "log")); err != nil {
		return err
	}
	// Unlike fallocate, writing zeros leaves no metadata for a later fdatasync to update. Larger
	// writes would create large page cache folios, which slow down every later sync.
	zeros := make([]byte, 4<<10)
	for range limitLogSize / len(zeros) {
		if _, err := n.log.Write(zeros); err != nil {
			return err
		}
	}
	if err := n.log.Sync(); err != nil {
		return err
	}
	for _, address := range args[2:] {
		conn, err := dialBlocking(address)
		for errors.Is(err, unix.ECONNREFUSED) && rig.Sleep(ctx, retryDelay) == nil {
			conn, err = dialBlocking(address)
		}
		if err != nil {
			return err
		}
		n.followers = append(n.followers, unix.PollFd{Fd: int32(conn), Events: unix.POLLIN})
	}
	n.acks = make([]int64, len(n.followers))
	return serveBlocking(args[1], n.serve)
}

// serve commits and acknowledges records until the connection is closed.
func (n *limitNode) serve(conn blockingConn) error {
	for conn.receive(n.record[:]) == nil {
		if err := n.commit(); err != nil {
			return err
		}
		if err := conn.send(n.record[:]); err != nil {
			return err
		}
	}
	return nil
}

// commit returns once the record is durable on this node and, if it has followers, on one of them.
func (n *limitNode) commit() error {
	for _, f := range n.followers {
		if err := blockingConn(f.Fd).send(n.record[:]); err != nil {
			return err
		}
	}
	if _, err := n.log.WriteAt(n.record[:], n.commits*limitRecordSize%limitLogSize); err != nil {
		return err
	}
	if err := unix.Fdatasync(int(n.log.Fd())); err != nil {
		return fmt.Errorf("sync log: %w", err)
	}
	n.commits++
	for len(n.followers) > 0 && slices.Max(n.acks) < n.commits {
		if err := n.receiveAcks(); err != nil {
			return err
		}
	}
	return nil
}

// receiveAcks waits until a follower has responded, and reads one acknowledgment from each follower
// that has.
func (n *limitNode) receiveAcks() error {
	if _, err := unix.Poll(n.followers, -1); errors.Is(err, unix.EINTR) {
		return nil
	} else if err != nil {
		return fmt.Errorf("poll followers: %w", err)
	}
	for i, f := range n.followers {
		if f.Revents == 0 {
			continue
		}
		if err := blockingConn(f.Fd).receive(n.record[:]); err != nil {
			return err
		}
		n.acks[i]++
	}
	return nil
}

// limitSession is the client of the system limit. It is not safe for concurrent use.
type limitSession struct {
	conn   blockingConn
	record [limitRecordSize]byte
}

func connectLimit(_ context.Context, endpoints []string, _ time.Duration) (session, error) {
	conn, err := dialBlocking(endpoints[0])
	if err != nil {
		return nil, err
	}
	return &limitSession{conn: conn}, nil
}

// commit ignores the context. Canceling a trial kills the leader, which closes the connection.
func (s *limitSession) commit(context.Context) error {
	if err := s.conn.send(s.record[:]); err != nil {
		return err
	}
	return s.conn.receive(s.record[:])
}

func (s *limitSession) lock(ctx context.Context, _ string, _ []byte) (func(context.Context) error, error) {
	return s.commit, s.commit(ctx)
}

func (s *limitSession) isFree(context.Context, string) (bool, error) {
	return false, errors.ErrUnsupported
}

func (s *limitSession) Alive() bool { return true }

func (s *limitSession) Close(context.Context) error { return s.conn.close() }
