package peers

import (
	"fmt"

	"github.com/lockd/lockd/internal/locktable"
)

// CheckVersion returns an error if the node does not support the given cluster version, or is
// configured not to use it.
func (i *NodeInfo) CheckVersion(version uint64) error {
	switch supported := max(i.MaxSupportedVersion, locktable.VersionFirst); {
	case supported < version:
		return fmt.Errorf("build %s supports cluster versions up to %d", i.Version, supported)
	case i.MaxAllowedVersion != 0 && i.MaxAllowedVersion < version:
		return fmt.Errorf("configured to stay at cluster version %d", i.MaxAllowedVersion)
	}
	return nil
}

// NewUpgradeError returns the error for a cluster that the described members keep below
// [locktable.MinVersion].
func NewUpgradeError(blockers string) error {
	return fmt.Errorf("this release needs cluster version %d, which other nodes prevent (%s): "+
		"upgrade through 0.5.0 without --max-cluster-version, or stop all nodes and start them with this release",
		locktable.MinVersion, blockers)
}
