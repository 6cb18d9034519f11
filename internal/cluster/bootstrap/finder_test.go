package bootstrap

import (
	"errors"
	"testing"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

func TestSurveyRecognizesAnOldLeader(t *testing.T) {
	cluster := tcp.Identity{Cluster: [16]byte{1}}
	for name, test := range map[string]struct {
		leader sighting
		want   bool
	}{
		"old":             {sighting{Identity: cluster}, true},
		"current":         {sighting{Identity: cluster, location: &peers.Location{Leads: true}}, false},
		"unreachable":     {sighting{Identity: cluster, err: raft.ErrUnreachable}, false},
		"another cluster": {sighting{}, false},
	} {
		follower := sighting{Identity: cluster, location: &peers.Location{Leader: "n1:7401"}}
		s := survey{byAddress: map[string]sighting{"n1:7401": test.leader}, members: []sighting{follower}}
		if got := s.hasOldLeader(); got != test.want {
			t.Errorf("%s: hasOldLeader() = %v, want %v", name, got, test.want)
		}
	}
}

func TestSurveyIsNotVacantWhileANodeCannotBeChecked(t *testing.T) {
	if err := (survey{unreachableCaller: "n1:7401"}).checkVacant(); !errors.Is(err, errOtherCluster) {
		t.Errorf("with an unreachable caller: %v, want errOtherCluster", err)
	}
	mismatch := &tcp.TLSError{Address: "n1:7401"}
	s := survey{byAddress: map[string]sighting{"n1:7401": {err: mismatch}}}
	if err := s.checkVacant(); !errors.Is(err, mismatch) {
		t.Errorf("with a TLS mismatch: %v, want that mismatch", err)
	}
}
