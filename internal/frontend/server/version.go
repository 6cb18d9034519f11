package server

import (
	"fmt"
	"strings"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
)

// ClusterVersion returns the cluster version that this node has applied. It acquires no mutex.
func (s *Server) ClusterVersion() uint64 { return s.version.Load() }

// checkVersionKnown rejects commands while the version that this node has applied may be far behind
// the cluster's. The node would otherwise drop fields and options that the cluster supports.
func (s *Server) checkVersionKnown() *result {
	if s.version.Load() >= locktable.MaxVersion || s.opts.HasCaughtUp == nil || s.opts.HasCaughtUp() {
		return nil
	}
	return rejection(wire.NoLeader, noLeaderRetryAfter, "the node has started, but has not caught up with a leader")
}

// checkVersion rejects a command that needs a newer cluster version, because older nodes could not
// apply it. Before it rejects an Acquire, it clears the fields that can be dropped safely (the
// parent hold, and a slot count of 1) and checks again.
func (s *Server) checkVersion(cmd locktable.Command) *result {
	version := s.version.Load()
	if locktable.RequiredVersion(cmd) <= version {
		return nil
	}
	if a, ok := cmd.(*locktable.Acquire); ok {
		a.Parent = 0
		if a.Count == 1 {
			a.Count = 0
		}
		if locktable.RequiredVersion(a) <= version {
			return nil
		}
	}
	return s.versionRejection(locktable.RequiredVersion(cmd), version)
}

// versionRejection returns the result of a request that requires a newer cluster version.
func (s *Server) versionRejection(required, version uint64) *result {
	text := fmt.Sprintf("request requires cluster version %d, but the cluster is at version %d", required, version)
	if s.opts.UpgradeBlockers == nil {
		return rejection(wire.Unsupported, 0, text)
	}
	blockers := s.opts.UpgradeBlockers()
	if len(blockers) == 0 { // the upgrade is imminent, so the client should retry
		return rejection(wire.Overloaded, overloadRetryAfter, text)
	}
	return rejection(wire.Unsupported, 0, text+"; the upgrade is blocked by "+strings.Join(blockers, "; "))
}
