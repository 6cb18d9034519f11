package rafttest

import (
	"syscall"
	"time"

	"github.com/lockd/lockd/raft"
)

// This file keeps the names of release 0.2.0 that have been replaced.

// Founder is the former name of [Bootstrapper].
//
// Deprecated: Use Bootstrapper instead.
type Founder = Bootstrapper

// Ledger is the former name of [MemStorage].
//
// Deprecated: Use MemStorage instead.
type Ledger = MemStorage

// FaultRot is the former name of [FaultBitRot].
//
// Deprecated: Use FaultBitRot instead.
const FaultRot = FaultBitRot

// FaultShortage is the former name of [FaultOutOfFDs].
//
// Deprecated: Use FaultOutOfFDs instead.
const FaultShortage = FaultOutOfFDs

// LedStateless is the former name of [StatelessLeader].
//
// Deprecated: Use StatelessLeader instead.
const LedStateless = StatelessLeader

// PlaceApplied is the former name of [CrashAfterApply].
//
// Deprecated: Use CrashAfterApply instead.
const PlaceApplied = CrashAfterApply

// PlaceCompacted is the former name of [CrashAfterCompact].
//
// Deprecated: Use CrashAfterCompact instead.
const PlaceCompacted = CrashAfterCompact

// PlaceInstalled is the former name of [CrashAfterInstall].
//
// Deprecated: Use CrashAfterInstall instead.
const PlaceInstalled = CrashAfterInstall

// PlaceReceived is the former name of [CrashAfterReceive].
//
// Deprecated: Use CrashAfterReceive instead.
const PlaceReceived = CrashAfterReceive

// PlaceWritten is the former name of [CrashAfterWrite].
//
// Deprecated: Use CrashAfterWrite instead.
const PlaceWritten = CrashAfterWrite

// Retired is the former name of [NodeDecommissioned].
//
// Deprecated: Use NodeDecommissioned instead.
const Retired = NodeDecommissioned

// DrawSwarm is the former name of [NewSwarm].
//
// Deprecated: Use NewSwarm instead.
func DrawSwarm(seed uint64) Swarm {
	return NewSwarm(seed)
}

// Leads is the former name of [Node.IsLeader].
//
// Deprecated: Use IsLeader instead.
func (n *Node) Leads() bool {
	return n.IsLeader()
}

// Places is the former name of [Sim.Nodes].
//
// Deprecated: Use Nodes instead.
func (s *Sim) Places() []*Node {
	return s.Nodes()
}

// Retired is the former name of [Node.Decommissioned].
//
// Deprecated: Use Decommissioned instead.
func (n *Node) Retired() bool {
	return n.Decommissioned()
}

// SetFull is the former name of [Disk.SetCapacity].
//
// Deprecated: Use SetCapacity instead.
func (d *Disk) SetFull(bytes int64) {
	d.SetCapacity(bytes)
}

// Standing is the former name of [Node.SoftState].
//
// Deprecated: Use SoftState instead.
func (n *Node) Standing() raft.SoftState {
	return n.SoftState()
}

// Starve is the former name of [Disk.FailCalls].
//
// Deprecated: Use FailCalls instead.
func (d *Disk) Starve(n, calls int, err syscall.Errno) {
	d.FailCalls(n, calls, err)
}

// When is the former name of [Node.WorldTimeAt].
//
// Deprecated: Use WorldTimeAt instead.
func (n *Node) When(t time.Duration) time.Duration {
	return n.WorldTimeAt(t)
}
