package membership

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Policy configures autopilot, the task on the leader that promotes, demotes and removes members.
type Policy struct {
	// Size is the target number of voters. If it is 0, every eligible learner is promoted, and no
	// server is ever replaced or removed.
	Size int
	// Stable is the stabilization time: how long a learner must be healthy before it is promoted.
	// It is also how long a new leader waits before it makes any change.
	Stable time.Duration
	// Dead is the dead-server timeout: how long a server must be unreachable, via both gossip and
	// Raft, before it is replaced.
	Dead time.Duration
	// Lag is the maximum number of log entries by which a healthy server may trail the leader.
	Lag uint64
}

// DefaultPolicy returns a policy without a target size. Its dead-server timeout is long enough to
// outlast the reboot of a machine during a rolling restart.
func DefaultPolicy() Policy {
	return Policy{Stable: 10 * time.Second, Dead: 10 * time.Minute, Lag: 250}
}

// Server is the state of one cluster member as observed by the leader.
type Server struct {
	ID       string // identifies the server in Advice
	Name     string
	Voter    bool
	NonVoter bool // the server is configured to stay a learner
	Leader   bool // the server is the leader
	// Contact is the time since the server last responded to the leader. It is negative if the
	// server has never responded.
	Contact time.Duration
	Gossip  Status // informational; Fit and Advise ignore it
	// Behind is the replication lag: the number of log entries that the server lacks.
	Behind uint64
	// Healthy is how long the server has been continuously healthy according to [Policy.Fit], or 0
	// if it is unhealthy.
	Healthy time.Duration
	// Silent is how long the server has been unreachable via both gossip and Raft, or 0 if it is
	// reachable via either.
	Silent time.Duration
}

// contactTimeout is the maximum time since a healthy server's last response to the leader. It spans
// several heartbeats.
const contactTimeout = 500 * time.Millisecond

// InContact reports whether the server responds to the leader's heartbeats.
func (s Server) InContact() bool { return s.Leader || (s.Contact >= 0 && s.Contact <= contactTimeout) }

// Fit reports whether the server is healthy: it responds to the leader and has caught up. The
// gossip status is ignored, because gossip can report a running server as failed, for example while
// a gossip key is being introduced.
func (p Policy) Fit(s Server) bool {
	return s.Leader || (s.InContact() && s.Behind <= p.Lag)
}

// An Action is a kind of configuration change that [Advise] recommends.
type Action byte

// Autopilot actions.
const (
	Nothing Action = iota
	Promote        // make a learner a voter
	Replace        // make a learner a voter and remove a voter, in one change
	Remove         // remove a server
	// Swap makes a learner a voter and an unreachable voter a learner, in one change.
	Swap
)

// String returns "nothing", "promote", "replace", "remove" or "swap".
func (a Action) String() string {
	return [...]string{"nothing", "promote", "replace", "remove", "swap"}[a]
}

// Advice is a recommendation for a single configuration change.
type Advice struct {
	Action Action
	In     string // ID of the new voter, for Promote, Replace and Swap
	Out    string // ID of the removed or demoted server, for Replace, Remove and Swap
	// Why is a human-readable explanation. For Nothing, it may describe the condition that
	// autopilot is waiting for.
	Why string
}

// Advise returns the next configuration change. leaderFor is how long this node has been the
// leader. Advise is a pure function. The caller must not use it while a configuration change is in
// progress.
//
//   - A stable learner that requests promotion is promoted, up to the target size if there is one.
//     If the promotion would raise the quorum while a voter is unreachable, the learner and that
//     voter swap roles.
//   - With a target size, a dead voter is replaced if there is a stable learner.
//   - With a target size, dead voters in excess of that size are removed, and so are dead learners.
//
// No change lowers fault tolerance, reduces the voters below the target size, or removes or demotes
// a server that is in contact with the leader.
func Advise(p Policy, leaderFor time.Duration, servers []Server) Advice {
	servers = slices.Clone(servers)
	slices.SortFunc(servers, func(a, b Server) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	if leaderFor < p.Stable {
		return Advice{Why: fmt.Sprintf("the leader was just elected; autopilot starts after %v", p.Stable)}
	}
	if len(voterHealth(p, servers)) == 0 || Margin(voterHealth(p, servers)) < 0 {
		return Advice{Why: "no quorum: " + describeQuorum(voterHealth(p, servers))}
	}
	learner, hasLearner := bestLearner(p, servers)
	dead, hasDead := deadVoter(p, servers)
	numVoters := len(voterHealth(p, servers))
	switch {
	case hasDead && p.Size > 0 && numVoters > p.Size:
		return Advice{
			Action: Remove,
			Out:    dead.ID,
			Why: fmt.Sprintf("%s has been silent for %v, and %d voters exceed the target of %d",
				dead.Name, dead.Silent, numVoters, p.Size),
		}
	case hasDead && p.Size > 0 && hasLearner:
		return Advice{
			Action: Replace,
			In:     learner.ID,
			Out:    dead.ID,
			Why: fmt.Sprintf("%s has been silent for %v; %s has been healthy for %v",
				dead.Name, dead.Silent, learner.Name, learner.Healthy),
		}
	case hasLearner && (p.Size == 0 || numVoters < p.Size):
		return advisePromotion(p, servers, learner)
	}
	if p.Size > 0 {
		if l, ok := deadLearner(p, servers); ok {
			return Advice{
				Action: Remove,
				Out:    l.ID,
				Why:    fmt.Sprintf("learner %s has been silent for %v", l.Name, l.Silent),
			}
		}
	}
	if hasDead && p.Size > 0 {
		return Advice{
			Why: fmt.Sprintf("%s has been silent for %v; no learner is available to replace it",
				dead.Name, dead.Silent),
		}
	}
	return Advice{}
}

// advisePromotion returns the change that makes learner a voter without lowering fault tolerance.
//
// With one of three voters down, a fourth voter raises the quorum to three, so a failure of the new
// voter would stop the cluster. To avoid that, the learner and the unreachable voter swap roles.
func advisePromotion(p Policy, servers []Server, learner Server) Advice {
	voters := voterHealth(p, servers)
	reason := fmt.Sprintf("%s has been healthy for %v", learner.Name, learner.Healthy)
	if countHealthy(voters) == len(voters) || Majority(len(voters)+1) == Majority(len(voters)) {
		return Advice{Action: Promote, In: learner.ID, Why: reason}
	}
	// Use the shorter stabilization time as the dead-server timeout. A demotion is reversible, so
	// it need not wait as long as a removal.
	p.Dead = p.Stable
	if unreachable, ok := deadVoter(p, servers); ok {
		reason += fmt.Sprintf("; %s has been silent for %v", unreachable.Name, unreachable.Silent)
		return Advice{Action: Swap, In: learner.ID, Out: unreachable.ID, Why: reason}
	}
	return Advice{
		Why: fmt.Sprintf("promoting %s would lower fault tolerance: %s", learner.Name, describeQuorum(voters)),
	}
}

func voterHealth(p Policy, servers []Server) []Voter {
	var list []Voter
	for _, s := range servers {
		if s.Voter {
			list = append(list, Voter{s.Name, p.Fit(s)})
		}
	}
	return list
}

// bestLearner returns the eligible learner that has been healthy the longest.
func bestLearner(p Policy, servers []Server) (best Server, ok bool) {
	for _, s := range servers {
		if !s.Voter && !s.NonVoter && p.Fit(s) && s.Healthy >= p.Stable && (!ok || s.Healthy > best.Healthy) {
			best, ok = s, true
		}
	}
	return best, ok
}

// deadVoter returns the voter that has been dead the longest.
func deadVoter(p Policy, servers []Server) (longest Server, ok bool) {
	return longestDead(p, servers, func(s Server) bool { return s.Voter })
}

func deadLearner(p Policy, servers []Server) (longest Server, ok bool) {
	return longestDead(p, servers, func(s Server) bool { return !s.Voter })
}

func longestDead(p Policy, servers []Server, match func(Server) bool) (longest Server, ok bool) {
	for _, s := range servers {
		// Silent is how long the server has been unreachable.
		if match(s) && !s.InContact() && s.Silent >= max(p.Dead, p.Stable) && (!ok || s.Silent > longest.Silent) {
			longest, ok = s, true
		}
	}
	return longest, ok
}
