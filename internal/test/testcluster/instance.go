package testcluster

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/fakenet"
	"github.com/lockd/lockd/lockd"
)

// HostConfig returns the configuration of a node on a host of an in-memory network. The node uses
// the default client and Raft ports and has no HTTP port. The caller sets its name and storage.
func HostConfig(network *fakenet.Network, host string) lockd.Config {
	h := network.Host(host)
	return lockd.Config{
		Listen:       func(_ context.Context, addr string) (net.Listener, error) { return h.Listen(addr) },
		ListenPacket: func(_ context.Context, addr string) (net.PacketConn, error) { return h.ListenPacket(addr) },
		Dial:         h.Dial,
		ListenClient: host + ":7400", ListenRaft: host + ":7401", ListenHTTP: lockd.Off,
	}
}

// Instance is one run of a node, from its start to its exit. It is safe for concurrent use.
type Instance struct {
	*lockd.Server

	cancel context.CancelFunc
	done   chan struct{}
	err    error // result of Run; set before done is closed
}

// Launch starts a node in the background. The caller must call Stop or Crash.
func Launch(t testing.TB, config lockd.Config) *Instance {
	t.Helper()
	server, err := lockd.New(config)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	in := &Instance{Server: server, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(in.done)
		in.err = server.Run(ctx)
	}()
	return in
}

// Exited reports whether the node has exited, and with which error.
func (in *Instance) Exited() (bool, error) {
	select {
	case <-in.done:
		return true, in.err
	default:
		return false, nil
	}
}

// Stop shuts the node down gracefully and returns the error with which it exited.
func (in *Instance) Stop() error {
	in.cancel()
	timeout := time.NewTimer(nodeTimeout)
	defer timeout.Stop()
	select {
	case <-in.done:
		return in.err
	case <-timeout.C:
		return errors.New("timed out waiting for the node to stop")
	}
}

// Crash stops the node as a crash of its process would.
func (in *Instance) Crash() {
	_ = in.Close() // Close never fails
	_ = in.Stop()  // the error only reports the crash
}
