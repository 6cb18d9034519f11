package gateway_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/lockd"
)

// restore replaces the node with one that starts from its backup. The node must stop before dir is
// removed.
func (p pair) restore(t *testing.T, dir string) {
	t.Helper()
	backup, err := os.Create(filepath.Join(dir, "backup"))
	if err == nil {
		err = errors.Join(p.Server(0).SaveSnapshot(t.Context(), backup), backup.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	p.CrashAll()
	c := &p.Nodes[0].Config
	c.Memory, c.Disk, c.DataDir = false, nil, filepath.Join(dir, "data")
	c.TokenFloor *= 2
	if _, err := lockd.Restore(t.Context(), lockd.RestoreOptions{
		Snapshot: backup.Name(), Name: c.Name, DataDir: c.DataDir,
		InitialCluster: c.InitialCluster, TokenFloor: c.TokenFloor,
	}); err != nil {
		t.Fatal(err)
	}
	p.Run(0)
	p.WaitReady()
	advance(time.Minute)
}

func TestRestoredKeyHasNoHolder(t *testing.T) {
	dir := t.TempDir()
	withPair(t, func(t *testing.T, p pair) {
		p.b.caller.Protocol = gateway.Kubernetes
		p.a.must(putFor(time.Hour))
		p.b.must(func(tx *gateway.Txn) error { return tx.Put("lease", nil, time.Hour) })
		p.restore(t, dir)
		p.a.mustFail(setTTL("x", time.Hour), client.ErrBroken)
		p.a.mustFail(confirm, client.ErrBroken)
		p.b.mustFail(setTTL("lease", time.Hour), gateway.ErrForeign)
		p.a.must(remove("x"))
		p.a.expectHeld(false)
	})
}

// The restore may have lost a check by the key's holder, which would have prevented the undo.
func TestRestoredKeyIsNotUndone(t *testing.T) {
	dir := t.TempDir()
	withPair(t, func(t *testing.T, p pair) {
		p.a.must(putFor(gateway.Forever))
		p.Net.Cut("gateway", p.Name(0))
		p.a.caller.ReplyFailed(t.Context())
		p.restore(t, dir)
		p.Net.Heal("gateway", p.Name(0))
		advance(time.Minute)
		p.b.expectHeld(true)
	})
}
