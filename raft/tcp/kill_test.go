package tcp_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

// childEnv is the environment variable that makes the test binary run as the child process. Its
// value is the parent's address.
const childEnv = "LOCKD_TCP_TEST_PARENT"

func TestMain(m *testing.M) {
	if parentAddr := os.Getenv(childEnv); parentAddr != "" {
		runChild(parentAddr)
	}
	os.Exit(m.Run())
}

// signalHandler is a raft.Handler that reports received messages and hints on channels.
type signalHandler struct {
	connected chan struct{}
	hintTimes chan time.Time
	hints     chan raft.Hint
}

func (s *signalHandler) Receive([]raft.Message) {
	select {
	case s.connected <- struct{}{}:
	default:
	}
}

func (s *signalHandler) Hint(h raft.Hint) {
	now := time.Now()
	select {
	case s.hintTimes <- now:
		s.hints <- h
	default:
	}
}

func (*signalHandler) ReceiveSnapshot(context.Context, raft.SnapshotHeader, io.Reader) error {
	return nil
}

func newNode(self raft.PeerID) (*tcp.Transport, *signalHandler, error) {
	n := &signalHandler{make(chan struct{}, 1), make(chan time.Time, 2), make(chan raft.Hint, 2)}
	tr, err := tcp.New(tcp.Options{Cluster: [16]byte{1}, Self: self, Listen: "127.0.0.1:0"})
	if err != nil {
		return nil, nil, err
	}
	return tr, n, tr.Start(n)
}

var parentID, childID = raft.PeerID{Node: 1}, raft.PeerID{Node: 2}

// runChild exchanges a message with the parent and then waits to be killed.
func runChild(parentAddr string) {
	tr, n, err := newNode(childID)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	tr.SetPeers([]raft.Peer{{ID: parentID, Address: parentAddr}})
	fmt.Println(tr.Addr())
	tr.Send([]raft.Message{{From: childID, To: parentID, Term: 1, Body: raft.TimeoutNow{}}})
	<-n.connected
	fmt.Println("connected")
	_, _ = io.Copy(io.Discard, os.Stdin) // exit when the parent does
	os.Exit(0)
}

// Killing a peer process produces a hint for each of its two connections, followed by a Refused
// hint once nothing is listening on its address.
func TestKilledPeerProducesHints(t *testing.T) {
	tier.System(t)
	tr, n, err := newNode(parentID)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = tr.Close() }()
	child := exec.CommandContext(t.Context(), os.Args[0])
	child.Env = append(os.Environ(), childEnv+"="+tr.Addr().String())
	child.Stderr = os.Stderr
	if _, err := child.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	out, err := child.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	if !lines.Scan() {
		t.Fatal("child process did not print its address")
	}
	tr.SetPeers([]raft.Peer{{ID: childID, Address: strings.TrimSpace(lines.Text())}})
	<-n.connected
	tr.Send([]raft.Message{{From: parentID, To: childID, Term: 1, Body: raft.TimeoutNow{}}})
	if !lines.Scan() || lines.Text() != "connected" {
		t.Fatalf("child process printed %q, want \"connected\"", lines.Text())
	}
	killTime := time.Now()
	if err := child.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		hintTime, hint := <-n.hintTimes, <-n.hints
		if hint.Peer != childID {
			t.Errorf("got hint %v, want a hint about the child", hint)
		}
		t.Logf("%v after kill -9: %v", hintTime.Sub(killTime), hint)
	}
	for refused := false; !refused; { // wait for a redial
		hintTime, hint := <-n.hintTimes, <-n.hints
		refused = hint.Refused
		t.Logf("%v after kill -9: %v", hintTime.Sub(killTime), hint)
	}
	_ = child.Wait()
}
