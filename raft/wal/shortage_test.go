package wal_test

import (
	"errors"
	"syscall"
	"testing"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/rafttest"
	"github.com/lockd/lockd/raft/wal"
)

// TestPreallocationShortageIsNotPermanent checks that a descriptor shortage during preallocation
// does not fail later writes.
func TestPreallocationShortageIsNotPermanent(t *testing.T) {
	disk := rafttest.NewDisk(1)
	var tasks []func()
	var spareErrs []error
	l, err := wal.Create(wal.Options{
		FS:           disk,
		Identity:     testIdentity,
		SegmentBytes: smallSegment,
		Background:   func(task func()) { tasks = append(tasks, task) },
		Events:       wal.Events{SpareFailed: func(err error) { spareErrs = append(spareErrs, err) }},
	})
	if err != nil {
		t.Fatal(err)
	}
	disk.FailCalls(1, 1, syscall.EMFILE)
	tasks[0]()
	if len(spareErrs) != 1 || !errors.Is(spareErrs[0], syscall.EMFILE) {
		t.Fatalf("SpareFailed received %v, want one EMFILE", spareErrs)
	}
	for i := raft.Index(1); len(segments(t, disk)) < 3; i++ {
		if err := l.Write([]raft.Write{{Entries: rafttest.Entries(i, 1, 1, 1000)}}); err != nil {
			t.Fatalf("write entry %d: %v", i, err)
		}
	}
}

// TestShortageAtEveryCall starts a brief resource shortage at each disk call of the full workload.
// A descriptor shortage must never fail the log permanently: affected writes have no effect and
// succeed on retry. A memory shortage may fail the log, but must not lose acknowledged data.
func TestShortageAtEveryCall(t *testing.T) {
	steps := fullWorkload()
	models := expectedStates(steps)
	for _, errno := range []syscall.Errno{syscall.EMFILE, syscall.ENOMEM} {
		totalRetries, totalRestarts := 0, 0
		for n := 1; ; n++ {
			r := &runner{disk: rafttest.NewDisk(uint64(n))}
			r.disk.FailCalls(n, 1+n%7, errno)
			retries, restarts := r.executeWithRetries(t, steps, models)
			if t.Failed() {
				t.Fatalf("failed with %v starting at call %d", errno, n)
			}
			if n > r.disk.Calls() {
				break
			}
			totalRetries += retries
			totalRestarts += restarts
		}
		t.Logf("%v: %d rejected writes, %d restarts", errno, totalRetries, totalRestarts)
		if totalRetries < 10 {
			t.Errorf("%v: got %d rejected writes, want at least 10", errno, totalRetries)
		}
	}
}

// executeWithRetries executes all steps, retrying writes that are rejected because of a shortage
// and reopening the log if it fails. It returns the number of retries and restarts.
func (r *runner) executeWithRetries(t *testing.T, steps []step, models []model) (retries, restarts int) {
	t.Helper()
	err := r.open()
	for done := 0; ; {
		if err == nil {
			var executed int
			executed, err = r.execute(steps[done:])
			done += executed
		}
		switch {
		case err == nil:
			r.disk.Crash()
			r.checkRecovery(t, models, len(steps))
			return retries, restarts
		case errors.Is(err, raft.ErrShortage) && r.log != nil:
			retries, err = retries+1, nil
			if retries > 20 {
				t.Fatalf("step %d still fails after 20 retries", done)
			}
			continue
		case errors.Is(err, syscall.EMFILE) && r.log != nil:
			t.Fatalf("step %d: descriptor shortage failed the log permanently: %v", done, err)
		}
		restarts++
		r.disk.Kill()
		done = r.checkRecovery(t, models, done)
		r.disk.Crash()
		if got := r.checkRecovery(t, models, done); got != done {
			t.Fatalf("recovered %d steps after the restart but %d after the power cut", done, got)
		}
		err = nil
	}
}
