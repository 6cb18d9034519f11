package service

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/lockd/lockd/lockd"
)

// Timing of the startup notifications.
const (
	pollInterval = time.Second
	// maxPeerWait is how long a node waits for other nodes before it reports readiness anyway.
	maxPeerWait = 8 * time.Second
	// timeoutExtension is the additional startup time that each notification requests.
	timeoutExtension = time.Minute
)

// A Startup reports the progress of a node's startup to systemd.
//
// "systemctl start" blocks until the node is ready, and systemd kills a node that takes too long. A
// node that is loading or catching up therefore keeps extending the timeout.
//
// A node that is waiting for its peers reports readiness before it can serve requests. Otherwise an
// operator who starts the nodes one at a time would be blocked on the first node.
type Startup struct {
	// Notify sends a state as defined by sd_notify(3), and reports whether it was delivered.
	Notify    func(state string) (delivered bool)
	Listening func() bool
	Status    func(ctx context.Context) (lockd.NodeStatus, error)
}

// Run sends notifications until serving is closed or ctx is done.
func (s *Startup) Run(ctx context.Context, serving <-chan struct{}) {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	var peerWaitTime time.Duration
	lastSent := ""
	for {
		select {
		case <-serving:
			s.Notify("READY=1\nSTATUS=started; for the current state, run: lockd health --ready")
			return
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		state, waitingForPeers := s.describeState(ctx)
		if waitingForPeers {
			peerWaitTime += pollInterval
		}
		state = "STATUS=" + strings.ReplaceAll(state, "\n", "; ")
		if peerWaitTime < maxPeerWait {
			state = fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d\n%s", timeoutExtension.Microseconds(), state)
		} else {
			state = "READY=1\n" + state
		}
		if state == lastSent && peerWaitTime >= maxPeerWait {
			continue
		}
		if s.Notify(state) {
			lastSent = state
		}
	}
}

// describeState describes why the node is not serving yet, and reports whether it is waiting for
// peers.
func (s *Startup) describeState(ctx context.Context) (state string, waitingForPeers bool) {
	if !s.Listening() {
		return "loading data from disk", false
	}
	ctx, cancel := context.WithTimeout(ctx, pollInterval)
	defer cancel()
	switch status, err := s.Status(ctx); {
	case err != nil:
		return "not responding: " + err.Error(), false
	case status.Cluster == "" && status.Waits == "": // Waits describes what the node is waiting for
		return "discovering peers", true
	case status.Cluster == "":
		return "waiting for a cluster: " + status.Waits, true
	case status.Leader == "":
		return "waiting for a quorum: no leader is known", true
	default:
		return "catching up with leader " + status.Leader, false
	}
}

// SocketVariable is the environment variable that contains systemd's notification socket.
const SocketVariable = "NOTIFY_SOCKET"

// Notify sends a state to systemd as defined by sd_notify(3). It does nothing if SocketVariable is
// not set. It blocks only while systemd's receive queue is full.
func Notify(state string) error {
	_, err := daemon.SdNotify(false, state)
	return err
}
