package historystore_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/historystore"
	"github.com/lockd/lockd/session"
)

// faultyFS is an in-memory directory with injected faults.
type faultyFS struct {
	historystore.MemoryFS

	mu        sync.Mutex    // guards the fields below
	err       error         // error for List and Append
	hang      chan struct{} // if not nil, List, Read and Append block until it is closed
	capacity  int64         // size of the volume; 0 means unlimited
	reads     int
	bytesRead int64
}

func (f *faultyFS) set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *faultyFS) fault() (err error) {
	var hang chan struct{}
	f.set(func() { hang, err = f.hang, f.err })
	if hang != nil {
		<-hang
	}
	return err
}

func (f *faultyFS) List() ([]historystore.FileInfo, error) {
	if err := f.fault(); err != nil {
		return nil, err
	}
	return f.MemoryFS.List()
}

func (f *faultyFS) Read(name string, offset, size int64) ([]byte, error) {
	_ = f.fault() // only writes fail
	f.set(func() {
		f.reads++
		f.bytesRead += size
	})
	return f.MemoryFS.Read(name, offset, size)
}

func (f *faultyFS) Append(name string, offset int64, data []byte, durable bool) error {
	if err := f.fault(); err != nil {
		return err
	}
	return f.MemoryFS.Append(name, offset, data, durable)
}

func (f *faultyFS) Free() (free int64) {
	if f.set(func() { free = f.capacity }); free == 0 {
		return math.MaxInt64
	}
	return free - f.used()
}

// files returns the files with the given prefix, sorted by name.
func (f *faultyFS) files(prefix string) []historystore.FileInfo {
	files, _ := f.MemoryFS.List()
	slices.SortFunc(files, func(a, b historystore.FileInfo) int { return strings.Compare(a.Name, b.Name) })
	return slices.DeleteFunc(files, func(f historystore.FileInfo) bool { return !strings.HasPrefix(f.Name, prefix) })
}

func (f *faultyFS) used() (total int64) {
	for _, file := range f.files("") {
		total += file.Size
	}
	return total
}

// rewrite replaces the contents of a file.
func (f *faultyFS) rewrite(file historystore.FileInfo, change func([]byte) []byte) {
	data, _ := f.MemoryFS.Read(file.Name, 0, file.Size)
	_ = f.Remove(file.Name)
	_ = f.MemoryFS.Append(file.Name, 0, change(slices.Clone(data)), false)
}

type entry struct {
	historystore.Position
	events []locktable.Event
}

// node drives a Store as a lockd node does. It must be used in a synctest bubble.
type node struct {
	t     *testing.T
	fs    *faultyFS
	opts  historystore.Options
	logs  bytes.Buffer
	store *historystore.Store

	position   historystore.Position // last committed entry
	termStart  time.Time             // wall-clock time at which the cluster time was termClock
	termClock  time.Duration
	log        []entry
	applied    int // number of entries of log that were applied
	isOffline  bool
	isFollower bool
	wallOffset time.Duration // error of the wall clock when an entry is applied
	token      uint64
	followers  []*node // nodes that receive the entries of this one
}

func inBubble(t *testing.T, test func(t *testing.T, n *node), options ...func(*historystore.Options)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := &node{t: t, fs: new(faultyFS), termStart: time.Now()}
		n.position = historystore.Position{Incarnation: [16]byte{1}, Index: 1, Term: 1}
		n.log, n.applied = []entry{{Position: n.position}}, 1
		n.opts = historystore.Options{
			FS: n.fs, Retention: 7 * 24 * time.Hour, MaxSize: 256 << 20,
			Logger: slog.New(slog.NewTextHandler(&n.logs, nil)),
		}
		for _, option := range options {
			option(&n.opts)
		}
		n.open()
		n.sleep(time.Second)
		defer func() {
			for _, running := range n.members() {
				running.store.Close()
			}
		}()
		test(t, n)
	})
}

func smallStore(o *historystore.Options) { o.MaxSize = historystore.MinSize }

// open starts a store whose lock table is at the last applied entry, and catches up.
func (n *node) open() {
	n.store = historystore.Open(n.opts)
	n.store.SkipTo(n.log[n.applied-1].Position)
	n.reconnect()
}

func (n *node) reconnect() {
	n.isOffline = false
	for _, e := range n.log[n.applied:] {
		n.store.Apply(e.Position, e.events, time.Now(), false)
	}
	n.applied = len(n.log)
	n.sleep(0)
}

// installSnapshot catches up without the entries that n has missed.
func (n *node) installSnapshot() {
	n.applied = len(n.log)
	n.store.SkipTo(n.position)
	n.reconnect()
}

func (n *node) stop() {
	n.store.Close()
	n.isOffline = true
}

// crash stops the store without its final write.
func (n *node) crash() {
	n.fs.set(func() { n.fs.err = errDisk })
	n.stop()
	n.fs.set(func() { n.fs.err = nil })
}

func (n *node) sleep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
	for _, member := range n.members() {
		if !member.isOffline {
			member.store.Confirm(n.position.Index, time.Now())
		}
	}
}

func (n *node) members() []*node { return append([]*node{n}, n.followers...) }

func (n *node) clock() time.Duration { return n.termClock + time.Since(n.termStart) }

// elect starts a new term. Cluster time continues from the last entry.
func (n *node) elect() {
	n.termStart, n.termClock = time.Now(), n.position.Clock
	n.position.Term++
	n.commit()
	n.sleep(time.Millisecond)
}

func (n *node) commit(events ...locktable.Event) {
	n.position.Index++
	n.position.Clock = n.clock()
	for _, member := range n.members() {
		member.position, member.log = n.position, append(member.log, entry{n.position, events})
		if !member.isOffline {
			member.store.Apply(n.position, events, time.Now().Add(member.wallOffset), !member.isFollower)
			member.applied = len(member.log)
		}
	}
}

var testSession = session.Ref{ID: session.ID([]byte("a private secret")).Private(), Index: 7}

// acquire starts a hold and returns its event.
func (n *node) acquire(name string) locktable.Event {
	n.token++
	e := locktable.Event{
		Kind: locktable.HoldStarted, Name: name, At: n.clock(), Since: n.clock(), Token: n.token,
		Session: testSession, Mode: locktable.Exclusive,
	}
	n.commit(e)
	return e
}

func (n *node) end(e locktable.Event, reason locktable.EndReason) {
	e.Kind, e.At, e.How, e.Waited = locktable.HoldEnded, n.clock(), reason, 0
	n.commit(e)
}

// hold records a hold that lasts d.
func (n *node) hold(name string, d time.Duration, reason locktable.EndReason) {
	e := n.acquire(name)
	n.sleep(d)
	n.end(e, reason)
}

// flood records short holds with 1 KiB of metadata on distinct names.
func (n *node) flood(count int) {
	metadata := make([]byte, 1024)
	for i := range count {
		e := n.acquire(fmt.Sprintf("jobs/order-%d", n.token))
		e.Metadata = metadata
		n.end(e, locktable.Released)
		if i%100 == 99 {
			n.sleep(100 * time.Millisecond)
		}
	}
}

func (n *node) query(q historystore.Query) historystore.Result {
	n.t.Helper()
	result, err := n.store.Query(n.t.Context(), q)
	if err != nil {
		n.t.Fatalf("Query(%+v): %v", q, err)
	}
	return result
}

func (n *node) wantHolds(q historystore.Query, want ...string) {
	n.t.Helper()
	var got []string
	for _, h := range n.query(q).Holds {
		got = append(got, h.Name)
	}
	if !slices.Equal(got, want) {
		n.t.Errorf("Query(%+v): got holds %q, want %q", q, got, want)
	}
}

func (n *node) wantCovered(q historystore.Query, at time.Time, want bool) {
	n.t.Helper()
	if result := n.query(q); result.Covers(at) != want {
		n.t.Errorf("Query(%+v): coverage %v includes %v: got %t, want %t", q, result.Coverage, at, !want, want)
	}
}

// wantLog checks the log. The store must be closed.
func (n *node) wantLog(messages ...string) {
	n.t.Helper()
	for _, message := range messages {
		if !strings.Contains(n.logs.String(), message) {
			n.t.Errorf("log does not contain %q:\n%s", message, &n.logs)
		}
	}
}

var (
	all     = historystore.Query{}
	expired = historystore.Query{EndReasons: []locktable.EndReason{locktable.Expired}}
)
