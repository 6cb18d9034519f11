//go:build unix

package service

import (
	"context"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

func TestNotify(t *testing.T) {
	tier.System(t)
	for _, socket := range []string{
		filepath.Join(t.TempDir(), "notify"),
		"@lockd-test-" + filepath.Base(t.TempDir()) + t.Name(),
	} {
		// Package net supports the @ prefix too.
		address := &net.UnixAddr{Name: socket, Net: "unixgram"}
		conn, err := net.ListenUnixgram("unixgram", address)
		if err != nil {
			t.Fatal(err)
		}
		t.Setenv("NOTIFY_SOCKET", socket)
		if err := Notify("READY=1"); err != nil {
			t.Errorf("%s: %v", socket, err)
		}
		got := make([]byte, 100)
		n, err := conn.Read(got)
		if err != nil || string(got[:n]) != "READY=1" {
			t.Errorf("%s: received %q (%v), want READY=1", socket, got[:n], err)
		}
		_ = conn.Close()
	}
	t.Setenv("NOTIFY_SOCKET", "")
	if err := Notify("READY=1"); err != nil {
		t.Errorf("Notify without a socket = %v, want nil", err)
	}
}

// A node that is loading or catching up extends the timeout until it serves. A node that is waiting
// for peers reports readiness early, so that the peers can be started.
func TestStartupNotifications(t *testing.T) {
	noCluster := lockd.NodeStatus{Waits: "n2 and n3\nare missing"}
	leaderless, catchingUp := lockd.NodeStatus{Cluster: "c"}, lockd.NodeStatus{Cluster: "c", Leader: "n2"}
	for _, test := range []struct {
		name           string
		listening      bool
		status         lockd.NodeStatus
		wantEarlyReady bool
		want           string
	}{
		{"loading", false, lockd.NodeStatus{}, false, "STATUS=loading data from disk"},
		{"has no cluster", true, noCluster, true, "STATUS=waiting for a cluster: n2 and n3; are missing"},
		{"has no leader", true, leaderless, true, "STATUS=waiting for a quorum"},
		{"is behind", true, catchingUp, false, "STATUS=catching up with leader n2"},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var sent []string
				serving, start, readyAt := make(chan struct{}), time.Now(), time.Duration(0)
				s := Startup{
					Notify: func(state string) bool {
						if time.Since(start) < 3*time.Second {
							return false // systemd is not listening yet
						}
						sent = append(sent, state)
						if strings.HasPrefix(state, "READY=1") && readyAt == 0 {
							readyAt = time.Since(start)
						}
						return true
					},
					Listening: func() bool { return test.listening },
					Status:    func(context.Context) (lockd.NodeStatus, error) { return test.status, nil },
				}
				time.AfterFunc(10*time.Minute, func() { close(serving) })
				s.Run(t.Context(), serving)
				if !strings.HasPrefix(sent[0], "EXTEND_TIMEOUT_USEC=60000000\n"+test.want) {
					t.Errorf("first notification = %q, want a timeout extension and %q", sent[0], test.want)
				}
				if test.wantEarlyReady && readyAt > 10*time.Second ||
					!test.wantEarlyReady && readyAt != 10*time.Minute {
					t.Errorf("ready after %v, want early readiness = %t", readyAt, test.wantEarlyReady)
				}
				if test.wantEarlyReady && len(sent) > 10 {
					t.Errorf("got %d notifications, want at most 10", len(sent))
				}
			})
		})
	}
}
