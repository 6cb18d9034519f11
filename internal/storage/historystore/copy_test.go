package historystore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/historystore"
)

// join adds a node with an empty disk to the cluster of n. It starts from a snapshot, and follows
// the entries that n commits.
func (n *node) join(options ...func(*historystore.Options)) *node {
	other := &node{t: n.t, fs: new(faultyFS), opts: n.opts, isFollower: true, position: n.position}
	other.log, other.applied = []entry{{Position: n.position}}, 1
	other.opts.FS, other.opts.Logger = other.fs, slog.New(slog.NewTextHandler(&other.logs, nil))
	for _, option := range options {
		option(&other.opts)
	}
	other.open()
	n.followers = append(n.followers, other)
	return other
}

func (n *node) copyFrom(src historystore.Source) int64 {
	n.t.Helper()
	written, err := n.store.CopyFrom(n.t.Context(), src)
	if err != nil {
		n.t.Fatalf("CopyFrom: %v", err)
	}
	return written
}

func (n *node) restart() {
	n.stop()
	n.open()
}

func (n *node) wantSameHistory(want *node) {
	n.t.Helper()
	if got, want := n.query(all), want.query(all); !reflect.DeepEqual(got, want) { // cmp.Equal is slow
		n.t.Errorf("history (-want +got):\n%.2000s", cmp.Diff(want, got))
	}
}

// mixedLoad records holds in all tiers, and a summary.
func (n *node) mixedLoad() {
	n.hold(fmt.Sprint("nightly", n.token), time.Minute, locktable.Expired)
	for range 15 {
		n.hold("hot", time.Millisecond, locktable.Released)
	}
	n.flood(200)
	n.sleep(time.Minute)
}

func TestCopyTakesOverTheHistory(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		n.mixedLoad()
		n.hold("unwritten", time.Millisecond, locktable.Released)
		n.sleep(time.Millisecond)
		added := n.join()
		n.sleep(time.Second)
		n.mixedLoad()
		added.copyFrom(n.store)
		added.wantSameHistory(n)
		added.restart()
		added.wantSameHistory(n)
		if written := added.copyFrom(n.store); written != 0 {
			t.Errorf("second copy wrote %d bytes, want 0", written)
		}
		if got := added.store.RecentDurations("nightly0"); !slices.Equal(got, []time.Duration{time.Minute}) {
			t.Errorf("got recent durations %v, want one minute", got)
		}
		n.mixedLoad()
		added.wantSameHistory(n)
	})
}

// faultySource is a source whose reads fail after a limit.
type faultySource struct {
	historystore.Source
	reads int
}

func (s *faultySource) ReadFile(ctx context.Context, name string, offset int64) ([]byte, error) {
	if s.reads == 0 {
		return nil, errDisk
	}
	s.reads--
	return s.Source.ReadFile(ctx, name, offset)
}

func TestInterruptedCopyContinuesAfterACrash(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		for range 3 {
			n.mixedLoad()
		}
		start := n.query(all).Coverage[0].From
		added := n.join()
		for reads := 1; ; reads++ {
			n.sleep(time.Second)
			_, err := added.store.CopyFrom(t.Context(), &faultySource{n.store, reads})
			if err == nil {
				break
			}
			if !errors.Is(err, errDisk) {
				t.Fatal(err)
			}
			added.wantCovered(all, start, false)
			added.crash()
			added.open()
		}
		n.sleep(time.Second)
		added.wantSameHistory(n)
		if got, want := added.fs.used(), n.fs.used(); got > want+want/10 {
			t.Errorf("the copy has %d bytes, want about %d", got, want)
		}
	}, func(o *historystore.Options) { o.MaxSize = 4 << 20 })
}

func TestCopyCombinesSources(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		complete, sources := n.join(), []*node{n.join(), n.join()}
		for _, down := range sources {
			n.sleep(time.Minute)
			down.stop()
			n.sleep(time.Minute)
			n.mixedLoad()
			down.applied = len(down.log) // it catches up from a snapshot
			down.open()
		}
		n.sleep(time.Minute)
		added := n.join()
		n.sleep(time.Second)
		for _, src := range sources {
			added.copyFrom(src.store)
		}
		added.wantSameHistory(complete)
	})
}

func TestCopyOmitsASummaryThatTheStorePartlyHas(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		burst := func() {
			for range 20 {
				n.hold("hot", time.Millisecond, locktable.Released)
			}
		}
		before := time.Now().Add(time.Millisecond)
		n.sleep(200 * time.Millisecond)
		burst()
		missed := time.Now()
		n.sleep(time.Millisecond)
		added := n.join()
		burst()
		added.copyFrom(n.store)
		got := added.query(all)
		if len(got.Holds) != 20 || len(got.HoldSummaries) != 1 || got.HoldSummaries[0].Count != 10 {
			t.Errorf("got %d holds and the summaries %+v, want 20 and one of 10", len(got.Holds), got.HoldSummaries)
		}
		added.wantCovered(all, before, true)
		added.wantCovered(all, missed, false)
		added.wantCovered(expired, missed, true)
	})
}

// TestCopyCountsARecordOnce ends a hold in the first entry after a gap. The source counts it in a
// summary that ends within the gap, by the source's clock.
func TestCopyCountsARecordOnce(t *testing.T) {
	for name, seen := range map[string]int{"listed": 1, "summarized": historystore.MaxPerMinute} {
		for _, skew := range []time.Duration{0, 2 * time.Millisecond} {
			t.Run(fmt.Sprint(name, ", skew ", skew), func(t *testing.T) {
				inBubble(t, func(t *testing.T, n *node) { copyAfterGap(t, n, seen, skew) })
			})
		}
	}
}

// copyAfterGap checks the copy of a node that has seen the given number of holds before its gap.
func copyAfterGap(t *testing.T, n *node, seen int, skew time.Duration) {
	t.Helper()
	holdMany := func(count int) {
		for range count {
			n.hold("hot", time.Millisecond, locktable.Released)
		}
		n.sleep(10 * time.Second)
	}
	behind := n.join()
	holdMany(seen)
	behind.isOffline = true
	n.sleep(10 * time.Second)
	missed := time.Now().Add(time.Millisecond)
	holdMany(historystore.MaxPerMinute)
	last := n.acquire("hot")
	n.sleep(time.Millisecond)
	behind.store.SkipTo(n.position)
	behind.isOffline = false
	n.end(last, locktable.Released)
	n.sleep(time.Millisecond)
	behind.copyFrom(skewedSource{n.store, skew})
	got := behind.query(all)
	count := uint64(len(got.Holds))
	for _, s := range got.HoldSummaries {
		count += s.Count
	}
	if count != n.token {
		t.Errorf("got %d holds, want %d", count, n.token)
	}
	behind.wantCovered(all, missed, true)
}

// skewedSource reports a clock that is ahead of the true time.
type skewedSource struct {
	historystore.Source
	skew time.Duration
}

func (s skewedSource) Catalog(ctx context.Context, after string) (historystore.Catalog, error) {
	c, err := s.Source.Catalog(ctx, after)
	c.Started, c.Finished = c.Started+int64(s.skew), c.Finished+int64(s.skew)
	return c, err
}

func TestCopyConvertsToTheLocalClock(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		n.hold("a", time.Minute, locktable.Expired)
		ended := time.Now()
		n.sleep(time.Minute)
		added := n.join()
		added.copyFrom(skewedSource{n.store, time.Hour})
		got := added.query(all)
		if want := ended.Add(-time.Hour); len(got.Holds) != 1 || !got.Holds[0].Ended.Equal(want) || !got.Covers(want) {
			t.Errorf("got %+v, want one covered hold that ended at %v", got, want)
		}
	})
}

func TestCopyKeepsTheNewestRecordsWithinTheSizeLimit(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		n.hold("nightly", time.Minute, locktable.Expired)
		oldest := time.Now()
		n.flood(10_000)
		newest := time.Now().Add(-100 * time.Millisecond)
		n.sleep(time.Minute)
		added := n.join(smallStore)
		if written := added.copyFrom(n.store); written > 2*historystore.MinSize {
			t.Errorf("wrote %d bytes, want the copy to stop at the limit", written)
		}
		if used := added.fs.used(); used > historystore.MinSize || used < historystore.MinSize/2 {
			t.Errorf("the store has %d bytes, want nearly %d", used, historystore.MinSize)
		}
		added.wantHolds(expired, "nightly")
		added.wantCovered(all, oldest, false)
		added.wantCovered(all, newest, true)
	})
}

func TestCopiedRecordsExpireByTheirAge(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		for _, name := range []string{"too old", "old", "new"} {
			n.hold(name, 40*time.Minute, locktable.Expired)
		}
		n.sleep(time.Second)
		added := n.join(func(o *historystore.Options) { o.Retention = time.Hour })
		added.copyFrom(n.store)
		isStored := func(name string) bool {
			return slices.ContainsFunc(added.fs.files(""), func(f historystore.FileInfo) bool {
				data, _ := added.fs.Read(f.Name, 0, f.Size)
				return bytes.Contains(data, []byte(name))
			})
		}
		if isStored("too old") || !isStored("old") {
			t.Errorf("stored: too old %t, old %t; want only the second", isStored("too old"), isStored("old"))
		}
		added.restart()
		n.sleep(30 * time.Minute)
		if isStored("old") || !isStored("new") {
			t.Errorf("stored: old %t, new %t; want only the second", isStored("old"), isStored("new"))
		}
	})
}

func TestCopyReportsACorruptSourceAsAGap(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		n.hold("a", time.Minute, locktable.Expired)
		ended := time.Now()
		n.sleep(time.Minute)
		n.fs.rewrite(n.fs.files("notable")[0], func(b []byte) []byte { return make([]byte, len(b)) })
		added := n.join()
		added.copyFrom(n.store)
		added.wantCovered(all, ended, false)
	})
}

func TestCopyReturnsIfADiskHangs(t *testing.T) {
	for _, hung := range []string{"source", "destination"} {
		t.Run(hung, func(t *testing.T) {
			inBubble(t, func(t *testing.T, n *node) {
				n.mixedLoad()
				added := n.join()
				fs, hang := map[string]*faultyFS{"source": n.fs, "destination": added.fs}[hung], make(chan struct{})
				fs.set(func() { fs.hang = hang })
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				if _, err := added.store.CopyFrom(ctx, n.store); err == nil {
					t.Error("CopyFrom succeeded, want a timeout")
				}
				close(hang)
				n.sleep(time.Second)
				added.copyFrom(n.store)
				added.wantSameHistory(n)
			})
		})
	}
}

func TestReadFileServesOnlySegments(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		_ = n.fs.Append("node.json", 0, []byte("secret"), false)
		if data, err := n.store.ReadFile(t.Context(), "node.json", 0); len(data) > 0 || err != nil {
			t.Errorf("ReadFile = %q, %v; want no data", data, err)
		}
		if _, err := n.store.ReadFile(t.Context(), "busy-0000000001.hist", -1); err == nil {
			t.Error("ReadFile accepted a negative offset")
		}
	})
}

// A node copies from the voters only after a signal, so a gap without one would remain.
func TestSnapshotSignalsAMiss(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		hasSignal := func(s *historystore.Store) bool {
			select {
			case <-s.Missed():
				return true
			default:
				return false
			}
		}
		behind := n.join()
		hasSignal(behind.store) // discards the signal of the start
		behind.isOffline = true
		n.hold("missed", time.Second, locktable.Released)
		if hasSignal(behind.store) {
			t.Error("got a signal before the snapshot, want none")
		}
		behind.installSnapshot()
		if !hasSignal(behind.store) {
			t.Error("got no signal after the snapshot, want one")
		}
	})
}
