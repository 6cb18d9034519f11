package cluster

import (
	"testing"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/lockd/nodetypes"
)

func TestOnlyReportedSettingsAreCompared(t *testing.T) {
	reports := map[string]*peers.NodeReport{
		"no-settings": {},
		"current":     {Settings: map[string]string{"relay": "on", "heartbeat": "1s"}},
		"later":       {Settings: map[string]string{"relay": "off", "heartbeat": "1s", "new": "1"}},
	}
	var servers []nodetypes.ServerHealth
	for _, name := range []string{"no-report", "no-settings", "current", "later"} {
		servers = append(servers, nodetypes.ServerHealth{ID: name, Name: name})
	}
	const want = "relay differs: off on later; on on current"
	if got := checkSettings(servers, reports); len(got) != 1 || got[0].Message != want {
		t.Errorf("got the warnings %+v, want only %q", got, want)
	}
}
