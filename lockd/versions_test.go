package lockd_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/lockd/locktable"
)

// awaitVersion lets time pass until the nodes have a cluster version.
func (w *wild) awaitVersion(version uint64, nodes ...*wildNode) {
	w.t.Helper()
	for range 200 {
		time.Sleep(100 * time.Millisecond)
		synctest.Wait()
		reached := 0
		for _, n := range nodes {
			if w.status(n).ClusterVersion == version {
				reached++
			}
		}
		if reached == len(nodes) {
			return
		}
	}
	for _, n := range nodes {
		s := w.status(n)
		w.t.Errorf("after 20 s %s has version %d, held back by %q", n.config.Name, s.ClusterVersion, s.HeldBackBy)
	}
	w.t.FailNow()
}

// TestClusterVersionIsRaisedOnceAllCan starts three nodes of which one is not to go beyond the first version, stops that one, and starts it
// again without the limit. The version rises only then, and all nodes name who held it back until then.
func TestClusterVersionIsRaisedOnceAllCan(t *testing.T) {
	inWild(t, func(t *testing.T, w *wild) {
		for range 2 {
			w.run(w.add(expecting(3)))
		}
		held := w.add(expecting(3), func(c *lockd.Config) { c.MaxClusterVersion = locktable.VersionFirst })
		w.run(held)
		w.await("n1 n2 n3", w.nodes...)
		heldBy := func(reason string, nodes ...*wildNode) {
			t.Helper()
			time.Sleep(20 * time.Second)
			for _, n := range nodes {
				s := w.status(n)
				if s.ClusterVersion != locktable.VersionFirst || len(s.HeldBackBy) != 1 || !strings.Contains(s.HeldBackBy[0], reason) {
					t.Errorf("%s has version %d, held back by %q, not by %q", n.config.Name, s.ClusterVersion, s.HeldBackBy, reason)
				}
			}
		}
		heldBy("n3: configured to stay at cluster version 1", w.nodes...)
		held.crash()
		heldBy("n3: not responding", w.nodes[:2]...)
		held.config.MaxClusterVersion = 0
		w.run(held)
		w.awaitVersion(locktable.VersionMax, w.nodes...)
		for _, n := range w.nodes {
			if s := w.status(n); len(s.HeldBackBy) > 0 {
				t.Errorf("%s: still held back by %q", n.config.Name, s.HeldBackBy)
			}
		}

		late := w.add(func(c *lockd.Config) { c.MaxClusterVersion = locktable.VersionFirst }) // too late to hold it
		w.run(late)
		w.await("n1 n2 n3 n4", w.nodes...)
		w.awaitVersion(locktable.VersionMax, w.nodes...)
	})
}
