package lockd

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

func TestAddressChangeIsRejectedBeforeJoin(t *testing.T) {
	n := newNode(&Config{}, nil)
	if _, err := n.handlePeerRequest(t.Context(), tcp.Caller{}, []byte(`{"moved": "a:1"}`)); err == nil {
		t.Error("address change succeeded on a node without a cluster, want an error")
	}
}

// TestCloneIsLoggedBeforeJoin checks that a node can report a cloned peer while it is still
// searching for its cluster.
func TestCloneIsLoggedBeforeJoin(t *testing.T) {
	var log bytes.Buffer
	c := (&Config{
		Name: "n1", Memory: true, BootstrapExpect: 3,
		ListenClient: "127.0.0.1:0", ListenHTTP: Off, ListenGossip: "127.0.0.1:0",
		Logger: slog.New(slog.NewTextHandler(&log, nil)),
	}).withDefaults()
	n := newNode(&c, nil)
	if err := n.open(t.Context()); err != nil {
		t.Fatal(err)
	}
	n.onCloneDetected(tcp.Clone{Peer: raft.PeerID{Node: 7, Incarnation: 7}, Remote: "127.0.0.9:1"})
	if !strings.Contains(log.String(), "copies of one data directory") {
		t.Errorf("log does not mention the clone: %s", &log)
	}
	if err := n.close(); err != nil {
		t.Error(err)
	}
}
