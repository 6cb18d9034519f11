package rafttest

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"syscall"

	"github.com/lockd/lockd/raft/wal"
)

// sectorBytes is the size of an atomic write to a Disk.
const sectorBytes = 512

// ErrPowerCut is the error of every Disk operation after a scheduled power cut, until Crash or
// Resume is called.
var ErrPowerCut = errors.New("rafttest: power cut")

// Disk is an in-memory wal.FS that simulates power loss and I/O errors. It provides only the
// weakest guarantees of a real file system. After a power cut, each unsynced sector and each
// unsynced directory change independently survives or is lost. The outcome is determined by the
// seed and the sequence of calls. A Disk is safe for concurrent use.
type Disk struct {
	mu   sync.Mutex
	rand *rand.Rand
	// names maps the current file names to their files.
	names map[string]*diskFile
	// durableNames is the value of names at the last directory sync.
	durableNames   map[string]*diskFile
	pendingChanges []dirChange
	epoch          int // incremented on each restart, which closes all files

	ops        int
	cutAt      int // operation at which power is lost; 0 means never
	powerOff   bool
	syncs      int
	failSyncAt int   // number of the sync that fails; 0 means none
	capacity   int64 // in bytes; 0 means unlimited
	usedBytes  int64 // allocated bytes
	calls      int
	callFault  callFault
}

// callFault is a range of calls that fail because the operating system is out of a resource.
type callFault struct {
	from, to int // half-open range of call numbers
	err      syscall.Errno
	epoch    int // the fault ends when the process restarts
}

// dirChange is an unsynced directory change. It is a creation if from is empty, a removal if to is
// empty, and otherwise a rename.
type dirChange struct {
	from, to string
	file     *diskFile
}

// diskFile holds the cached and the durable contents of a file. They differ only in the dirty
// extents.
type diskFile struct {
	cached       []byte
	durable      []byte
	dirtyExtents []extent
	sectors      int64 // number of allocated sectors
}

// extent is a range of dirty sectors. It is marked lost when a sync fails, after which later syncs
// skip it.
type extent struct {
	from, to int64
	lost     bool
}

// NewDisk returns an empty disk.
func NewDisk(seed uint64) *Disk {
	return &Disk{
		rand:         rand.New(rand.NewPCG(seed, 0)),
		names:        map[string]*diskFile{},
		durableNames: map[string]*diskFile{},
	}
}

// Ops returns the number of operations that have modified or synced the disk. CutAt counts the same
// operations.
func (d *Disk) Ops() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.ops
}

// Calls returns the number of calls to the disk and its files. FailCalls counts the same calls.
func (d *Disk) Calls() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.calls
}

// Syncs returns the number of file syncs. FailSync counts the same syncs.
func (d *Disk) Syncs() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.syncs
}

// CutAt schedules a power cut during the nth operation from now, where 1 is the next operation.
func (d *Disk) CutAt(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cutAt = d.ops + n
}

// FailSync makes the nth file sync from now fail with EIO. As on Linux, the next sync succeeds
// without writing the lost data, and reads keep returning that data until Crash is called.
func (d *Disk) FailSync(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failSyncAt = d.syncs + n
}

// FailCalls simulates running out of file descriptors or memory. Starting with the nth call from
// now, the given number of calls fail with err and have no effect. EMFILE and ENFILE affect only
// the calls that open a file. The fault ends when the process restarts.
func (d *Disk) FailCalls(n, calls int, err syscall.Errno) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.callFault = callFault{d.calls + n, d.calls + n + calls, err, d.epoch}
}

// countCall counts a call and returns an error if FailCalls has scheduled the call to fail.
func (d *Disk) countCall(op string, opensFile bool) error {
	d.calls++
	fault := d.callFault
	if fault.epoch != d.epoch || d.calls < fault.from || d.calls >= fault.to ||
		(!opensFile && (fault.err == syscall.EMFILE || fault.err == syscall.ENFILE)) {
		return nil
	}
	return &os.PathError{Op: op, Path: "disk", Err: fault.err}
}

// SetCapacity limits the size of the disk in bytes. Writes that exceed it fail with ENOSPC. Zero
// means unlimited.
func (d *Disk) SetCapacity(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.capacity = bytes
}

// Used returns the number of allocated bytes.
func (d *Disk) Used() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.usedBytes
}

// FlipBit inverts one bit in both the cached and the durable contents of a file. Bits are numbered
// from the start of the file.
func (d *Disk) FlipBit(name string, bit int64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := d.names[name]
	if f == nil || bit/8 >= int64(len(f.cached)) {
		return fmt.Errorf("rafttest: bit %d is out of range for %s", bit, name)
	}
	f.cached[bit/8] ^= 1 << (bit % 8)
	if bit/8 < int64(len(f.durable)) {
		f.durable[bit/8] ^= 1 << (bit % 8)
	}
	return nil
}

// Contents returns a copy of the current contents of a file, or nil if the file does not exist.
func (d *Disk) Contents(name string) []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	if f := d.names[name]; f != nil {
		return slices.Clone(f.cached)
	}
	return nil
}

// Kill simulates a process exit. It closes all open files and keeps all written data, including
// unsynced data.
func (d *Disk) Kill() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.epoch++
}

// Resume treats the failure that was scheduled with CutAt as a process crash instead of a power
// cut, and makes the Disk usable again. Unsynced data is kept.
func (d *Disk) Resume() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.epoch++
	d.powerOff, d.cutAt = false, 0
}

// Crash simulates a power cut and a restart. Each unsynced sector and directory change is randomly
// kept or lost.
func (d *Disk) Crash() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.epoch++
	d.powerOff = false
	d.cutAt = 0
	d.failSyncAt = 0
	for _, c := range d.pendingChanges {
		if d.rand.IntN(2) == 0 {
			c.apply(d.durableNames)
		}
	}
	d.pendingChanges = nil
	// A file can appear under two names, so visit each file once. Sorting the names keeps the
	// random draws deterministic.
	all := maps.Clone(d.names)
	maps.Copy(all, d.durableNames)
	visited := map[*diskFile]bool{}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if f := all[name]; !visited[f] {
			f.crash(d.rand)
			visited[f] = true
		}
	}
	d.names = maps.Clone(d.durableNames)
	d.usedBytes = 0
	for _, f := range d.names {
		d.usedBytes += f.sectors * sectorBytes
	}
}

// apply applies c to names. It does nothing if c depends on an earlier change that was lost.
func (c dirChange) apply(names map[string]*diskFile) {
	switch {
	case c.from == "":
		names[c.to] = c.file
	case names[c.from] != c.file:
	case c.to == "":
		delete(names, c.from)
	default:
		delete(names, c.from)
		names[c.to] = c.file
	}
}

func (f *diskFile) crash(r *rand.Rand) {
	for _, e := range f.dirtyExtents {
		for s := e.from; s < e.to; s++ {
			if r.IntN(2) == 0 && !e.lost {
				f.persist(s, s+1)
			}
		}
	}
	f.dirtyExtents = nil
	f.cached = slices.Clone(f.durable)
	f.sectors = sectorCount(int64(len(f.cached)))
}

// persist makes the sectors in [from, to) durable.
func (f *diskFile) persist(from, to int64) {
	end := min(to*sectorBytes, int64(len(f.cached)))
	if n := end - int64(len(f.durable)); n > 0 {
		f.durable = append(f.durable, make([]byte, n)...)
	}
	copy(f.durable[from*sectorBytes:end], f.cached[from*sectorBytes:end])
}

func sectorCount(bytes int64) int64 { return (bytes + sectorBytes - 1) / sectorBytes }

// countOp counts an operation and returns ErrPowerCut if the power is off. The operation during
// which the power fails may still take effect.
func (d *Disk) countOp() error {
	if d.powerOff {
		return ErrPowerCut
	}
	d.ops++
	if d.ops == d.cutAt {
		d.powerOff = true
		return ErrPowerCut
	}
	return nil
}

func (d *Disk) changeDir(c dirChange) error {
	wasOff := d.powerOff
	err := d.countOp()
	if wasOff {
		return err
	}
	c.apply(d.names)
	d.pendingChanges = append(d.pendingChanges, c)
	return err
}

// Open opens a file for reading and writing. If create is true, the file is created and must not
// already exist.
func (d *Disk) Open(name string, create bool) (wal.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.countCall("open", true); err != nil {
		return nil, err
	}
	f := d.names[name]
	switch {
	case !create && f == nil:
		return nil, fmt.Errorf("open %s: %w", name, os.ErrNotExist)
	case create && f != nil:
		return nil, fmt.Errorf("create %s: %w", name, os.ErrExist)
	case create:
		f = &diskFile{}
		if err := d.changeDir(dirChange{to: name, file: f}); err != nil {
			return nil, err
		}
	case d.powerOff:
		return nil, ErrPowerCut
	}
	return &diskHandle{disk: d, file: f, epoch: d.epoch}, nil
}

// Rename atomically renames a file.
func (d *Disk) Rename(from, to string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.countCall("rename", false); err != nil {
		return err
	}
	f := d.names[from]
	if f == nil {
		return fmt.Errorf("rename %s: %w", from, os.ErrNotExist)
	}
	return d.changeDir(dirChange{from: from, to: to, file: f})
}

// Remove removes a file.
func (d *Disk) Remove(name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.countCall("remove", false); err != nil {
		return err
	}
	f := d.names[name]
	if f == nil {
		return fmt.Errorf("remove %s: %w", name, os.ErrNotExist)
	}
	if !d.powerOff {
		d.usedBytes -= f.sectors * sectorBytes
		f.sectors = 0
	}
	return d.changeDir(dirChange{from: name, file: f})
}

// List returns the names of all files, sorted.
func (d *Disk) List() ([]string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.countCall("list", true); err != nil {
		return nil, err
	}
	if d.powerOff {
		return nil, ErrPowerCut
	}
	return slices.Sorted(maps.Keys(d.names)), nil
}

// SyncDir makes all directory changes durable.
func (d *Disk) SyncDir() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.countCall("fsync", false); err != nil {
		return err
	}
	if err := d.countOp(); err != nil {
		return err
	}
	d.pendingChanges = nil
	d.durableNames = maps.Clone(d.names)
	return nil
}

// diskHandle is an open file.
type diskHandle struct {
	disk   *Disk
	file   *diskFile
	epoch  int
	closed bool
}

// lock locks the disk and checks that the file is usable. The caller must call unlock even if err
// is not nil.
func (h *diskHandle) lock() (unlock func(), err error) {
	h.disk.mu.Lock()
	switch {
	case h.closed || h.epoch != h.disk.epoch:
		err = os.ErrClosed
	case h.disk.powerOff:
		err = ErrPowerCut
	default:
		err = h.disk.countCall("use", false)
	}
	return h.disk.mu.Unlock, err
}

func (h *diskHandle) ReadAt(p []byte, off int64) (int, error) {
	unlock, err := h.lock()
	defer unlock()
	if err != nil {
		return 0, err
	}
	if off >= int64(len(h.file.cached)) {
		return 0, io.EOF
	}
	n := copy(p, h.file.cached[off:])
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (h *diskHandle) WriteAt(p []byte, off int64) (int, error) {
	unlock, err := h.lock()
	defer unlock()
	if err != nil || len(p) == 0 {
		return 0, err
	}
	n := len(p)
	if need := sectorCount(off+int64(n)) - h.file.sectors; need > 0 {
		if d := h.disk; d.capacity > 0 && d.usedBytes+need*sectorBytes > d.capacity {
			return 0, &os.PathError{Op: "write", Path: "disk", Err: syscall.ENOSPC}
		}
		h.file.sectors += need
		h.disk.usedBytes += need * sectorBytes
	}
	err = h.disk.countOp()
	h.file.write(p, off)
	if err != nil {
		return 0, err
	}
	return n, nil
}

func (f *diskFile) write(p []byte, off int64) {
	if n := off + int64(len(p)) - int64(len(f.cached)); n > 0 {
		f.cached = append(f.cached, make([]byte, n)...)
	}
	copy(f.cached[off:], p)
	e := extent{from: off / sectorBytes, to: sectorCount(off + int64(len(p)))}
	if n := len(f.dirtyExtents); n > 0 && !f.dirtyExtents[n-1].lost && f.dirtyExtents[n-1].to >= e.from &&
		f.dirtyExtents[n-1].from <= e.from {
		f.dirtyExtents[n-1].to = max(f.dirtyExtents[n-1].to, e.to)
		return
	}
	f.dirtyExtents = append(f.dirtyExtents, e)
}

func (h *diskHandle) Sync() error {
	unlock, err := h.lock()
	defer unlock()
	if err != nil {
		return err
	}
	d, f := h.disk, h.file
	d.syncs++
	if err := d.countOp(); err != nil {
		return err
	}
	if d.syncs == d.failSyncAt {
		for i := range f.dirtyExtents {
			f.dirtyExtents[i].lost = true
		}
		return &os.PathError{Op: "fdatasync", Path: "disk", Err: syscall.EIO}
	}
	lost := f.dirtyExtents[:0]
	for _, e := range f.dirtyExtents {
		if e.lost {
			lost = append(lost, e)
		} else {
			f.persist(e.from, e.to)
		}
	}
	f.dirtyExtents = lost
	return nil
}

func (h *diskHandle) Size() (int64, error) {
	unlock, err := h.lock()
	defer unlock()
	return int64(len(h.file.cached)), err
}

func (h *diskHandle) Close() error {
	h.disk.mu.Lock()
	defer h.disk.mu.Unlock()
	h.closed = true
	return nil
}
