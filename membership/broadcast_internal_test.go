package membership

import (
	"context"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/tier"
)

// TestSetSelfDuringStartup checks that a metadata change is not lost if it races with the start of
// Run. It repeats the race 100 times.
func TestSetSelfDuringStartup(t *testing.T) {
	tier.System(t)
	for range 100 {
		raceSetSelfWithRun(t)
	}
}

func raceSetSelfWithRun(t *testing.T) {
	t.Helper()
	streams, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	// The UDP port need not match the TCP port.
	packets, err := new(net.ListenConfig).ListenPacket(t.Context(), "udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	g, err := New(
		Options{Self: Meta{Peer: Peer{1, 1}, Name: "n1"}, ClusterName: "test", Packets: packets, Streams: streams},
	)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- g.Run(ctx) }()
	for len(g.Members()) == 0 { // wait until Run is partway through startup
		runtime.Gosched()
	}
	if err := g.SetSelf(func(m *Meta) { m.Zone = "east" }); err != nil {
		t.Error(err)
	}
	timeout := time.NewTimer(5 * time.Second)
	defer timeout.Stop()
	for {
		g.mu.Lock()
		zone, changed := g.members[g.self.Peer.name()].Zone, g.membersChanged
		g.mu.Unlock()
		if zone == "east" {
			break
		}
		select {
		case <-changed:
		case <-timeout.C:
			t.Fatal("timed out waiting for the metadata change to be published")
		}
	}
	stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
