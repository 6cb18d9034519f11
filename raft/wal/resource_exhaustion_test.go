package wal_test

import (
	"errors"
	"syscall"
	"testing"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/rafttest"
	"github.com/lockd/lockd/raft/wal"
)

// TestPreallocationFailureIsNotPermanent checks that running out of file descriptors during
// preallocation does not fail later writes.
func TestPreallocationFailureIsNotPermanent(t *testing.T) {
	disk := rafttest.NewDisk(1)
	var tasks []func()
	var spareErrs []error
	l, err := wal.Create(wal.Options{
		FS:           disk,
		Identity:     testIdentity,
		SegmentBytes: smallSegmentBytes,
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

// TestResourceExhaustionAtEveryCall briefly runs out of a resource at each disk call of the full
// workload. A lack of file descriptors must never fail the log permanently: affected writes have no
// effect and succeed on retry. A lack of memory may fail the log, but must not lose acknowledged
// data.
func TestResourceExhaustionAtEveryCall(t *testing.T) {
	skipIfShort(t)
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

// executeWithRetries executes all steps. It retries writes that fail with
// raft.ErrResourceExhausted, and reopens the log after other errors. It returns the number of
// retries and restarts.
func (r *runner) executeWithRetries(t *testing.T, steps []step, models []model) (retries, restarts int) {
	t.Helper()
	err := r.open()
	for stepsDone := 0; ; {
		if err == nil {
			var executed int
			executed, err = r.execute(steps[stepsDone:])
			stepsDone += executed
		}
		switch {
		case err == nil:
			r.disk.Crash()
			r.checkRecovery(t, models, len(steps))
			return retries, restarts
		case errors.Is(err, raft.ErrResourceExhausted) && r.log != nil:
			retries, err = retries+1, nil
			if retries > 20 {
				t.Fatalf("step %d still fails after 20 retries", stepsDone)
			}
			continue
		case errors.Is(err, syscall.EMFILE) && r.log != nil:
			t.Fatalf("step %d: running out of file descriptors failed the log permanently: %v", stepsDone, err)
		}
		restarts++
		r.disk.Kill()
		stepsDone = r.checkRecovery(t, models, stepsDone)
		r.disk.Crash()
		if got := r.checkRecovery(t, models, stepsDone); got != stepsDone {
			t.Fatalf("recovered %d steps after the restart but %d after the power cut", stepsDone, got)
		}
		err = nil
	}
}
