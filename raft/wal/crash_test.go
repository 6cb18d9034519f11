package wal_test

import (
	"fmt"
	"testing"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/rafttest"
)

// runWithPowerCuts executes steps and cuts the power once for each element of cuts. An element n
// interrupts the nth disk operation after the previous restart. The function then checks that the
// log recovers and can complete the remaining steps. It reports whether the first cut happened
// before the steps were complete, and returns the number of torn tails.
func runWithPowerCuts(
	t *testing.T,
	steps []step,
	models []model,
	seed uint64,
	cuts ...int,
) (reached bool, numTorn int) {
	t.Helper()
	r := &runner{disk: rafttest.NewDisk(seed)}
	stepsDone := 0
	for i, n := range cuts {
		r.disk.CutAt(n)
		err := r.openAndResync(models, &stepsDone)
		if err == nil {
			var executed int
			executed, err = r.execute(steps[stepsDone:])
			stepsDone += executed
		}
		if err == nil && i == 0 {
			return false, 0
		}
		r.disk.Crash()
	}
	stepsDone = r.checkRecovery(t, models, stepsDone)
	if _, err := r.execute(steps[stepsDone:]); err != nil {
		t.Fatalf("remaining steps after crash: %v", err)
	}
	r.disk.Crash()
	r.checkRecovery(t, models, len(steps))
	return true, r.numTornTails
}

// openAndResync opens the log and increments *stepsDone if the interrupted step turns out to be
// durable. It may fail because of another power cut.
func (r *runner) openAndResync(models []model, stepsDone *int) error {
	if err := r.open(); err != nil {
		return err
	}
	if *stepsDone+1 < len(models) && models[*stepsDone].diff(r.log) != "" && models[*stepsDone+1].diff(r.log) == "" {
		*stepsDone++
	}
	return nil
}

// TestPowerCutAtEveryOperation cuts the power during each disk operation of the full workload. No
// acknowledged entry or hard state may be lost, and the workload must be able to continue.
func TestPowerCutAtEveryOperation(t *testing.T) {
	skipIfShort(t)
	steps := fullWorkload()
	models := expectedStates(steps)
	cuts, numTorn := 0, 0
	for seed := range uint64(3) {
		for n := 1; ; n++ {
			reached, tornTails := runWithPowerCuts(t, steps, models, seed, n)
			if t.Failed() {
				t.Fatalf("failed with seed %d and a power cut at operation %d", seed, n)
			}
			if !reached {
				break
			}
			cuts++
			numTorn += tornTails
		}
	}
	t.Logf("%d power cuts, %d torn tails", cuts, numTorn)
	if cuts < 500 || numTorn < 50 {
		t.Errorf("got %d power cuts and %d torn tails, want at least 500 and 50", cuts, numTorn)
	}
}

// TestRepeatedPowerCuts checks that data left by one torn write does not become valid when later
// writes are torn as well.
func TestRepeatedPowerCuts(t *testing.T) {
	skipIfShort(t)
	steps := fullWorkload()
	models := expectedStates(steps)
	for seed := range uint64(400) {
		cuts := []int{int(20 + seed), 5, 11, 3, 30, 17}
		if reached, _ := runWithPowerCuts(t, steps, models, seed, cuts...); !reached {
			break
		}
		if t.Failed() {
			t.Fatalf("failed with seed %d", seed)
		}
	}
}

// cutPowerDuring cuts the power at each disk operation of one step, for several seeds, and calls
// check with each recovered log. It returns the number of disk operations in the step.
func cutPowerDuring(t *testing.T, setup []step, target step, check func(r *runner)) int {
	t.Helper()
	for seed := range uint64(8) {
		for n := 1; ; n++ {
			r := mustRun(t, seed, setup...)
			r.disk.CutAt(n)
			if _, err := r.execute([]step{target}); err == nil {
				if seed == 7 {
					return n - 1
				}
				break
			}
			r.disk.Crash()
			if err := r.open(); err != nil {
				t.Fatalf("seed %d, power cut at operation %d: open: %v", seed, n, err)
			}
			check(r)
			if t.Failed() {
				t.Fatalf("failed with seed %d and a power cut at operation %d", seed, n)
			}
		}
	}
	return 0
}

// TestResetIsAtomic checks that a power cut during a snapshot installation leaves either the
// complete old log or only the new base. The vote must survive in both cases.
func TestResetIsAtomic(t *testing.T) {
	setup := []step{write(raft.Write{Hard: hardState(9, 3)})}
	for i := range raft.Index(30) {
		setup = append(setup, write(raft.Write{Entries: rafttest.Entries(1+i*3, 2, 3, 500)}))
	}
	setup = append(setup, step{compactTo: 40})
	oldState := expectedStates(setup)[len(setup)]
	reset := write(raft.Write{Reset: snapshotMeta(500, 8)})
	newState := oldState.apply(reset)
	outcomes := map[string]int{}
	n := cutPowerDuring(t, setup, reset, func(r *runner) {
		if diff := oldState.diff(r.log); diff == "" {
			outcomes["old"]++
		} else if diff := newState.diff(r.log); diff == "" {
			outcomes["new"]++
		} else {
			t.Errorf("log matches neither the old nor the new state: %s", diff)
		}
	})
	if n < 8 || outcomes["old"] == 0 || outcomes["new"] == 0 {
		t.Errorf("got %d cut points with outcomes %v, want at least 8 with both outcomes", n, outcomes)
	}
}

// TestCompactIsAtomic checks that a power cut during compaction leaves no gap between segments and
// loses no entry that should be retained.
func TestCompactIsAtomic(t *testing.T) {
	var setup []step
	for i := range raft.Index(40) {
		setup = append(setup,
			write(raft.Write{Hard: hardState(raft.Term(i+1), 3), Entries: rafttest.Entries(1+i*3, 2, 3, 800)}))
	}
	compact := step{compactTo: 100}
	want := expectedStates(setup)[len(setup)].apply(compact)
	n := cutPowerDuring(t, setup, compact, func(r *runner) {
		if diff := want.diff(r.log); diff != "" {
			t.Error(diff)
		}
	})
	if n < 8 {
		t.Errorf("got %d cut points, want at least 8", n)
	}
}

// TestWritesAreAtomicAndOrdered checks that each call to Write takes effect entirely or not at all,
// and in call order.
func TestWritesAreAtomicAndOrdered(t *testing.T) {
	setup := []step{write(raft.Write{Hard: hardState(1, 1), Entries: rafttest.Entries(1, 1, 4, 100)})}
	target := write(
		raft.Write{Hard: hardState(2, 2)},
		raft.Write{TruncateFrom: 3, Entries: rafttest.Entries(3, 2, 5, 900)},
		raft.Write{Hard: hardState(3, 3), Entries: rafttest.Entries(8, 3, 2, 100)})
	oldState := expectedStates(setup)[1]
	newState := oldState.apply(target)
	outcomes := map[string]int{}
	cutPowerDuring(t, setup, target, func(r *runner) {
		for name, m := range map[string]model{"old": oldState, "new": newState} {
			if m.diff(r.log) == "" {
				outcomes[name]++
				return
			}
		}
		t.Error(fmt.Sprint("write was partially applied: ", oldState.diff(r.log)))
	})
	if outcomes["old"] == 0 {
		t.Errorf("got outcomes %v, want the old state at least once", outcomes)
	}
}
