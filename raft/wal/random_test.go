package wal_test

import (
	"errors"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/rafttest"
)

// randomStep returns a random operation that is valid for a log in state m.
func randomStep(rng *rand.Rand, m model) step {
	switch n := rng.IntN(20); {
	case n == 0:
		return step{reopen: true}
	case n < 4 && m.last() > m.base:
		return step{compactTo: m.base + 1 + raft.Index(rng.Uint64N(uint64(m.last()-m.base)))}
	}
	var s step
	for range 1 + rng.IntN(3) {
		var w raft.Write
		term := max(m.hard.Term, 1)
		if rng.IntN(3) == 0 {
			term++
			w.Hard = hardState(term, raft.NodeID(rng.IntN(4)))
		}
		last := m.last()
		switch n := rng.IntN(30); {
		case n == 0:
			last += raft.Index(rng.IntN(5))
			w.Reset = snapshotMeta(max(last, 1), term)
			last = max(last, 1)
		case n < 8 && last > m.base:
			numTruncated := 1 + raft.Index(rng.Uint64N(min(20, uint64(last-m.base))))
			last -= numTruncated
			w.TruncateFrom = last + 1
		}
		size := []int{0, 10, 300, 2000, 9000}[rng.IntN(5)]
		w.Entries = rafttest.Entries(last+1, term, rng.IntN(8), size)
		if rng.IntN(5) == 0 && len(w.Entries) > 0 {
			pos := w.Entries[0].Position()
			w.Entries[0] = raft.NewEntry(pos, raft.KindConfig,
				snapshotMeta(pos.Index, pos.Term).Config.AppendBinary(nil))
		}
		m = m.apply(write(w))
		s.writes = append(s.writes, w)
	}
	return s
}

// reboot reopens the log after the fault err. It injects further faults during recovery and makes
// up to 20 attempts.
func (r *runner) reboot(rng *rand.Rand, err error) error {
	for range 20 {
		switch {
		case !errors.Is(err, rafttest.ErrPowerCut):
			r.disk.Kill()
		case rng.IntN(3) == 0:
			r.disk.Resume()
		default:
			r.disk.Crash()
		}
		if rng.IntN(4) == 0 {
			r.disk.CutAt(1 + rng.IntN(10))
		}
		if rng.IntN(4) == 0 {
			r.disk.FailCalls(1+rng.IntN(40), 1+rng.IntN(10), syscall.ENOMEM)
		}
		err = r.open()
		r.disk.FailCalls(0, 0, 0)
		if err == nil {
			_, err = r.disk.List() // detects a power cut during preallocation
		}
		if err == nil {
			return nil
		}
	}
	return err
}

// TestRandomFaults runs random workloads with power cuts, kills, sync failures, a full disk, and a
// lack of file descriptors or memory, including during recovery. After each fault the log must
// contain all acknowledged writes, and either all or none of the interrupted write.
func TestRandomFaults(t *testing.T) {
	tier.System(t)
	skipIfShort(t)
	faults, diskFullErrors, resourceErrors := 0, 0, 0
	for seed := range uint64(150) {
		rng := rand.New(rand.NewPCG(seed, 2))
		r := &runner{disk: rafttest.NewDisk(seed)}
		if err := r.open(); err != nil {
			t.Fatal(err)
		}
		m := model{}
		for i := range 120 {
			switch rng.IntN(25) {
			case 0, 1:
				r.disk.CutAt(1 + rng.IntN(15))
			case 2:
				r.disk.FailSync(1 + rng.IntN(5))
			case 3:
				r.disk.SetCapacity(r.disk.Used() + rng.Int64N(2*smallSegmentBytes))
			case 4, 5, 6:
				r.disk.SetCapacity(0)
			case 7, 8:
				r.disk.FailCalls(1+rng.IntN(20), 1+rng.IntN(20),
					[]syscall.Errno{syscall.EMFILE, syscall.ENOMEM}[rng.IntN(2)])
			}
			s := randomStep(rng, m)
			_, err := r.execute([]step{s})
			switch {
			case err == nil:
				m = m.apply(s)
				continue
			case errors.Is(err, raft.ErrDiskFull):
				diskFullErrors++
				continue
			case errors.Is(err, raft.ErrResourceExhausted):
				resourceErrors++
				continue
			}
			faults++
			if err := r.reboot(rng, err); err != nil {
				t.Fatalf("seed %d, step %d: reboot: %v", seed, i, err)
			}
			if next := m.apply(s); m.diff(r.log) != "" && next.diff(r.log) == "" {
				m = next
			}
			if diff := m.diff(r.log); diff != "" {
				t.Fatalf("seed %d, step %d: %s", seed, i, diff)
			}
		}
	}
	t.Logf("%d faults, %d disk-full errors, %d resource errors", faults, diskFullErrors, resourceErrors)
	if faults < 500 || diskFullErrors < 200 || resourceErrors < 50 {
		t.Errorf("got %d faults, %d disk-full errors and %d resource errors; want at least 500, 200 and 50",
			faults, diskFullErrors, resourceErrors)
	}
}
