package checker

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/session"
)

// Partition describes a period during which a minority of the nodes, together with some client
// processes, was isolated from the rest.
type Partition struct {
	// Start is the time at which the last link was cut. End is the time at which the first link was
	// restored.
	Start, End int64
	Nodes      []string // minority nodes, named as in their applied logs
	Processes  []string // client processes on the minority side
	// OneWay is set if messages from the majority still reached the minority, whose clients may
	// then observe the majority's decisions.
	OneWay bool
}

// PartitionResult holds the statistics of one [Partition].
type PartitionResult struct {
	// Attempts counts the acquires of minority clients that were in flight during the partition.
	Attempts int64
	// LateGrants counts the grants that were decided before the partition started and reached
	// minority clients just after it started.
	LateGrants int64
	// ObservedGrants counts the majority's grants that reached minority clients in a one-way
	// partition.
	ObservedGrants int64
	// ExpiredHolds counts the holds of minority clients that ended because their validity deadline
	// passed.
	ExpiredHolds int64
	// HandOvers counts the expired holds whose locks were granted to majority clients before the
	// partition healed.
	HandOvers int64
	// MinHandOverGap is the shortest time from the validity deadline of an expired hold to the next
	// grant.
	MinHandOverGap time.Duration
	// Grants counts the grants to majority clients during the partition.
	Grants int64
	// RecoveryTime is the time from healing until every process had been granted a lock.
	RecoveryTime time.Duration
}

// partitionSlack allows for two kinds of delay. A response that was sent before the partition may
// arrive this long after the partition starts. The majority may also apply an entry this long after
// the first node applies it.
const partitionSlack = int64(time.Second)

// partitionCheck holds the state for checking one partition.
type partitionCheck struct {
	Partition
	PartitionResult

	*replayer

	majorityApplied map[uint64]int64 // earliest time a majority node applied each index
	intervals       []*holdInterval
	releasedAt      map[uint64]int64 // start time of the release, by token
	tokensByKey     map[string][]uint64
	processByToken  map[uint64]string // process that received the grant, by token
}

// checkPartitions checks the following properties for each partition:
//   - The minority commits no entries and confirms no keepalives.
//   - A hold of a minority client passes its validity deadline before the lock is granted again.
//   - The majority keeps granting locks, and its clients lose no holds or sessions.
//   - Every process is granted a lock soon after the partition heals.
func (rp *replayer) checkPartitions(h *History, appliedLogs []*AppliedLog, o Options) {
	if len(o.Partitions) == 0 {
		return
	}
	base := &partitionCheck{
		replayer:       rp,
		intervals:      holdIntervals(h.Operations, sessionDeadlines(rp.traffic)),
		releasedAt:     map[uint64]int64{},
		tokensByKey:    map[string][]uint64{},
		processByToken: map[uint64]string{},
	}
	slices.SortFunc(base.intervals, func(a, b *holdInterval) int { return cmp.Compare(a.token, b.token) })
	for i := range h.Operations {
		switch op := &h.Operations[i]; {
		case op.Kind == Release && base.releasedAt[op.Token] == 0:
			base.releasedAt[op.Token] = op.Call
		case op.Kind == Acquire && op.Outcome == OK:
			base.processByToken[op.Token] = op.Process
		}
	}
	for token, g := range rp.grants {
		for _, name := range g.names {
			base.tokensByKey[name] = append(base.tokensByKey[name], token)
		}
	}
	for _, tokens := range base.tokensByKey {
		slices.Sort(tokens)
	}
	for _, part := range o.Partitions {
		p := *base
		p.Partition = part
		p.checkCommits(appliedLogs)
		p.checkGrants(h.Operations)
		p.checkRenewals()
		p.checkHandOvers()
		p.checkRecovery(h.Operations, o.RecoveryTimeout)
		p.checkActivity()
		rp.report.Partitions = append(rp.report.Partitions, p.PartitionResult)
	}
	rp.checkUnpartitionedClients(h.Operations, o.Partitions)
}

// fail records a violation for this partition.
func (p *partitionCheck) fail(text string, details ...any) {
	p.report.add("partition",
		fmt.Sprintf("partition of %q from %s to %s: %s", p.Nodes, formatTime(p.Start), formatTime(p.End), text),
		details...)
}

// isDuring reports whether the given time is within the partition, excluding the initial
// partitionSlack.
func (p *partitionCheck) isDuring(at int64) bool { return at > p.Start+partitionSlack && at <= p.End }

func (p *partitionCheck) isMinority(process string) bool {
	return slices.Contains(p.Processes, process)
}

// grantEntry returns the index of the entry that granted token and the earliest time at which it
// was applied. The time is forever if the log does not grant the token.
func (p *partitionCheck) grantEntry(token uint64) (index uint64, at int64) {
	g, ok := p.grants[token]
	if !ok {
		return 0, forever
	}
	return g.index, p.log[g.index-p.log[0].Index].At
}

// appliedByMajority reports whether a node on the majority side had applied the entry by the time
// observed+partitionSlack.
func (p *partitionCheck) appliedByMajority(index uint64, observed int64) bool {
	at, ok := p.majorityApplied[index]
	return ok && at <= observed+partitionSlack
}

// checkCommits checks that the minority commits nothing on its own: every entry applied during the
// partition must also be applied by a majority node.
func (p *partitionCheck) checkCommits(appliedLogs []*AppliedLog) {
	p.majorityApplied = map[uint64]int64{}
	for _, a := range appliedLogs {
		if slices.Contains(p.Nodes, a.Node) {
			continue
		}
		for i := range a.Entries {
			e := &a.Entries[i]
			if prev, ok := p.majorityApplied[e.Index]; !ok || e.At < prev {
				p.majorityApplied[e.Index] = e.At
			}
		}
	}
	for i := range p.log {
		if e := &p.log[i]; p.isDuring(e.At) && !p.appliedByMajority(e.Index, e.At) {
			p.fail("entry was applied only by the minority", nodeEntry{"log", e})
		}
	}
}

// checkGrants checks that minority clients receive no grants except those decided by the majority,
// and counts the activity on both sides.
func (p *partitionCheck) checkGrants(ops []Operation) {
	for i := range ops {
		o := &ops[i]
		if o.Kind != Acquire && o.Kind != HandOver {
			continue
		}
		granted := o.Outcome == OK
		if !p.isMinority(o.Process) {
			if granted && p.isDuring(o.Return) {
				p.Grants++
			}
			continue
		}
		if o.Call < p.End && (o.Return == 0 || o.Return > p.Start+partitionSlack) {
			p.Attempts++
		}
		switch {
		case granted && o.Return > p.Start && o.Return <= p.Start+partitionSlack:
			p.LateGrants++
		case granted && p.isDuring(o.Return):
			if index, _ := p.grantEntry(o.Token); !p.OneWay || !p.appliedByMajority(index, o.Return) {
				p.fail("minority client received a grant", o)
				continue
			}
			p.ObservedGrants++
		}
	}
}

// checkRenewals checks that the minority confirms no keepalives.
func (p *partitionCheck) checkRenewals() {
	for ref, keepAlives := range p.traffic.renewals {
		for i := range keepAlives {
			ka := &keepAlives[i]
			if p.isMinority(ka.process) && p.isDuring(ka.received) && ka.status == wire.Renewed &&
				(!p.OneWay || ka.sent > p.Start) {
				p.fail("minority session was renewed", sessionRenewal{ref, ka})
			}
		}
	}
}

// checkHandOvers checks that no lock held by a minority client is granted again before the client's
// validity deadline.
func (p *partitionCheck) checkHandOvers() {
	for _, iv := range p.intervals {
		if !p.isMinority(iv.process) || iv.mode != Exclusive || iv.end <= p.Start || iv.start >= p.End {
			continue
		}
		released, ok := p.releasedAt[iv.token]
		expired := (!ok || released > iv.end) && iv.end <= p.End // ended only by its validity deadline
		if expired {
			p.ExpiredHolds++
		}
		for _, key := range iv.keys {
			tokens := p.tokensByKey[key]
			next, _ := slices.BinarySearch(tokens, iv.token+1)
			if next == len(tokens) {
				continue
			}
			index, at := p.grantEntry(tokens[next])
			if at < iv.end {
				p.fail(fmt.Sprintf("%s was granted again while a minority client still held it", key),
					intervalHeap{iv}, nodeEntry{"log", &p.log[index-p.log[0].Index]})
				continue
			}
			if owner := p.processByToken[tokens[next]]; expired && at <= p.End && owner != "" && !p.isMinority(owner) {
				if gap := time.Duration(at - iv.end); p.HandOvers == 0 || gap < p.MinHandOverGap {
					p.MinHandOverGap = gap
				}
				p.HandOvers++
			}
		}
	}
}

// checkRecovery checks that every process is granted a lock within limit after the partition heals.
func (p *partitionCheck) checkRecovery(ops []Operation, limit time.Duration) {
	first := map[string]int64{}
	for i := range ops {
		o := &ops[i]
		if _, ok := first[o.Process]; !ok {
			first[o.Process] = forever
		}
		if o.Kind == Acquire && o.Outcome == OK && o.Return > p.End {
			first[o.Process] = min(first[o.Process], o.Return)
		}
	}
	for _, process := range sortedKeys(first) {
		if first[process] == forever || time.Duration(first[process]-p.End) > limit {
			p.fail(fmt.Sprintf("%s received no grant within %v after healing", process, limit))
			continue
		}
		p.RecoveryTime = max(p.RecoveryTime, time.Duration(first[process]-p.End))
	}
}

// checkActivity checks that both sides were active during the partition.
func (p *partitionCheck) checkActivity() {
	if p.Attempts == 0 {
		p.fail("no minority client attempted an acquire")
	}
	if p.Grants == 0 {
		p.fail("no majority client received a grant")
	}
}

// checkUnpartitionedClients checks that clients that were never partitioned lost no holds or
// sessions.
func (rp *replayer) checkUnpartitionedClients(ops []Operation, partitions []Partition) {
	wasPartitioned := func(process string) bool {
		return slices.ContainsFunc(partitions, func(p Partition) bool { return slices.Contains(p.Processes, process) })
	}
	for i := range ops {
		if o := &ops[i]; o.Kind == Lost && !wasPartitioned(o.Process) {
			rp.report.add("partition", "unpartitioned client lost a hold", o)
		}
	}
	for _, req := range rp.traffic.commands {
		m, ok := req.message.(*wire.Open)
		if !ok || len(req.responses) == 0 || wasPartitioned(req.process) {
			continue
		}
		ref := session.Ref{ID: m.Session, Index: req.responses[0].index}
		if ended, hasEnded := rp.sessionEnds[ref]; hasEnded && ended.reason == locktable.Expired {
			rp.report.add("partition", fmt.Sprintf("session %v of unpartitioned client %s expired", ref, req.process),
				nodeEntry{"log", &rp.log[ended.offset]})
		}
	}
}
