package nodestore

import (
	"log/slog"
	"sync"

	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/memlog"
)

// Memory is a Store in memory; the zero value is an empty one. It keeps its content when it is closed.
type Memory struct {
	mu    sync.Mutex // guards the fields below
	id    Identity
	media checkpoint.Media
	log   *memlog.Log
	inUse bool
}

var _ Store = (*Memory)(nil)

// Open locks it, as a data directory is locked.
func (h *Memory) Open() (Store, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.inUse {
		return nil, ErrDataDirInUse
	}
	h.inUse = true
	return h, nil
}

// Load implements Store.
func (h *Memory) Load() (Identity, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.id, nil
}

// Save implements Store.
func (h *Memory) Save(id Identity) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.id = id
	return nil
}

// OpenCheckpoint implements Store.
func (h *Memory) OpenCheckpoint(id Identity, _ *slog.Logger) (checkpoint.Store, error) {
	if id.discovers() {
		h.media = checkpoint.Media{}
	}
	return checkpoint.OpenMemory(&h.media), nil
}

// OpenLog implements Store.
func (h *Memory) OpenLog(id Identity) (raft.Storage, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !id.Bootstrapped || h.log == nil {
		h.log = memlog.New()
	} else {
		h.log = h.log.Reopen()
	}
	return h.log, nil
}

// Close implements Store.
func (h *Memory) Close() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.inUse = false
	return nil
}
