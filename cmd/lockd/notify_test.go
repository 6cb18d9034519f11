//go:build unix

package main

import (
	"context"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/lockd"
)

func TestServiceManagerIsTold(t *testing.T) {
	for _, socket := range []string{filepath.Join(t.TempDir(), "notify"), "@lockd-test-" + filepath.Base(t.TempDir()) + t.Name()} {
		address := &net.UnixAddr{Name: socket, Net: "unixgram"} // package net knows @ too
		conn, err := net.ListenUnixgram("unixgram", address)
		if err != nil {
			t.Fatal(err)
		}
		t.Setenv("NOTIFY_SOCKET", socket)
		if err := notifySystemd(t.Context(), "READY=1"); err != nil {
			t.Errorf("%s: %v", socket, err)
		}
		got := make([]byte, 100)
		n, err := conn.Read(got)
		if err != nil || string(got[:n]) != "READY=1" {
			t.Errorf("%s: %q, %v", socket, got[:n], err)
		}
		_ = conn.Close()
	}
	t.Setenv("NOTIFY_SOCKET", "")
	if err := notifySystemd(t.Context(), "READY=1"); err != nil {
		t.Errorf("without a service manager: %v", err)
	}
}

// TestManagerIsToldHowTheStartGoes: a node that reads its disk asks for time, however long that takes; one that waits for others is ready
// soon, so that the others can be started too; and one that serves is ready at once.
func TestManagerIsToldHowTheStartGoes(t *testing.T) {
	waits := lockd.NodeStatus{Waits: "n2 and n3\nare missing"}
	leaderless, behind := lockd.NodeStatus{Cluster: "c"}, lockd.NodeStatus{Cluster: "c", Leader: "n2"}
	for _, test := range []struct {
		name      string
		listening bool
		status    lockd.NodeStatus
		ready     bool // before it serves
		says      string
	}{
		{"reads", false, lockd.NodeStatus{}, false, "STATUS=loading data from disk"},
		{"has no cluster", true, waits, true, "STATUS=waiting for a cluster: n2 and n3; are missing"},
		{"has no leader", true, leaderless, true, "STATUS=waiting for a quorum"},
		{"is behind", true, behind, false, "STATUS=catching up with leader n2"},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var told []string
				serves, began, readyAt := make(chan struct{}), time.Now(), time.Duration(0)
				s := startup{
					tell: func(_ context.Context, state string) bool {
						if time.Since(began) < 3*time.Second {
							return false // the manager is not there yet
						}
						told = append(told, state)
						if strings.HasPrefix(state, "READY=1") && readyAt == 0 {
							readyAt = time.Since(began)
						}
						return true
					},
					listening: func() bool { return test.listening },
					status:    func(context.Context) (lockd.NodeStatus, error) { return test.status, nil },
				}
				time.AfterFunc(10*time.Minute, func() { close(serves) })
				s.run(t.Context(), serves)
				if !strings.HasPrefix(told[0], "EXTEND_TIMEOUT_USEC=60000000\n"+test.says) {
					t.Errorf("the manager hears first: %s", told[0])
				}
				if test.ready && readyAt > 10*time.Second || !test.ready && readyAt != 10*time.Minute {
					t.Errorf("ready after %v", readyAt)
				}
				if test.ready && len(told) > 10 {
					t.Errorf("it hears %d times", len(told))
				}
			})
		})
	}
}
