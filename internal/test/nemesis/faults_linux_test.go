package nemesis

import (
	"errors"
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/test/clockskew"
)

// inject starts a fault. The returned function removes the fault and returns the number of packets,
// processes or writes that it affected.
func (tb *testbed) inject(f fault) (removeFault func() int64, err error) {
	switch f.kind {
	case packetLoss, packetDelay, packetDuplication, packetReordering, packetCorruption, bandwidthLimit:
		return tb.degradeLinks(f)
	case connectionReset:
		return tb.resetConnections(f)
	case networkSplit, oneWayCut, nodeIsolation, bridgePartition, clientIsolation:
		return tb.partition(f)
	case halfOpenConnections:
		return tb.isolateAndKill(f)
	case killNode, killLeader, killMinority, killAll:
		return tb.crashNodes(f)
	case pauseNode, pauseLeader:
		return tb.suspendNode(f)
	case slowDisk:
		return tb.slowDownDisk(f)
	case hungDisk:
		return tb.hangDisk(f)
	case fullDisk:
		return tb.fillDisk(f)
	case powerCut, powerCutAll:
		return tb.cutPower(f)
	case pauseHolder:
		return tb.pauseWorker(f)
	case killHolder:
		return tb.killWorker(f)
	case nodeWallJump, nodeMonoJump, nodeDrift, excessiveDrift:
		return tb.skewNode(f)
	case clientWallJump, clientMonoJump, clientDrift:
		return tb.skewWorker(f)
	}
	return nil, fmt.Errorf("unknown fault kind %q", f.kind)
}

// skew returns the clock settings for a clock fault.
func (f fault) skew() clockskew.Clock {
	sign := 1 - 2*int64(f.seed>>20&1)
	switch f.kind {
	case nodeWallJump, clientWallJump:
		return clockskew.Clock{Wall: time.Duration(sign * int64(72*time.Hour))}
	case nodeMonoJump, clientMonoJump:
		return clockskew.Clock{Jump: time.Duration(1 + f.severity*float64(time.Hour))}
	case excessiveDrift:
		return clockskew.Clock{Drift: sign * int64(30_000+f.severity*100_000)}
	default: // the drifts of two processes add up to less than 1%
		return clockskew.Clock{Drift: sign * int64(1000+f.severity*3500)}
	}
}

func (tb *testbed) skewNode(f fault) (func() int64, error) {
	node, err := tb.pickNode(f)
	if f.kind == excessiveDrift || f.seed%2 == 0 {
		node, err = tb.findLeader()
	}
	if err != nil {
		return nil, err
	}
	clock := &tb.clocks[node]
	pid := tb.cluster.PID(node)
	if err := clock.set(f.skew()); err != nil {
		return nil, fmt.Errorf("set clock of node %d: %w", node+1, err)
	}
	return func() int64 {
		// A restarted process has a correct clock. A paused process cannot respond, so its clock is
		// reset later.
		if !tb.reserved[node] && tb.isReady(node) && tb.cluster.PID(node) == pid {
			if err := clock.set(clockskew.Clock{}); err != nil {
				tb.t.Errorf("reset clock of node %d: %v", node+1, err)
			}
		} else {
			tb.skewedNodes = append(tb.skewedNodes, skewedNode{node, pid})
		}
		return 1
	}, nil
}

// skewedNode is a node process whose clock could not be reset when its fault ended.
type skewedNode struct{ node, pid int }

// resetSkewedClocks resets the clocks of skewedNodes. No node may be paused.
func (tb *testbed) resetSkewedClocks() error {
	var errs []error
	for _, c := range tb.skewedNodes {
		if tb.cluster.Running(c.node) && tb.cluster.PID(c.node) == c.pid {
			errs = append(errs, tb.clocks[c.node].set(clockskew.Clock{}))
		}
	}
	tb.skewedNodes = nil
	return errors.Join(errs...)
}

func (tb *testbed) skewWorker(f fault) (func() int64, error) {
	w, err := tb.pickWorker(f)
	if err != nil {
		return nil, err
	}
	if err := w.clock.set(f.skew()); err != nil {
		return nil, fmt.Errorf("set clock of worker %s: %w", w.config.Name, err)
	}
	return func() int64 { // no concurrent fault pauses or kills workers
		if err := w.clock.set(clockskew.Clock{}); err != nil {
			tb.t.Errorf("reset clock of worker %s: %v", w.config.Name, err)
		}
		return 1
	}, nil
}
