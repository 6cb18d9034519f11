package checkpoint

import "github.com/lockd/lockd/internal/platform/diskspace"

// LargeVolume is the volume size in bytes above which the [VolumeLimits] are constant.
const LargeVolume = 2 << 30

// memTableLogBytes is the maximum size of Badger's memtable log: a full memtable and one more
// transaction.
const memTableLogBytes = memTableBytes + 2<<20

// VolumeLimits contains the disk usage limits that scale with the size of a node's data volume. All
// values are in bytes.
type VolumeLimits struct {
	MinFree  uint64 // default free space below which the node rejects requests that add state
	Reserve  uint64 // free space that a checkpoint write requires; less than MinFree
	MaxState uint64 // largest state that can always be compacted; 0 on a large volume

	MaxGarbage   int   // size of obsolete checkpoint data that triggers a compaction
	SegmentBytes int64 // size of a WAL segment
	LogRetained  int   // amount of log retained for lagging followers
	LogPerBackup int64 // amount of log that a sole voter writes between checkpoint backups
}

// LimitsFor returns the limits for the volume that contains dir, which need not exist yet. It
// returns the limits of a large volume if dir is "" or the size is unavailable.
func LimitsFor(dir string) VolumeLimits {
	size, err := diskspace.Total(dir)
	if err != nil || size == 0 { // some virtual file systems report no size
		size = LargeVolume
	}
	return LimitsForSize(size)
}

// LimitsForSize returns the limits for a volume of the given size in bytes.
func LimitsForSize(volume uint64) VolumeLimits {
	const (
		mib = 1 << 20
		// Badger's memtable has a fixed size, and one write may create both a log and a table.
		minReserve = memTableLogBytes + memTableBytes + 2*mib
		// overhead is the disk space that a node needs even with an empty state: the minimum free
		// space, the memtable's log and table, and the WAL.
		overhead = 48 * mib
	)
	size := min(volume, LargeVolume)
	l := VolumeLimits{
		MinFree:      max(size/4, minReserve+4*mib),
		Reserve:      max(size/16, minReserve),
		MaxGarbage:   int(max(size/64, mib)),
		SegmentBytes: int64(max(size/128/mib, 1) * mib),
		LogRetained:  int(max(size/32, mib)),
		LogPerBackup: 256 * mib,
	}
	if size < LargeVolume {
		// The disk may hold up to five times the size of the state: two for the store with its
		// obsolete data, one for the output of a compaction and two for backups. A state above
		// MaxState could leave too little space for compaction.
		l.MaxState = (max(size, overhead+8*mib) - overhead) / 8
		l.LogPerBackup = int64(l.MaxState)
	}
	return l
}
