package lockd

import (
	"github.com/lockd/lockd/internal/storage/historystore"
	"github.com/lockd/lockd/internal/storage/nodestore"
)

// MemoryDisk holds the data of an in-memory node, so that a later Server with the same Config.Disk
// can restart from it. The data lasts until the process exits. The zero value is an empty disk. A
// MemoryDisk must not be used by two Servers at the same time.
type MemoryDisk struct {
	store   nodestore.Memory
	history historystore.FS // nil until a node uses it
}

func (d *MemoryDisk) historyFS() historystore.FS {
	if d.history == nil {
		d.history = new(historystore.MemoryFS)
	}
	return d.history
}
