package main

import (
	"strings"
	"testing"

	"github.com/lockd/lockd/bench/internal/rig"
)

func TestProxiedNodesAdvertiseOnlyTheirProxies(t *testing.T) {
	nodes := []*rig.Node{{Client: "proxy:1", Peer: "proxy:2", ProxiedClient: "direct:1", ProxiedPeer: "direct:2"}}
	for _, s := range []system{lockd, etcd} {
		args := s.args(nodes, 0)
		for _, arg := range args {
			wrongHost := "direct:"
			if strings.HasPrefix(arg, "--listen-") {
				wrongHost = "proxy:"
			}
			if strings.Contains(arg, wrongHost) {
				t.Errorf("%s has the argument %s", s.name, arg)
			}
		}
		if !strings.Contains(strings.Join(args, " "), "--advertise-client") {
			t.Errorf("%s advertises its listen address to clients: %v", s.name, args)
		}
	}
}

func TestDelayedPairsRejectABypassedProxy(t *testing.T) {
	const fastWorker = `read job; echo '{}'; echo '{"Window": 7000000, "P50": 7000000, "Grants": [1]}'`
	j := job{Command: []string{"sh", "-c", fastWorker}}
	if _, err := measureDelayedPairs(t.Context(), j, 3); err != nil {
		t.Errorf("3 round trips in 7 ms: %v", err)
	}
	if _, err := measureDelayedPairs(t.Context(), j, 4); err == nil {
		t.Error("4 round trips in 7 ms succeeded, want error")
	}
}
