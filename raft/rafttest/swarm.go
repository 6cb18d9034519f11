package rafttest

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/lockd/lockd/raft"
)

// Swarm holds the randomized parameters of one simulation: the cluster size, limits, workload and
// faults. The name comes from swarm testing (Groce et al., 2012), in which each seed enables only a
// subset of the faults. A fault that is always present could mask bugs that occur only without it.
type Swarm struct {
	Seed   uint64
	Voters int
	Spares int  // nodes that start outside the configuration
	WAL    bool // use the real WAL on a simulated disk

	Duration  time.Duration // length of the fault phase
	Heartbeat time.Duration // heartbeat interval
	Election  time.Duration // election timeout
	Drift     int64         // maximum clock drift, in parts per million
	Times     Times
	Network   NetworkOptions

	MaxAppendBytes int
	MaxInflight    int
	CacheBytes     int
	KeepEntries    int
	MaxApplyBytes  int
	SegmentBytes   int64
	Flush          float64 // probability that a batch makes the state durable

	Clients int
	Think   time.Duration // mean delay between a client's requests
	Reads   float64       // fraction of requests that are reads
	Padding int           // maximum padding of a command, in bytes

	FaultEvery time.Duration   // mean time between faults
	FaultLasts time.Duration   // mean duration of a fault
	Faults     map[string]bool // enabled faults, by name
	CrashAt    float64         // probability of a crash at each crash point
	Changes    bool            // enables random configuration changes
	HintsEvery time.Duration   // mean time between false hints; 0 disables them
	Alone      bool            // only the first node gets the initial configuration
	Relay      bool            // enables message relaying

	TraceEvents int // number of events to report on failure; not randomized

	ApplyDelay time.Duration // see raft.Engine.SetApplyDelay
	ApplyEarly bool          // see raft.EngineOptions; applies only to a raft.EarlyApplier

	// NotifyEvery is the mean time between calls to raft.Engine.SetWantsCommit on a random node. If
	// it is zero, there are none.
	NotifyEvery time.Duration
}

// NewSwarm returns the parameters derived from seed.
func NewSwarm(seed uint64) Swarm {
	r := rand.New(rand.NewPCG(seed, 0))
	s := Swarm{
		Seed:   seed,
		Voters: pick(r, 1, 2, 3, 3, 3, 3, 3, 4, 5, 5),
		Spares: r.IntN(3),
		WAL:    r.IntN(3) == 0,

		Duration:  time.Duration(20+r.IntN(40)) * time.Second,
		Heartbeat: pick[time.Duration](r, 20, 60, 60) * time.Millisecond,
		Drift:     pick[int64](r, 0, 100, 10_000, 20_000),
		Times: Times{
			Loop:     pick[time.Duration](r, 0, 0, 50, 2000) * time.Microsecond,
			Sync:     pick[time.Duration](r, 0, 200, 2_000, 20_000) * time.Microsecond,
			Apply:    pick[time.Duration](r, 0, 100, 1_000, 30_000) * time.Microsecond,
			Snapshot: pick[time.Duration](r, 1, 100, 1_000) * time.Millisecond,
		},
		Network: NetworkOptions{
			Delay:   pick[time.Duration](r, 50, 200, 2_000) * time.Microsecond,
			Jitter:  pick[time.Duration](r, 0, 100, 1_000, 20_000) * time.Microsecond,
			InOrder: r.IntN(3) == 0,
		},

		MaxAppendBytes: pick(r, 1, 100, 1000, 100_000),
		MaxInflight:    pick(r, 1, 2, 8, 128),
		CacheBytes:     pick(r, 1, 200, 2000, 1<<20),
		KeepEntries:    pick(r, 1, 5, 20, 20, 200),
		MaxApplyBytes:  pick(r, 1, 200, 1<<20),
		SegmentBytes:   pick[int64](r, 8<<10, 16<<10, 64<<10),
		Flush:          pick(r, 0.02, 0.2, 1),

		Clients: 1 + r.IntN(8),
		Think:   pick[time.Duration](r, 5, 50, 200) * time.Millisecond,
		Reads:   pick(r, 0, 0.2, 0.7),
		Padding: pick(r, 0, 20, 300),

		FaultEvery: pick[time.Duration](r, 300, 1_000, 3_000, 10_000) * time.Millisecond,
		FaultLasts: pick[time.Duration](r, 100, 500, 2_000) * time.Millisecond,
		HintsEvery: pick[time.Duration](r, 0, 0, 100, 1_000) * time.Millisecond,
		Faults:     map[string]bool{},
		CrashAt:    pick(r, 0, 0, 0.0005, 0.01),
		Changes:    r.IntN(2) == 0,
		Alone:      r.IntN(4) == 0,
	}
	// Election is the election timeout.
	s.Election = s.Heartbeat * pick[time.Duration](r, 6, 10, 16)
	// Usually make the election timeout long enough for an election to finish.
	if r.IntN(8) > 0 {
		s.Election = max(s.Election, 6*(s.Network.Delay+2*s.Network.Jitter+s.Times.Sync+s.Times.Loop))
	}
	// A reordered Append is rejected, and all later ones are resent. On a network that reorders
	// heavily, a large window mostly produces retransmissions, so the seed would run for minutes
	// without testing anything new.
	if !s.Network.InOrder && s.Network.Jitter >= 20*time.Millisecond {
		s.MaxInflight = min(s.MaxInflight, 8)
	}
	for _, f := range faults {
		if r.IntN(3) == 0 {
			s.Faults[f.name] = true
		}
	}
	if r.IntN(2) == 0 {
		s.Network.Loss, s.Network.Duplicate = pick(r, 0.001, 0.02, 0.1), pick(r, 0, 0.05)
	}
	s.Relay = r.IntN(3) == 0
	s.ApplyDelay = pick[time.Duration](r, 0, 0, 10, 100) * time.Millisecond
	s.ApplyEarly = r.IntN(2) == 0
	s.NotifyEvery = pick[time.Duration](r, 0, 0, 20, 500) * time.Millisecond
	return s
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// newWorld creates a World with the parameters in s.
func (s Swarm) newWorld(maybeCrash func(*Node, string) bool, workload Workload, o SimOptions) *World {
	return newWorld(worldOptions{
		Seed: s.Seed,
		Core: raft.Options{
			Heartbeat: s.Heartbeat, ElectionTimeout: s.Election,
			MaxAppendBytes: s.MaxAppendBytes, MaxInflight: s.MaxInflight, CacheBytes: s.CacheBytes,
		},
		Engine: raft.EngineOptions{
			KeepEntries: s.KeepEntries, MaxApplyBytes: s.MaxApplyBytes, ApplyEarly: s.ApplyEarly,
		},
		NewMachine:   workload.Machine,
		CommandID:    o.CommandID,
		Beside:       o.Beside,
		WAL:          s.WAL,
		SegmentBytes: s.SegmentBytes,
		Times:        s.Times,
		Network:      s.Network,
		CrashAt:      maybeCrash,
		Relay:        s.Relay,
		TraceEvents:  s.TraceEvents,
		ApplyDelay:   s.ApplyDelay,
	})
}

func (s Swarm) String() string {
	type plain Swarm
	return fmt.Sprintf("%+v", plain(s))
}
