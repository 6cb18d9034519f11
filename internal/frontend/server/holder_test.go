package server_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

func TestFailedAcquireNamesConflictingHolder(t *testing.T) {
	for node := range 2 {
		t.Run(fmt.Sprintf("node %d", node+1), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newTestCluster(t, 2)
				c := cluster.connect(node)
				ref, seq := c.openSession(1), uint64(0)
				acquire := func(identity string, mode locktypes.Mode, names ...string) *wire.Acquire {
					seq++
					a := c.newAcquire(ref, seq, 0, names...)
					a.Mode = mode
					var err error
					if a.Metadata, err = (&wire.Metadata{Identity: identity}).Encode(); err != nil {
						t.Fatal(err)
					}
					return a
				}
				c.call(acquire("reader", locktypes.Shared, "read"), wire.Granted)
				c.call(acquire("writer", locktypes.Exclusive, "written"), wire.Granted)

				for mode, want := range map[locktypes.Mode]string{
					locktypes.Exclusive: "reader", locktypes.Shared: "writer",
				} {
					if got := c.call(acquire("", mode, "free", "read", "written"), wire.Held).Holder; got != want {
						t.Errorf("%v request: got holder %q, want %q", mode, got, want)
					}
					waiting := acquire("", mode, "free", "read", "written")
					waiting.Wait = time.Second
					c.call(waiting, wire.Queued)
					time.Sleep(2 * time.Second)
					cluster.propose(locktable.Encode(&locktable.Tick{Term: 1}))
					if got := expect[*wire.WaitOver](c).Outcome; got.Code != wire.TimedOut || got.Holder != want {
						t.Errorf("%v wait: got %+v, want a timeout with holder %q", mode, got, want)
					}
				}
			})
		})
	}
}
