package lockd_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/raft"
)

func TestRevertedNodeNeverStartsAgain(t *testing.T) {
	tier.System(t)
	t.Parallel()
	withThreeNodes(t, onDisk(t, staticCluster(3)), func(t *testing.T, sim *simCluster) {
		mustExecute(t, sim.Nodes[0].Server, lockd.CommandTransfer, "n1")
		reverted, image := sim.Nodes[2], filepath.Join(t.TempDir(), "image")
		reverted.Stop()
		if err := os.CopyFS(image, os.DirFS(reverted.Config.DataDir)); err != nil {
			t.Fatal(err)
		}
		reverted.Start()
		mustExecute(t, sim.Nodes[0].Server, lockd.CommandTransfer, "n2")
		sim.awaitMembers("n1 n2 n3", sim.Nodes...)
		time.Sleep(time.Second)
		reverted.Crash()
		reverted.Config.DataDir = image
		reverted.Start()
		_ = sim.wantExit(reverted, "must not vote again")

		sim.Nodes[1].Crash() // no other node knows what the reverted one has acknowledged
		reverted.Start()
		if err := sim.wantExit(reverted, "must not vote again"); !errors.Is(err, raft.ErrLogLost) {
			t.Errorf("second start failed with %v, want ErrLogLost", err)
		}

		sim.Nodes[1].Start()
		sim.empty(reverted)
		reverted.Start()
		sim.awaitMembers("n1 n2 n3", sim.Nodes...)
	})
}
