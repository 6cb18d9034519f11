package bootstrap

import (
	"errors"
	"testing"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

func TestSurveyDetectsLegacyLeader(t *testing.T) {
	cluster := tcp.Identity{Cluster: [16]byte{1}}
	for name, test := range map[string]struct {
		leader probeResult
		want   bool
	}{
		"old":             {probeResult{Identity: cluster}, true},
		"current":         {probeResult{Identity: cluster, location: &peers.Location{IsLeader: true}}, false},
		"unreachable":     {probeResult{Identity: cluster, err: raft.ErrUnreachable}, false},
		"another cluster": {probeResult{}, false},
	} {
		follower := probeResult{Identity: cluster, location: &peers.Location{Leader: "n1:7401"}}
		s := survey{byAddress: map[string]probeResult{"n1:7401": test.leader}, members: []probeResult{follower}}
		if got := s.hasLegacyLeader(); got != test.want {
			t.Errorf("%s: hasLegacyLeader() = %v, want %v", name, got, test.want)
		}
	}
}

func TestUncheckableNodeBlocksClusterCreation(t *testing.T) {
	if err := (survey{unreachableCaller: "n1:7401"}).checkNoCluster(); !errors.Is(err, errOtherCluster) {
		t.Errorf("unreachable caller: got error %v, want errOtherCluster", err)
	}
	mismatch := &tcp.TLSError{Address: "n1:7401"}
	s := survey{byAddress: map[string]probeResult{"n1:7401": {err: mismatch}}}
	if err := s.checkNoCluster(); !errors.Is(err, mismatch) {
		t.Errorf("TLS mismatch: got error %v, want the TLSError", err)
	}
}
