package sim

import (
	"math/rand/v2"
	"strings"
	"time"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/rafttest"
)

// Result is the outcome of a run.
type Result struct {
	Options      string
	Stats        Stats
	RaftCoverage rafttest.Coverage
	Steps        int           // number of events
	VirtualTime  time.Duration // virtual time elapsed
	WAL          bool
	Hash         uint64 // hash of all events; equal for equal seeds
	Err          error  // first failure, or nil
	TraceTail    string // last lines of the trace, if Err is set
}

// Run simulates one seed. If logLine is not nil, it is called with each line of the service trace.
func Run(seed uint64, logLine func(string)) Result {
	rng := rand.New(rand.NewPCG(seed, 0x736572766963))
	opts := randomOptions(seed, rng)
	opts.client.trace = logLine
	s := &simulation{
		config:      opts,
		raftOptions: opts.raft,
		environment: newEnvironment(opts.client, rng),
		machines:    map[raft.PeerID]*stateMachine{},
	}
	r := Result{Options: opts.String(), RaftCoverage: rafttest.Coverage{}, WAL: opts.raft.WAL}
	runCluster := func(raftOptions rafttest.Swarm, loseAllNodes bool) {
		report := rafttest.RunWith(raftOptions, s, rafttest.SimOptions{Beside: s, Lost: loseAllNodes})
		r.RaftCoverage.Add(report.Coverage)
		r.Steps += report.Steps
		r.VirtualTime += report.Time
		r.Hash = r.Hash*31 ^ report.Hash
		r.Err = s.err
		if r.Err == nil {
			r.Err = report.Err
		}
		if r.Err != nil {
			r.TraceTail = s.tail() + "\nlast Raft events:\n" + strings.Join(report.Trace, "\n")
		}
	}
	runCluster(opts.raft, opts.restoreFromBackup)
	if r.Err == nil && opts.restoreFromBackup && s.prepareRestore() {
		next := opts.raft
		next.Seed += 1 << 32
		runCluster(next, false)
	}
	if r.Err == nil {
		r.Err = s.err
	}
	r.Stats, r.Hash = s.stats, r.Hash^s.hash()
	return r
}
