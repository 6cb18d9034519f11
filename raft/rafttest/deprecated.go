package rafttest

import (
	"syscall"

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
