package lockd_test

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/lockd"
)

// The lease may have ended after the backup, so a gate must not admit its token.
func TestRestoredTokenIsConfirmedOnlyAfterARenewal(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		n := sim.add(staticCluster(0))
		n.Start()
		n.WaitReady()
		lease, err := newBubbleClient(t, sim.Cluster).TryLease(t.Context(), "job", time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		snapshot := sim.saveAndStop()
		c := &n.Config
		c.Memory, c.Disk, c.DataDir, c.TokenFloor = false, nil, filepath.Join(t.TempDir(), "data"), 2*c.TokenFloor
		options := lockd.RestoreOptions{Snapshot: snapshot, Name: c.Name, DataDir: c.DataDir, TokenFloor: c.TokenFloor}
		if _, err := lockd.Restore(t.Context(), options); err != nil {
			t.Fatal(err)
		}
		n.Start()
		n.WaitReady()
		gate := newBubbleClient(t, sim.Cluster)
		if check, err := gate.CheckToken(t.Context(), "job", lease.Token()); !errors.Is(err, client.ErrUnavailable) {
			t.Errorf("during the embargo: got %+v, %v; want ErrUnavailable", check, err)
		}
		if _, err := n.EndWait(t.Context()); err != nil {
			t.Fatal(err)
		}
		if check, err := gate.CheckToken(t.Context(), "job", lease.Token()); !errors.Is(err, client.ErrUnavailable) {
			t.Errorf("after the embargo: got %+v, %v; want ErrUnavailable", check, err)
		}
		time.Sleep(time.Second)
		if err := gate.Lease(lease.Ref()).Renew(t.Context(), time.Minute); err != nil {
			t.Fatal(err)
		}
		if check, err := gate.CheckToken(t.Context(), "job", lease.Token()); check.Validity != client.TokenValid {
			t.Errorf("after a renewal: got %+v, %v; want a valid token", check, err)
		}
	})
}
