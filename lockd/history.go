package lockd

import (
	"cmp"
	"fmt"
	"math"
	"path/filepath"
	"time"

	"github.com/lockd/lockd/internal/platform/diskspace"
	"github.com/lockd/lockd/internal/storage/historystore"
	"github.com/lockd/lockd/internal/storage/nodestore"
)

// Defaults and limits of the lock history.
const (
	DefaultHistoryRetention = 7 * 24 * time.Hour
	DefaultHistoryMaxSize   = 256 << 20
	// HistoryOff is the value of Config.HistoryRetention that turns the durable history off.
	HistoryOff time.Duration = -1

	minHistoryRetention = time.Minute
	maxHistoryRetention = 3650 * 24 * time.Hour
	memoryHistorySize   = 16 << 20 // default size for an in-memory node
)

func (c *Config) checkHistory() error {
	if r := c.HistoryRetention; r != HistoryOff && (r < minHistoryRetention || r > maxHistoryRetention) {
		return fmt.Errorf("HistoryRetention %v must be between 1 minute and 3650 days", r)
	}
	if c.HistoryMaxSize != 0 && c.HistoryMaxSize < historystore.MinSize {
		return fmt.Errorf("HistoryMaxSize of %d bytes is below the minimum of 1MiB", c.HistoryMaxSize)
	}
	return nil
}

// openHistory returns the node's durable history, or nil if it is turned off. It does not wait for
// the disk. The argument is nil unless the node is about to create a cluster from old data.
func (c *Config) openHistory(restored *nodestore.RestoreInfo) *historystore.Store {
	if c.HistoryRetention == HistoryOff {
		return nil
	}
	opts := historystore.Options{Retention: c.HistoryRetention, Logger: c.Logger}
	if restored != nil {
		opts.RestoredFrom = restored.SavedAt
	}
	size := uint64(DefaultHistoryMaxSize)
	if c.Memory {
		opts.FS, size = cmp.Or(c.Disk, &MemoryDisk{}).historyFS(), memoryHistorySize
	} else {
		opts.FS = historystore.DirFS(filepath.Join(c.DataDir, nodestore.HistoryDir))
		if volume, err := diskspace.Total(c.DataDir); err == nil && volume > 0 {
			size = max(min(size, volume/16), historystore.MinSize)
		}
		// The margin makes the history shrink before the node has to reject requests.
		limits := c.volumeLimits()
		opts.MinFree = int64(min(max(c.MinFree, limits.Reserve), math.MaxInt64/2) + limits.Reserve/2)
	}
	opts.MaxSize = int64(min(cmp.Or(c.HistoryMaxSize, size), math.MaxInt64))
	return historystore.Open(opts)
}
