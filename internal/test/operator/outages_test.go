//go:build unix

package operator

import (
	"context"
	"slices"
	"sync"
	"time"

	client "github.com/lockd/lockd/client/go"
)

// This file contains the failures that can affect a majority of the machines.

// unstablePeriod runs shiftFailures and then repairs all machines.
func (h *harness) unstablePeriod() bool {
	h.shiftFailures()
	h.settle()
	h.checkLeases()
	return true
}

// shiftFailures runs several rounds, in each of which another random minority of the voters is
// stopped or isolated. The nodes therefore end up with logs of different lengths and terms. One
// machine may also be reverted to a copy of its disk. The cluster need not be available meanwhile.
func (h *harness) shiftFailures() {
	h.settle()
	h.trace("unstable period")
	copies := map[*machine]*disk{}
	if h.realDisks && h.oneIn(2) {
		for _, m := range h.inService() {
			copies[m] = h.copyDisk(m.disk)
		}
	}
	voters := h.voters()
	for range 1 + h.rand.IntN(4) {
		failed := h.shuffled(voters)[:(len(voters)-1)/2]
		if leader := h.view.leader; leader != nil && !slices.Contains(failed, leader) && h.oneIn(2) {
			failed[0] = leader
		}
		h.failOnly(failed)
		h.sleepUntil(5*time.Second, func() bool { return h.view.leader != nil })
		h.probeEndpoints()
		h.sleep(observePeriod)
		followers := filter(voters, func(m *machine) bool { return m.reachable() && m != h.view.leader })
		if len(copies) > 0 && h.view.leader != nil && len(followers) > 0 && !h.oneIn(3) {
			m := oneOf(h.rand, followers...)
			h.revertFollower(m, copies[m])
			clear(copies)
		}
	}
}

// failOnly stops or isolates the given machines, and then repairs all others.
func (h *harness) failOnly(failed []*machine) {
	for _, m := range failed {
		if h.oneIn(4) {
			h.stop(m, false)
		} else if m.reachable() {
			h.setIsolated(m, true)
			if m == h.view.leader {
				h.sendBurst(m)
			}
		}
	}
	for _, m := range h.inService() {
		if !slices.Contains(failed, m) {
			h.setIsolated(m, false)
			h.start(m)
		}
	}
	h.observe()
}

// sendBurst sends concurrent requests to a machine. An isolated leader appends them to its log.
func (h *harness) sendBurst(m *machine) {
	count := 20 + h.rand.IntN(60)
	h.trace("send %d requests to %s", count, m)
	h.await(func() {
		var requests sync.WaitGroup
		for range count {
			requests.Go(func() {
				_ = h.withClient(m.endpoint(), probeTimeout, func(ctx context.Context, c *client.Client) error {
					_, err := h.acquireNewLease(ctx, c)
					return err // Errors are expected.
				})
			})
		}
		requests.Wait()
	})
}

// revertFollower restarts a follower with an earlier copy of its disk. The manual forbids this, and
// only the leader to which the node acknowledged the lost entries can detect it. If that leader
// steps down first, the operator must empty the directory.
func (h *harness) revertFollower(m *machine, earlier *disk) {
	h.trace("revert the disk of %s", m)
	h.stop(m, false)
	m.disk, earlier.reverted = earlier, true
	h.start(m)
	if !h.sleepUntil(2*time.Second, func() bool { return m.disk.exitErr != nil }) {
		h.empty(m)
		h.updateList(m)
	}
}

func (h *harness) revertSettledCluster() bool {
	if !h.realDisks {
		return false
	}
	h.settle()
	for _, m := range filter(h.running(), func(m *machine) bool { return m.decommissioned }) {
		h.decommission(m)
	}
	h.revertCluster()
	return true
}

// revertCluster copies the disks of all running machines at the same instant, and later reverts to
// the copies. The leases that were granted in between are lost, but tokens must still increase.
func (h *harness) revertCluster() {
	h.sleep(time.Millisecond)
	machines, leaseCount := h.running(), len(h.ackedLeases)
	var copies []*disk
	for _, m := range machines {
		copies = append(copies, h.copyDisk(m.disk))
	}
	h.check()
	h.trace("revert all %d disks", len(machines))
	h.crashAll()
	h.sleep(workerLifetime + sessionTTL) // No client may still rely on a lost session.
	h.ackedLeases, h.view = h.ackedLeases[:leaseCount], clusterView{}
	for i, m := range machines {
		m.disk = copies[i]
	}
	h.startAll(machines)
	h.check()
	h.checkLeases()
}
