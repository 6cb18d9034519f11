package nodestore

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/memlog"
)

// Memory is an in-memory [Store]. The zero value is an empty store. Its contents survive Close.
type Memory struct {
	syncTimer
	syncDelay  atomic.Int64 // a time.Duration
	readDelay  atomic.Int64 // a time.Duration
	entryDelay atomic.Int64 // a time.Duration

	mu     sync.Mutex // guards the fields below
	id     Identity
	former FormerMembers
	media  checkpoint.Media
	log    *memlog.Log
	inUse  bool
}

var _ Store = (*Memory)(nil)

// Open locks the store, as [OpenDir] locks a data directory. It returns [ErrDataDirInUse] if the
// store is already open.
func (m *Memory) Open() (Store, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.inUse {
		return nil, ErrDataDirInUse
	}
	m.inUse = true
	return m, nil
}

// Load implements Store.
func (m *Memory) Load() (Identity, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.id, nil
}

// Save implements Store.
func (m *Memory) Save(id Identity) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.id = id
	return nil
}

// LoadFormerMembers implements Store.
func (m *Memory) LoadFormerMembers() (FormerMembers, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.former, nil
}

// SaveFormerMembers implements Store.
func (m *Memory) SaveFormerMembers(f FormerMembers) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.former = f
	return nil
}

// WasMemberOf implements Store. A Memory cannot be emptied.
func (*Memory) WasMemberOf(string) bool { return false }

// OpenCheckpoint implements Store.
func (m *Memory) OpenCheckpoint(id Identity, _ *slog.Logger) (checkpoint.Store, error) {
	if id.isDiscovering() {
		m.media = checkpoint.Media{}
	}
	return checkpoint.OpenMemory(&m.media), nil
}

// OpenLog implements Store.
func (m *Memory) OpenLog(id Identity) (raft.Storage, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !id.Bootstrapped || m.log == nil {
		m.log = memlog.New()
	} else {
		m.log = m.log.Reopen()
	}
	return delayedLog{m.log, m}, nil
}

// SetSyncDelay sets the time that each later write to the log takes.
func (m *Memory) SetSyncDelay(delay time.Duration) { m.syncDelay.Store(int64(delay)) }

// SetReadDelay sets the time that each later read from the log takes.
func (m *Memory) SetReadDelay(delay time.Duration) { m.readDelay.Store(int64(delay)) }

// SetEntryDelay sets the time that each entry adds to a later write.
func (m *Memory) SetEntryDelay(delay time.Duration) { m.entryDelay.Store(int64(delay)) }

type delayedLog struct {
	*memlog.Log
	store *Memory
}

// Write implements raft.Storage.
func (l delayedLog) Write(ws []raft.Write) error {
	l.store.startWrite(0)
	time.Sleep(time.Duration(l.store.syncDelay.Load()))
	l.store.endWrite()
	for _, w := range ws {
		time.Sleep(time.Duration(int64(len(w.Entries)) * l.store.entryDelay.Load()))
	}
	return l.Log.Write(ws)
}

// Read implements raft.Storage.
func (l delayedLog) Read(lo, hi raft.Index, maxBytes int) ([]raft.Entry, error) {
	time.Sleep(time.Duration(l.store.readDelay.Load()))
	return l.Log.Read(lo, hi, maxBytes)
}

// Close implements Store.
func (m *Memory) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.inUse = false
	return nil
}
