package faultfs

import (
	"path"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"golang.org/x/sys/unix"

	"github.com/lockd/lockd/internal/test/testdisk"
)

// unmountTimeout is how long cleanup waits for all files in the directory to be closed.
const unmountTimeout = 20 * time.Second

// Call identifies a file system operation.
type Call int

// The operations that a Fault can affect. Writeback of a memory mapping counts as Write.
const (
	Write Call = iota
	Sync
	Read
	Rename // Fault.File matches the new name
	Create // use EMFILE to simulate running out of descriptors
)

// Fault describes which calls fail and how. At least one of Error, Delay and Flip must be set.
//
// The kernel may split one write into several calls. If any call except the first fails, the
// process sees a short write and then writes the remaining data.
type Fault struct {
	Call  Call
	File  string // path.Match pattern relative to FS.Dir; empty matches every file
	After int    // number of matching calls to let through first
	Times int    // number of calls to affect; 0 means unlimited

	Error syscall.Errno // error to return
	Torn  int           // Write with Error: bytes to write before failing
	Delay time.Duration // added latency
	Flip  int64         // Read: file offset at which to flip a bit; 0 means none
}

// Injected is an active Fault.
type Injected struct {
	fault    Fault
	firstHit chan struct{} // closed on the first hit

	matches, hits int // guarded by FS.mu
}

// Hit returns a channel that is closed when the fault first affects a call.
func (i *Injected) Hit() <-chan struct{} { return i.firstHit }

// FS is a mounted file system that injects faults. It is safe for concurrent use.
type FS struct {
	Dir string

	mu     sync.Mutex // guards faults
	faults []*Injected
}

// Mount exposes backingDir at FS.Dir until the test ends. Processes that use the directory must
// exit before then.
func Mount(t testing.TB, backingDir string) *FS {
	t.Helper()
	testdisk.RequireRoot(t)
	var s syscall.Stat_t
	if err := syscall.Stat(backingDir, &s); err != nil {
		t.Fatal(err)
	}
	f := &FS{Dir: t.TempDir()}
	data := &fs.LoopbackRoot{Path: backingDir, Dev: s.Dev}
	root := &node{RootData: data, fs: f}
	data.RootNode = root
	server, err := fs.Mount(f.Dir, root,
		&fs.Options{DirectMount: true, FsName: "faultfs", MaxWrite: 1 << 20})
	if err != nil {
		t.Fatalf("mount FUSE file system: %v", err)
	}
	t.Cleanup(func() {
		f.Heal()
		// Unmount lazily, because the kernel closes a killed process's files with a delay.
		if err := unix.Unmount(f.Dir, unix.MNT_DETACH); err != nil {
			t.Errorf("unmount: %v", err)
			return
		}
		done := make(chan struct{})
		go func() {
			server.Wait()
			close(done)
		}()
		timeout := time.NewTimer(unmountTimeout)
		defer timeout.Stop()
		select {
		case <-done:
		case <-timeout.C:
			t.Errorf("%s is still in use %v after the test ended", f.Dir, unmountTimeout)
		}
	})
	return f
}

// Inject activates a fault until Heal is called. If several faults match a call, the fault that
// was injected first applies.
func (f *FS) Inject(fault Fault) *Injected {
	f.mu.Lock()
	defer f.mu.Unlock()
	i := &Injected{fault: fault, firstHit: make(chan struct{})}
	f.faults = append(f.faults, i)
	return i
}

// Heal removes all faults.
func (f *FS) Heal() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.faults = nil
}

// Hits returns the number of calls that a fault has affected.
func (f *FS) Hits(i *Injected) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return i.hits
}

// match returns the fault that applies to a call, or the zero Fault if there is none.
func (f *FS) match(call Call, file string) Fault {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, i := range f.faults {
		if i.fault.Call != call {
			continue
		}
		if matched, err := path.Match(i.fault.File, file); i.fault.File != "" && (err != nil || !matched) {
			continue
		}
		i.matches++
		if i.matches <= i.fault.After || (i.fault.Times > 0 && i.hits >= i.fault.Times) {
			continue
		}
		i.hits++
		if i.hits == 1 {
			close(i.firstHit)
		}
		return i.fault
	}
	return Fault{}
}

// wait sleeps for the fault's delay. It ignores interrupts, because Go programs signal themselves
// routinely.
func (f Fault) wait() {
	if f.Delay > 0 {
		<-time.NewTimer(f.Delay).C
	}
}
