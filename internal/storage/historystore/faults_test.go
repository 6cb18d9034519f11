package historystore_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/historystore"
)

var errDisk = errors.New("injected disk failure")

func TestShortWriteFailureLosesNothing(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		n.fs.set(func() { n.fs.err = errDisk })
		n.hold("a", time.Second, locktable.Expired)
		ended := time.Now()
		n.sleep(time.Minute)
		n.wantHolds(all, "a")
		n.fs.set(func() { n.fs.err = nil })
		n.sleep(2 * time.Second)
		if n.store.Stats().Errors == 0 {
			t.Error("the failures were not counted")
		}
		n.crash()
		n.wantLog("history write failed", errDisk.Error(), "history writes resumed")
		n.open()
		n.wantHolds(all, "a")
		n.wantCovered(all, ended, true)
	})
}

func TestHungDiskLeavesGap(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		hang := make(chan struct{})
		n.fs.set(func() { n.fs.hang = hang })
		n.flood(10000)
		dropped := time.Now().Add(-time.Second)
		n.hold("crashed", time.Second, locktable.Expired)
		if got := n.store.Stats(); got.Overflowed == 0 || got.Overflowed+got.Recorded != 10001 {
			t.Errorf("got %+v, want some of 10001 records dropped and the rest recorded", got)
		}
		close(hang)
		n.sleep(2 * time.Second)
		n.hold("resumed", time.Second, locktable.Released)
		n.stop()
		n.wantLog("history records were dropped")
		n.open()
		n.wantHolds(historystore.Query{Limit: 2}, "crashed", "resumed")
		n.wantCovered(all, dropped, false)
		n.wantCovered(expired, dropped, true)
		n.wantCovered(all, time.Now(), true)
	})
}

func TestHungDiskBlocksNoCaller(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		n.hold("a", time.Second, locktable.Expired)
		n.sleep(2 * time.Second)
		hang := make(chan struct{})
		n.fs.set(func() { n.fs.hang = hang })
		for range 2 { // the second store hangs while it loads
			n.hold("b", time.Second, locktable.Expired)
			for range 3 {
				if _, err := n.store.Query(t.Context(), all); !errors.Is(err, historystore.ErrTimeout) {
					t.Errorf("Query: got %v, want ErrTimeout", err)
				}
			}
			n.stop()
			n.open()
		}
		n.hold("while loading", time.Second, locktable.Expired)
		close(hang)
		synctest.Wait()
		n.wantHolds(historystore.Query{Prefix: "while"}, "while loading")
	})
}

func TestUnlistableDirectoryRecovers(t *testing.T) {
	inBubble(t, func(_ *testing.T, n *node) {
		n.hold("a", time.Second, locktable.Expired)
		n.stop()
		n.fs.set(func() { n.fs.err = errDisk })
		n.applied = 1 // the log is replayed
		n.open()
		n.hold("b", time.Second, locktable.Expired)
		n.fs.set(func() { n.fs.err = nil })
		n.sleep(2 * time.Second)
		n.wantHolds(all, "a", "b")
	})
}

func TestLowSpaceIsLeftToTheLog(t *testing.T) {
	const minFree = 10 << 20
	inBubble(t, func(t *testing.T, n *node) {
		n.hold("crashed", time.Second, locktable.Expired)
		n.flood(6000)
		n.sleep(time.Minute)
		n.fs.set(func() { n.fs.capacity = minFree + 3<<20 })
		n.flood(3000)
		n.sleep(time.Minute)
		if free := n.fs.Free(); free < minFree {
			t.Errorf("free space is %d bytes, want at least %d", free, minFree)
		}
		n.fs.set(func() { n.fs.capacity = minFree })
		n.sleep(time.Minute)
		used := n.fs.used()
		n.hold("unwritten", time.Second, locktable.Expired)
		n.sleep(time.Minute)
		if got := n.fs.used(); got != used || got > historystore.MinSize {
			t.Errorf("on a full disk, the files went from %d to %d bytes", used, got)
		}
		n.wantHolds(expired, "crashed", "unwritten")
	}, func(o *historystore.Options) { o.MinFree, o.MaxSize = minFree, 16<<20 })
}

func TestCorruptSegmentLeavesGap(t *testing.T) {
	for name, corrupt := range map[string]func([]byte) []byte{
		"flipped bit":  func(b []byte) []byte { b[len(b)/2] ^= 1; return b },
		"truncated":    func(b []byte) []byte { return b[:len(b)/2] },
		"empty":        func([]byte) []byte { return nil },
		"newer format": func(b []byte) []byte { b[3]++; return b },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, n *node) {
				var ends []time.Time
				for range 9 {
					n.hold("a", 2*time.Second, locktable.Expired)
					ends = append(ends, time.Now())
				}
				n.sleep(time.Second)
				n.fs.rewrite(n.fs.files("notable")[0], corrupt)
				got := n.query(all)
				found := make(map[int64]bool)
				for _, h := range got.Holds {
					found[h.Ended.UnixNano()] = true
				}
				for _, end := range ends {
					if !found[end.UnixNano()] && got.Covers(end) {
						t.Errorf("hold that ended at %v is missing, but coverage is %v", end, got.Coverage)
					}
				}
				if errs := n.store.Stats().Errors; len(got.Holds) == len(ends) || errs != 1 {
					t.Errorf("got %d holds and %d errors, want missing holds and 1 error", len(got.Holds), errs)
				}
				n.hold("b", time.Second, locktable.Expired)
				n.stop()
				n.wantLog("history file is corrupt")
				n.open()
				n.wantHolds(historystore.Query{Name: "b"}, "b")
			})
		})
	}
}

func TestDirFS(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "history")
	inBubble(t, func(t *testing.T, n *node) {
		n.hold("deleted", time.Second, locktable.Expired)
		n.sleep(2 * time.Second)
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		n.hold("a", time.Second, locktable.Expired)
		n.sleep(10 * time.Second)
		n.stop()
		foreign := filepath.Join(dir, "notes.txt")
		err := errors.Join(os.WriteFile(foreign, nil, 0o600),
			os.Mkdir(filepath.Join(dir, "busy-0000000099.hist"), 0o700),
			os.WriteFile(filepath.Join(dir, "clock-0000000098.hist"), []byte("garbage"), 0o600))
		if err != nil {
			t.Fatal(err)
		}
		n.open()
		n.hold("b", time.Second, locktable.Released)
		n.sleep(10 * time.Second)
		n.stop()
		n.open()
		n.wantHolds(all, "a", "b")
		if _, err := os.Stat(foreign); err != nil {
			t.Errorf("foreign file: %v", err)
		}
	}, func(o *historystore.Options) { o.FS = historystore.DirFS(dir) })
}
