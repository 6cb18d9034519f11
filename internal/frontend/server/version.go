package server

import (
	"fmt"
	"strings"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
)

// fit refuses a command that needs a newer cluster version: nodes of older builds could not apply it. What a request can do without is left out.
func (s *Server) fit(cmd locktable.Command) *verdict {
	version := s.version.Load()
	if locktable.Needs(cmd) <= version {
		return nil
	}
	if a, ok := cmd.(*locktable.Acquire); ok {
		a.Parent = 0
		if a.Count == 1 {
			a.Count = 0
		}
		if locktable.Needs(a) <= version {
			return nil
		}
	}
	text := fmt.Sprintf("this needs cluster version %d, and the cluster has version %d", locktable.Needs(cmd), version)
	if s.o.VersionHeldBy == nil {
		return refusal(wire.Unsupported, 0, text)
	}
	by := s.o.VersionHeldBy()
	if len(by) == 0 { // it is raised in a moment
		return refusal(wire.Overloaded, patience, text)
	}
	return refusal(wire.Unsupported, 0, text+", held back by "+strings.Join(by, "; "))
}
