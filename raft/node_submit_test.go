package raft_test

import (
	"errors"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/lockd/lockd/raft"
)

// submitResults records the outcomes of submitted proposals, keyed by their data.
type submitResults struct {
	mu   sync.Mutex // guards the field below
	errs map[string][]error
}

// resultWaiter is the raft.Waiter of one proposal.
type resultWaiter struct {
	*submitResults
	data string
}

func (w resultWaiter) Proposed(_ raft.Result, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.errs[w.data] = append(w.errs[w.data], err)
}

// submit submits the proposals numbered [from, to). Submit may fail only with allowedErr.
func (results *submitResults) submit(t *testing.T, n *raft.Node, from, to int, allowedErr error) {
	t.Helper()
	for i := from; i < to; i++ {
		w := resultWaiter{results, strconv.Itoa(i)}
		if err := n.Submit(raft.Proposal{Data: []byte(w.data)}, w); err != nil {
			if !errors.Is(err, allowedErr) {
				t.Fatalf("proposal %d: %v", i, err)
			}
			w.Proposed(raft.Result{}, err) // the node does not call the waiter after an error
		}
	}
}

// TestSubmitReportsOutcomeOnce checks that every submitted proposal gets exactly one outcome,
// whatever happens to the leader, and that the outcome matches what was applied.
func TestSubmitReportsOutcomeOnce(t *testing.T) {
	for name, event := range map[string]func(*testing.T, *cluster, *member){
		"healthy":     func(*testing.T, *cluster, *member) {},
		"partitioned": func(_ *testing.T, c *cluster, m *member) { c.net.Isolate(m.id, true) },
		"failed":      func(_ *testing.T, _ *cluster, m *member) { m.disk.FailSync(1) },
		"closed":      func(_ *testing.T, _ *cluster, m *member) { _ = m.node.Close() },
		"transferred": func(t *testing.T, _ *cluster, m *member) { _ = m.node.Transfer(t.Context(), raft.PeerID{}) },
	} {
		t.Run(name, func(t *testing.T) {
			withAndWithoutFastPath(t, func(t *testing.T, c *cluster) {
				const proposals = 1000
				c.startAll()
				defer c.close()
				m := c.leader()
				results := &submitResults{errs: map[string][]error{}}
				results.submit(t, m.node, 0, proposals/2, raft.ErrClosed)
				var wg sync.WaitGroup
				wg.Go(func() { event(t, c, m) })
				results.submit(t, m.node, proposals/2, proposals, raft.ErrClosed)
				wg.Wait()
				time.Sleep(10 * time.Second)
				for _, other := range c.others(m) {
					if _, err := other.node.Read(t.Context()); err != nil {
						t.Fatal(err)
					}
					results.check(t, other.machine.applied(), proposals)
				}
			})
		})
	}
}

// check compares the recorded outcomes with the commands that a node has applied.
func (results *submitResults) check(t *testing.T, applied []string, proposals int) {
	t.Helper()
	counts := map[string]int{}
	for _, data := range applied {
		counts[data]++
	}
	results.mu.Lock()
	defer results.mu.Unlock()
	for i := range proposals {
		data := strconv.Itoa(i)
		if len(results.errs[data]) != 1 {
			t.Fatalf("proposal %d got %d outcomes, want 1", i, len(results.errs[data]))
		}
		switch err := results.errs[data][0]; {
		case err == nil && counts[data] != 1:
			t.Errorf("proposal %d succeeded but was applied %d times, want 1", i, counts[data])
		case err != nil && !errors.Is(err, raft.ErrUnknown) && counts[data] != 0:
			t.Errorf("proposal %d was rejected (%v) but was applied", i, err)
		}
	}
}
