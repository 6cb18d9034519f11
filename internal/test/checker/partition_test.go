package checker

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/session"
)

// partitionRun is a synthetic run of five nodes in which n1, n2 and the client "minority" are
// partitioned for ten seconds.
type partitionRun struct {
	history     *History
	appliedLogs []*AppliedLog // n1 to n5
	rp          *replayer
	opts        Options
}

const second = int64(time.Second)

// atMillis converts milliseconds since the start of the run to a timestamp. The partition lasts
// from 10,000 to 20,000 ms.
func atMillis(ms int64) int64 { return second + ms*int64(time.Millisecond) }

var majorityRef, minorityRef = session.Ref{ID: session.ID{1}, Index: 1}, session.Ref{ID: session.ID{2}, Index: 1}

// newPartitionRun returns a correct run. The client "minority" holds lock a when the partition
// starts. After its validity deadline passes, the lock is granted to the client "majority".
func newPartitionRun() *partitionRun {
	p := &partitionRun{
		history: &History{},
		rp: &replayer{
			report:      &report{countByCheck: map[string]int{}},
			sessionEnds: map[session.Ref]sessionEnd{},
			grants:      map[uint64]*grant{},
		},
	}
	p.opts = Options{
		RecoveryTimeout: 5 * time.Second,
		Partitions: []Partition{
			{
				Start:     atMillis(10_000),
				End:       atMillis(20_000),
				Nodes:     []string{"n1", "n2"},
				Processes: []string{"minority"},
			},
		},
	}
	for _, name := range []string{"n1", "n2", "n3", "n4", "n5"} {
		p.appliedLogs = append(p.appliedLogs, &AppliedLog{Node: name})
	}
	p.addEntry(8900, 8910, 8920)
	p.addGrant("a", "minority", 8800, 9000, 12_000)
	p.addOperation(Operation{
		Process: "minority", Kind: Lost, Token: 1, Call: atMillis(12_000), Return: atMillis(12_000), Outcome: OK,
	})
	p.addOperation(Operation{Process: "minority", Kind: Release, Token: 1, Call: atMillis(12_010)})
	p.addEntry(14_000, 14_010, 20_300)
	p.addGrant("a", "majority", 9500, 14_050, 18_000)
	p.addOperation(Operation{
		Process: "majority", Kind: Release, Token: 2, Call: atMillis(14_500), Return: atMillis(14_600), Outcome: OK,
	})
	p.addEntry(20_400, 20_410, 20_500)
	p.addGrant("b", "minority", 11_000, 20_700, 24_000)
	p.addEntry(20_800, 20_810, 20_900)
	p.addGrant("c", "majority", 20_100, 21_000, 24_000)
	p.rp.traffic = &traffic{
		commands: []*request{
			{process: "majority", message: &wire.Open{Session: majorityRef.ID}, responses: []response{{index: 1}}},
		},
		renewals: map[session.Ref][]renewal{
			minorityRef: {{process: "minority", sent: atMillis(9900), received: atMillis(9950), status: wire.Renewed}},
		},
	}
	return p
}

func (p *partitionRun) addOperation(o Operation) {
	p.history.Operations = append(p.history.Operations, o)
}

// addEntry appends a log entry. The arguments are the times at which it is applied by the first
// node, by the majority and by the minority.
func (p *partitionRun) addEntry(first, majority, minority int64) {
	e := Entry{Index: uint64(len(p.rp.log) + 1), Term: 1, At: atMillis(first)}
	p.rp.log = append(p.rp.log, e)
	for i, a := range p.appliedLogs {
		if e.At = atMillis(majority); i < 2 {
			e.At = atMillis(minority)
		}
		a.Entries = append(a.Entries, e)
	}
}

// addGrant records that the last entry granted key to process with the next token.
func (p *partitionRun) addGrant(key, process string, call, ret, until int64) {
	token := uint64(len(p.rp.grants) + 1)
	p.rp.grants[token] = &grant{index: uint64(len(p.rp.log)), names: []string{key}}
	p.addOperation(Operation{
		Process:    process,
		Kind:       Acquire,
		Keys:       []string{key},
		Mode:       Exclusive,
		Token:      token,
		Call:       atMillis(call),
		Return:     atMillis(ret),
		ValidUntil: atMillis(until),
		Outcome:    OK,
	})
}

func (p *partitionRun) check() *Result {
	p.history.sort()
	p.rp.checkPartitions(p.history, p.appliedLogs, p.opts)
	checkMinimum(p.opts, p.rp.report)
	return &p.rp.report.Result
}

// acquire returns the Acquire operation that was granted token.
func (p *partitionRun) acquire(token uint64) *Operation {
	return p.find(func(o Operation) bool { return o.Kind == Acquire && o.Token == token })
}

// find returns the first operation that satisfies match.
func (p *partitionRun) find(match func(Operation) bool) *Operation {
	return &p.history.Operations[slices.IndexFunc(p.history.Operations, match)]
}

func TestPartition(t *testing.T) {
	tier.Full(t)
	p := newPartitionRun()
	p.opts.Minimum.HandOvers = 1
	result := p.check()
	if err := result.Err(); err != nil {
		t.Fatal(err)
	}
	want := PartitionResult{
		Attempts:       1,
		ExpiredHolds:   1,
		HandOvers:      1,
		MinHandOverGap: 2 * time.Second,
		Grants:         1,
		RecoveryTime:   time.Second,
	}
	if got := result.Partitions[0]; got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// A minority client may receive a grant from the majority in a one-way partition. Just after a
// partition starts, it may also receive a grant that was decided earlier.
func TestPartitionAllowedGrants(t *testing.T) {
	tier.Full(t)
	p := newPartitionRun()
	p.opts.Partitions[0].OneWay = true
	p.addEntry(15_000, 15_010, 15_020)
	p.addGrant("d", "minority", 9000, 15_030, 16_000)
	p.addEntry(10_200, 13_000, 10_200)
	p.addGrant("e", "minority", 9000, 10_300, 11_000)
	result := p.check()
	if err := result.Err(); err != nil {
		t.Fatal(err)
	}
	if got := result.Partitions[0]; got.ObservedGrants != 1 || got.LateGrants != 1 {
		t.Errorf("got %+v, want one observed grant and one late grant", got)
	}
}

// TestPartitionAnomalies plants anomalies in a partition run and checks that each one is detected.
func TestPartitionAnomalies(t *testing.T) {
	tier.Full(t)
	for _, c := range []struct {
		name, want string
		plant      func(p *partitionRun)
	}{
		{"minority commits first", "applied only by the minority", func(p *partitionRun) {
			p.addEntry(15_000, 20_200, 15_000)
		}},
		{"majority never applies an entry", "applied only by the minority", func(p *partitionRun) {
			p.addEntry(15_000, 0, 15_000)
			for _, a := range p.appliedLogs[2:] {
				a.Entries = a.Entries[:len(a.Entries)-1]
			}
		}},
		{"minority grants a lock", "minority client received a grant", func(p *partitionRun) {
			p.acquire(3).Return = atMillis(15_000)
		}},
		{"grant crosses a two-way partition", "minority client received a grant", func(p *partitionRun) {
			p.addEntry(15_000, 15_010, 20_200)
			p.addGrant("d", "minority", 9000, 15_030, 16_000)
		}},
		{"minority grants a lock in a one-way partition", "minority client received a grant", func(p *partitionRun) {
			p.opts.Partitions[0].OneWay = true
			p.acquire(3).Return = atMillis(15_000)
		}},
		{"minority confirms a keepalive", "was renewed", func(p *partitionRun) {
			p.rp.traffic.renewals[minorityRef] = append(p.rp.traffic.renewals[minorityRef],
				renewal{process: "minority", sent: atMillis(9900), received: atMillis(15_000), status: wire.Renewed})
		}},
		{"minority confirms a keepalive sent after a one-way cut", "was renewed", func(p *partitionRun) {
			p.opts.Partitions[0].OneWay = true
			p.rp.traffic.renewals[minorityRef] = append(p.rp.traffic.renewals[minorityRef],
				renewal{process: "minority", sent: atMillis(10_500), received: atMillis(15_000), status: wire.Renewed})
		}},
		{"handover before the validity deadline", "still held it", func(p *partitionRun) {
			p.acquire(1).ValidUntil = atMillis(14_001)
			p.find(func(o Operation) bool { return o.Kind == Lost }).Call = atMillis(14_001)
			p.find(func(o Operation) bool { return o.Kind == Release }).Call = atMillis(14_001)
		}},
		{"no handover", "got 0 handovers", func(p *partitionRun) {
			delete(p.rp.grants, 2)
		}},
		{"handover after healing", "got 0 handovers", func(p *partitionRun) {
			p.rp.grants[2].index = 3
		}},
		{"handover within the minority", "got 0 handovers", func(p *partitionRun) {
			p.acquire(2).Process = "minority"
			p.opts.Partitions[0].OneWay = true
		}},
		{"handover after a release", "got 0 handovers", func(p *partitionRun) {
			p.addOperation(Operation{Process: "minority", Kind: Release, Token: 1, Call: atMillis(11_000)})
		}},
		{"slow recovery", "no grant within", func(p *partitionRun) {
			p.acquire(3).Return = atMillis(25_001)
		}},
		{"no recovery", "no grant within", func(p *partitionRun) {
			p.acquire(4).Outcome = Unknown
		}},
		{"majority client loses a hold", "lost a hold", func(p *partitionRun) {
			p.addOperation(Operation{
				Process: "majority", Kind: Lost, Token: 2,
				Call: atMillis(14_200), Return: atMillis(14_200), Outcome: OK,
			})
		}},
		{"majority session expires", "of unpartitioned client", func(p *partitionRun) {
			p.rp.sessionEnds[majorityRef] = sessionEnd{offset: 1, reason: locktable.Expired}
		}},
		{"minority clients are idle", "no minority client attempted", func(p *partitionRun) {
			p.acquire(3).Call = atMillis(20_001)
		}},
		{"majority grants nothing", "no majority client received", func(p *partitionRun) {
			p.acquire(2).Return = atMillis(20_001)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := newPartitionRun()
			p.opts.Minimum.HandOvers = 1
			c.plant(p)
			result := p.check()
			if !slices.ContainsFunc(result.Violations,
				func(x Violation) bool { return strings.Contains(x.Text, c.want) }) {
				t.Errorf("got %v, want a violation containing %q", result.Err(), c.want)
			}
		})
	}
}
