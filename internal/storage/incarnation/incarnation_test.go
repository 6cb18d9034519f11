package incarnation

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/session"
)

// simulation models one cluster across restores and recoveries, together with the resources that
// check its fencing tokens.
type simulation struct {
	rng          *rand.Rand
	now          time.Time       // true time
	clockOffsets []time.Duration // clock offset of each machine
	embargo      time.Duration   // period without grants after each restore
	runningState history         // state of the running cluster
	embargoEnd   time.Time       // no locks are granted before this time
	snapshots    []history
	pendingNodes []restoredNode // restored but not yet started
	highestToken uint64         // highest token that any resource has seen
	rejections   int
	trace        strings.Builder // printed on failure
}

// history represents a state as the commands that produced it.
type history struct {
	commands [][]byte
	savedAt  time.Time // according to the saving machine's clock
}

// restoredNode is a node that has been restored or recovered but not yet started.
type restoredNode struct {
	history
	restoreInfo *nodestore.RestoreInfo
	machine     int
}

func (h history) table(t *testing.T) *locktable.Table {
	t.Helper()
	table := locktable.NewTable()
	for i, data := range h.commands {
		if _, err := table.Apply(uint64(i+1), 1, data); err != nil {
			t.Fatal(err)
		}
	}
	return table
}

func (s *simulation) logf(format string, args ...any) {
	fmt.Fprintf(&s.trace, "%s "+format+"\n", append([]any{s.now.Format(time.RFC3339Nano)}, args...)...)
}

// advanceTime advances the clock by a random duration, from nanoseconds to days.
func (s *simulation) advanceTime() {
	s.now = s.now.Add(time.Duration(s.rng.Int64N(1 << (8 + s.rng.IntN(42)))))
}

// restore restores a state on a random machine, as Restore and Recover do.
func (s *simulation) restore(t *testing.T, source history) {
	t.Helper()
	machine := s.rng.IntN(len(s.clockOffsets))
	wall, lastToken := s.now.Add(s.clockOffsets[machine]), source.table(t).Counter()
	seed, err := Seed(wall, source.savedAt, lastToken, 0)
	if err == nil {
		s.pendingNodes = append(
			s.pendingNodes,
			restoredNode{
				source,
				&nodestore.RestoreInfo{SavedAt: source.savedAt, TokenSeed: seed, Wait: s.embargo},
				machine,
			},
		)
		return
	}
	s.rejections++
	s.logf("restore rejected: %v", err)
	if seed, err = Seed(wall, source.savedAt, lastToken, max(lastToken, s.highestToken)); err != nil {
		t.Fatalf("Seed with a token floor: %v\n%v", err, &s.trace)
	}
	// Start immediately, before a higher token invalidates the floor.
	info := &nodestore.RestoreInfo{SavedAt: source.savedAt, TokenSeed: seed, Wait: s.embargo}
	s.start(t, restoredNode{source, info, machine})
}

// start replaces the running cluster with one created from node. For a new cluster,
// node.restoreInfo is nil.
func (s *simulation) start(t *testing.T, node restoredNode) {
	t.Helper()
	cmd, err := NewCommand(node.restoreInfo, node.table(t).Counter(), s.now.Add(s.clockOffsets[node.machine]))
	if err != nil {
		t.Fatalf("%v\n%v", err, &s.trace)
	}
	s.runningState = history{commands: slices.Clip(node.commands)}
	s.runningState.commands = append(s.runningState.commands, locktable.Encode(cmd))
	s.embargoEnd = s.now.Add(cmd.Wait)
	s.logf("cluster with %d entries started on machine %d with seed %d", len(node.commands), node.machine, cmd.Seed)
}

// grant acquires a few locks and checks that their tokens are higher than all earlier ones.
func (s *simulation) grant(t *testing.T) {
	t.Helper()
	if s.now.Before(s.embargoEnd) {
		s.now = s.embargoEnd
	}
	table := s.runningState.table(t)
	apply := func(cmd locktable.Command) locktable.Reply {
		data := locktable.Encode(cmd)
		locktable.SetStamp(data, table.Clock()+s.embargo)
		s.runningState.commands = append(s.runningState.commands, data)
		applied, err := table.Apply(uint64(len(s.runningState.commands)), 1, data)
		if err != nil {
			t.Fatal(err)
		}
		return applied.Reply
	}
	id := session.ID{1: 1}
	ref := session.Ref{ID: id, Index: apply(&locktable.Open{ID: id, TTL: time.Minute}).Index}
	for i := range 1 + s.rng.Uint64N(9) {
		s.now = s.now.Add(time.Microsecond)
		req := locktable.Request{Session: ref, Seq: i + 1, Acked: i}
		got := apply(
			&locktable.Acquire{Request: req, Names: []string{strconv.FormatUint(i, 10)}, Mode: locktable.Exclusive},
		)
		if got.Code != locktable.Granted || got.Token <= s.highestToken {
			t.Fatalf("got %v with token %d, want a grant with a token above %d:\n%v",
				got.Code, got.Token, s.highestToken, &s.trace)
		}
		s.highestToken = got.Token
	}
	apply(&locktable.Close{Session: ref})
	s.logf("granted tokens up to %d", s.highestToken)
}

func (s *simulation) step(t *testing.T) {
	t.Helper()
	s.advanceTime()
	switch n := s.rng.IntN(10); {
	case n < 4:
		s.grant(t)
	case n < 6:
		s.snapshots = append(s.snapshots,
			history{s.runningState.commands, s.now.Add(s.clockOffsets[s.rng.IntN(len(s.clockOffsets))])})
	case n < 8 && len(s.snapshots) > 0:
		s.restore(t, s.snapshots[s.rng.IntN(len(s.snapshots))])
	case n < 9: // recover from a survivor with an incomplete log
		length := len(s.runningState.commands)
		s.restore(
			t,
			history{
				commands: s.runningState.commands[:max(1, length-s.rng.IntN(20))],
				savedAt:  s.now.Add(s.clockOffsets[0]),
			},
		)
	case len(s.pendingNodes) > 0:
		i := s.rng.IntN(len(s.pendingNodes))
		s.start(t, s.pendingNodes[i])
		s.pendingNodes = append(s.pendingNodes[:i:i], s.pendingNodes[i+1:]...)
	}
}

// TestTokensIncreaseAcrossRestores saves, restores and recovers a cluster in random order,
// including from old snapshots and from snapshots of restored clusters. As long as the clocks
// differ by less than the embargo (the period without grants after a restore), every token must be
// higher than all earlier ones.
func TestTokensIncreaseAcrossRestores(t *testing.T) {
	seeds, steps := 100, 100
	rejections, restores := 0, 0
	for seed := range uint64(seeds) {
		s := &simulation{
			rng:          rand.New(rand.NewPCG(seed, 0)),
			now:          time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC),
			clockOffsets: []time.Duration{0},
		}
		if seed%2 == 0 { // odd seeds use accurate clocks and no embargo
			s.embargo = session.MaxTTL
			for range 3 {
				s.clockOffsets = append(s.clockOffsets, time.Duration(s.rng.Int64N(int64(s.embargo))))
			}
		}
		s.start(t, restoredNode{machine: s.rng.IntN(len(s.clockOffsets))})
		for range steps {
			s.step(t)
		}
		rejections += s.rejections
		restores += strings.Count(s.trace.String(), "started")
		if t.Failed() {
			t.Fatalf("failed with seed %d", seed)
		}
	}
	t.Logf("%d restores, %d rejected", restores, rejections)
}
