package cluster

import (
	"maps"
	"slices"
	"strings"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/lockd/nodetypes"
)

// checkSettings warns about each setting that differs between the members that report it. reports
// contains the available reports by member ID.
func checkSettings(servers []nodetypes.ServerHealth, reports map[string]*peers.NodeReport) []nodetypes.HealthWarning {
	settings := map[string]nodesByValue{}
	for _, s := range servers {
		if reports[s.ID] == nil {
			continue
		}
		for key, value := range reports[s.ID].Settings {
			if settings[key] == nil {
				settings[key] = nodesByValue{}
			}
			settings[key][value] = append(settings[key][value], s.Name)
		}
	}
	var warnings []nodetypes.HealthWarning
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		if len(settings[key]) > 1 {
			warnings = append(warnings, nodetypes.HealthWarning{
				Check: "settings", Message: key + " differs: " + settings[key].String(),
				Advice: "use the same value on these nodes, and restart the changed nodes one at a time",
			})
		}
	}
	return warnings
}

// nodesByValue maps each value of a setting to the names of the nodes that have it.
type nodesByValue map[string][]string

// String returns a text such as "false on n3; true on n1, n2".
func (nodes nodesByValue) String() string {
	var parts []string
	for _, value := range slices.Sorted(maps.Keys(nodes)) {
		parts = append(parts, value+" on "+strings.Join(nodes[value], ", "))
	}
	return strings.Join(parts, "; ")
}
