package server_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
)

func outcomeOptions(outcome locktypes.Outcome, lost bool) []wire.Option {
	return slices.Collect((&locktypes.Options{Result: locktypes.WorkResult{Outcome: outcome}, Lost: lost}).All)
}

// exitingClient is a client of a follower. It holds the locks "listed", "delayed" and "unlisted".
type exitingClient struct {
	*testClient
	cluster *testCluster
	request *wire.CloseOnDisconnect // not sent yet
}

func newExitingClient(t *testing.T) *exitingClient {
	t.Helper()
	cluster := newTestCluster(t, 2)
	c := cluster.connect(1)
	ref := c.openSession(1)
	listed := c.call(c.newAcquire(ref, 1, 0, "listed"), wire.Granted)
	withDelay := c.newAcquire(ref, 2, 0, "delayed")
	withDelay.Delay = time.Minute
	delayed := c.call(withDelay, wire.Granted)
	c.call(c.newAcquire(ref, 3, 0, "unlisted"), wire.Granted)
	return &exitingClient{c, cluster, &wire.CloseOnDisconnect{ID: c.nextID(), Session: ref, Holds: []wire.FinalRelease{
		{Name: "listed", Token: listed.Token, Options: outcomeOptions(locktypes.Interrupted, false)},
		{Name: "delayed", Token: delayed.Token, Options: outcomeOptions(locktypes.Interrupted, true)},
	}}}
}

// settle gives the nodes time to act and to retry.
func (*exitingClient) settle() {
	time.Sleep(time.Second)
	synctest.Wait()
}

func (c *exitingClient) disconnect() {
	_ = c.conn.Close()
	c.settle()
}

// wantHeld checks that the session still has its locks.
func (c *exitingClient) wantHeld() {
	c.t.Helper()
	next := c.cluster.connect(0)
	ref := next.openSession(2)
	next.call(next.newAcquire(ref, 1, 0, "listed"), wire.Held)
	next.call(next.newAcquire(ref, 2, 0, "unlisted"), wire.Held)
}

// wantFreed checks the effects of the request.
func (c *exitingClient) wantFreed(want locktypes.Outcome) {
	c.t.Helper()
	next := c.cluster.connect(0)
	ref := next.openSession(3)
	if got := next.call(next.newAcquire(ref, 1, 0, "listed"), wire.Granted).PreviousResult.Outcome; got != want {
		c.t.Errorf("got the previous outcome %v, want %v", got, want)
	}
	next.call(next.newAcquire(ref, 2, 0, "unlisted"), wire.Granted)
	next.call(next.newAcquire(ref, 3, 0, "delayed"), wire.Held)
}

func TestCloseOnDisconnect(t *testing.T) {
	for name, test := range map[string]func(*exitingClient){
		"waits for the disconnect": func(c *exitingClient) {
			c.call(c.request, wire.OK)
			c.settle()
			c.wantHeld()
			c.disconnect()
			c.wantFreed(locktypes.Interrupted)
		},
		"is read after a response has failed": func(c *exitingClient) {
			// Repeated keepalives slow the reader down.
			for number := range uint64(200) {
				c.send(&wire.KeepAlive{Session: c.request.Session, Number: number + 1})
			}
			c.send(c.request)
			c.disconnect()
			c.wantFreed(locktypes.Interrupted)
		},
		"follows a release in flight": func(c *exitingClient) {
			c.cluster.update(func() { c.cluster.nodes[0].blockCommits = true })
			release := c.newRelease(c.request.Session, 4, "listed", c.request.Holds[0].Token)
			release.Options = outcomeOptions(locktypes.Failed, false)
			c.send(release, c.request)
			c.disconnect()
			c.cluster.update(func() { c.cluster.nodes[0].blockCommits = false })
			c.settle()
			c.wantFreed(locktypes.Failed)
		},
		"is retried": func(c *exitingClient) {
			c.cluster.update(func() { c.cluster.nodes[0].proposeErr = raft.ErrUnknown })
			c.call(c.request, wire.OK)
			c.disconnect()
			c.cluster.update(func() { c.cluster.nodes[0].proposeErr = nil })
			c.settle()
			c.wantFreed(locktypes.Interrupted)
		},
		"is replaced": func(c *exitingClient) {
			c.call(c.request, wire.OK)
			c.request.Holds[0].Options = outcomeOptions(locktypes.Failed, false)
			c.call(c.request, wire.OK)
			c.disconnect()
			c.wantFreed(locktypes.Failed)
		},
		"is dropped if the node closes the connection": func(c *exitingClient) {
			c.call(c.request, wire.OK)
			c.send(newHello())
			c.expectGoodbye(wire.OutOfSync)
			c.disconnect()
			c.wantHeld()
		},
		"applies if the origin is the peer": func(c *exitingClient) {
			c.request.Origin = c.conn.LocalAddr().String()
			c.call(c.request, wire.OK)
			c.settle()
			c.disconnect()
			c.wantFreed(locktypes.Interrupted)
		},
		"is dropped behind a proxy": func(c *exitingClient) {
			c.request.Origin = "10.0.0.7:50412"
			c.call(c.request, wire.OK)
			c.disconnect()
			c.wantHeld()
		},
		"is rejected with an invalid option": func(c *exitingClient) {
			c.request.Holds[1].Options = []wire.Option{{Tag: locktypes.TagExitCode}}
			c.send(c.request)
			if f := c.expectFailure(); f.Code != wire.Invalid || !strings.HasPrefix(f.Text, "holds[1]") {
				c.t.Errorf("got %+v, want an error that names the hold", f)
			}
			c.disconnect()
			c.wantHeld()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(newExitingClient(t)) })
		})
	}
}

func TestDeferredReleasesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newExitingClient(t)
		c.request.Holds = slices.Repeat(c.request.Holds[:1], wire.MaxFinalReleases)
		store := func(sender *testClient) {
			c.request.ID = sender.nextID()
			sender.call(c.request, wire.OK)
		}
		store(c.testClient)
		for range 1<<16/wire.MaxFinalReleases - 1 {
			store(c.cluster.connect(1))
		}
		last := c.cluster.connect(1)
		c.request.ID = last.nextID()
		last.send(c.request)
		if f := last.expectFailure(); f.Code != wire.Overloaded {
			t.Errorf("got %+v, want %v", f, wire.Overloaded)
		}
		c.disconnect()
		store(last)
	})
}
