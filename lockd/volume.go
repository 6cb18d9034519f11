package lockd

import (
	"cmp"

	"github.com/lockd/lockd/internal/cluster/budget"
	"github.com/lockd/lockd/internal/platform/diskspace"
	"github.com/lockd/lockd/internal/storage/checkpoint"
)

// DefaultMinFreeFor returns the default of Config.MinFree for a data directory, which need not
// exist yet. The default is a quarter of the size of the directory's volume, but at least 24 MiB
// and at most [DefaultMinFree].
func DefaultMinFreeFor(dataDir string) uint64 { return checkpoint.LimitsFor(dataDir).MinFree }

// volumeLimits returns the limits that scale with the size of the data volume.
func (c *Config) volumeLimits() checkpoint.VolumeLimits { return checkpoint.LimitsFor(c.DataDir) }

// maxState returns the state budget in bytes.
func (c *Config) maxState() uint64 {
	volume, _ := diskspace.Total(c.DataDir) // 0 if it is unavailable
	return cmp.Or(c.MaxState, budget.DefaultFor(volume, c.MinFree))
}
