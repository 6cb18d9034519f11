package bootstrap

import (
	"errors"
	"testing"

	"github.com/lockd/lockd/raft/tcp"
)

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
