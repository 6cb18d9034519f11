package nemesis

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/lockd/lockd/client/go"
)

const (
	startTimeout    = 30 * time.Second // time for a restarted node to become ready
	convergeTimeout = 15 * time.Second // time for all nodes to apply the committed entries
	// jobTimeout is the time for clients to finish their current jobs. finalLockTimeout and
	// closeTimeout apply after it.
	jobTimeout = 20 * time.Second
	// drainTimeout is the time for all locks and sessions to disappear, including the sessions of
	// killed workers and abandoned leases.
	drainTimeout = 15 * time.Second
)

// checkRecovery verifies that the cluster recovers after all faults are healed, and then shuts it
// down.
func (tb *testbed) checkRecovery() error {
	err := tb.resetSkewedClocks()
	for i := range clusterSize {
		if !tb.cluster.Running(i) {
			err = errors.Join(err, fmt.Errorf("node %d exited unexpectedly", i+1))
		}
	}
	if err != nil {
		return err
	}
	tb.logEvent("healed")
	if err := tb.waitFor("all nodes are ready", startTimeout, tb.allReady); err != nil {
		return err
	}
	if err := tb.waitConverged(); err != nil {
		return err
	}
	tb.logEvent("converged")
	if tb.workers[0].config.Members > 0 {
		if err := tb.waitBalanced(); err != nil {
			return err
		}
		tb.logEvent("pool balanced")
	}
	if err := tb.finishWorkers(); err != nil {
		return err
	}
	tb.logEvent("workers finished")
	if err := tb.waitDrained(); err != nil {
		return err
	}
	tb.logEvent("cluster drained")
	for i := range clusterSize {
		if stopErr := tb.cluster.Stop(i); stopErr != nil {
			err = errors.Join(err, fmt.Errorf("stop node %d: %w", i+1, stopErr))
		}
	}
	return err
}

func (tb *testbed) allReady() bool {
	for i := range clusterSize {
		if !tb.isReady(i) {
			return false
		}
	}
	return true
}

// waitConverged waits until all nodes agree on the leader and have applied the highest commit index
// that any node reported at the start of the call.
func (tb *testbed) waitConverged() error {
	commitIndex := uint64(0)
	for _, s := range tb.statuses() {
		commitIndex = max(commitIndex, s.Commit)
	}
	if commitIndex == 0 {
		return errors.New("no node reported its status")
	}
	details := ""
	err := tb.waitFor("all nodes have caught up and agree on the leader", convergeTimeout, func() bool {
		statuses := tb.statuses()
		converged := true
		details = ""
		for _, s := range statuses {
			converged = converged && s.Applied >= commitIndex && s.Leader != "" && s.Leader == statuses[0].Leader
			details += fmt.Sprintf("\n%s: %s in term %d, leader %q, applied %d of %d, want %d",
				s.Node, s.Role, s.Term, s.Leader, s.Applied, s.Commit, commitIndex)
		}
		return converged
	})
	if err != nil {
		return fmt.Errorf("%w%s", err, details)
	}
	return nil
}

// finishWorkers makes every client acquire one more lock and close its session, and waits for the
// workers to exit.
func (tb *testbed) finishWorkers() error {
	var errs []error
	for _, w := range tb.workers {
		if _, err := io.WriteString(w.stdin, "finish\n"); err != nil {
			errs = append(errs, fmt.Errorf("worker %s: %w", w.config.Name, err))
		}
	}
	timeout := time.NewTimer(jobTimeout + finalLockTimeout + closeTimeout)
	defer timeout.Stop()
	expired := make(chan time.Time)
	go func() {
		<-timeout.C
		close(expired)
	}()
	for _, w := range tb.workers {
		errs = append(errs, w.wait(expired))
	}
	return errors.Join(errs...)
}

// waitDrained deletes the pool, and waits until the cluster has no locks, waiters or sessions.
func (tb *testbed) waitDrained() error {
	c, err := client.New(client.Config{Endpoints: tb.cluster.Endpoints(), Dial: tb.lab.Dial(controlHost)})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(tb.t.Context(), 2*drainTimeout)
	defer cancel()
	defer func() { _ = c.Close(ctx) }()
	if err := deletePool(ctx, c); err != nil {
		return err
	}
	var remaining []string
	err = tb.waitFor("all locks and sessions are gone", drainTimeout, func() bool {
		remaining = nil
		for l, listErr := range c.List(ctx, "") {
			if listErr != nil {
				remaining = append(remaining, listErr.Error())
				break
			}
			remaining = append(remaining, fmt.Sprintf("%+v", l))
		}
		for s, listErr := range c.Sessions(ctx) {
			if listErr != nil {
				remaining = append(remaining, listErr.Error())
				break
			}
			remaining = append(remaining, fmt.Sprintf("session of %s", s.Identity))
		}
		return len(remaining) == 0
	})
	if err != nil {
		return fmt.Errorf("%w: %s", err, strings.Join(remaining, "\n"))
	}
	return nil
}
