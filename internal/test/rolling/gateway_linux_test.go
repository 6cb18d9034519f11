package rolling

import (
	"context"
	"fmt"
	"net/textproto"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// startGateway runs a gateway until the test ends.
func startGateway(t *testing.T, endpoints []string) *gateway.Gateway {
	t.Helper()
	g, err := gateway.New(gateway.Options{Client: client.Config{Endpoints: endpoints}})
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() {
		if err := g.Run(t.Context()); err != nil {
			t.Errorf("run the gateway: %v", err)
		}
	})
	t.Cleanup(running.Wait)
	return g
}

// putKey creates a key through g and returns its token.
func putKey(t *testing.T, g *gateway.Gateway) (token uint64, err error) {
	t.Helper()
	const name = "gateway/key"
	var last *gateway.Txn
	err = g.Do(t.Context(), &gateway.Caller{Protocol: gateway.Redis}, func(tx *gateway.Txn) error {
		last = tx
		if key, err := tx.Get(name); err != nil || key.Held {
			return err
		}
		return tx.Put(name, []byte("value"), time.Minute)
	})
	if err != nil {
		return 0, err
	}
	return last.Token(name), nil
}

// checkKeysWork checks that a gateway that was started before the upgrade serves requests.
func checkKeysWork(t *testing.T, g *gateway.Gateway) {
	t.Helper()
	if token, err := putKey(t, g); token == 0 || err != nil {
		t.Errorf("put: got token %d and error %v, want a token", token, err)
	}
	if err := g.Ready(t.Context()); err != nil {
		t.Errorf("Ready: %v", err)
	}
}

// addOldGateway runs the gateway of the old release, and adds a Redis client to the load. The
// client takes and releases one key, and keeps extending another that it sets now.
func (mf *mixedFleet) addOldGateway() {
	mf.t.Helper()
	address := mf.machines[0].address("7379")
	cmd := exec.Command(mf.oldBinary, "gateway", "--listen-redis", address, "--timeout", stepTimeout.String(),
		"--endpoints", strings.Join(clientAddrs(mf.machines), ","))
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	mf.t.Cleanup(testcluster.StartProcess(mf.t, cmd, filepath.Join(mf.t.TempDir(), "gateway.log")).Kill)
	var conn *textproto.Conn
	mf.await("the old gateway listens", func() (err error) {
		conn, err = textproto.Dial("tcp", address)
		return err
	})
	mf.t.Cleanup(func() { _ = conn.Close() })
	ctx := mf.load.newContext()
	send := func(command, want string) {
		mf.load.request(ctx, "old gateway", func(context.Context) error {
			if err := conn.PrintfLine("%s", command); err != nil {
				return err
			}
			got, err := conn.ReadLine()
			if err == nil && got != want {
				return fmt.Errorf("%s: got %q, want %q", command, got, want)
			}
			return err
		})
	}
	send("SET "+oldKey+" value NX EX 600", "+OK")
	mf.load.repeat(ctx, func() {
		send("SET gateway/short value NX EX 600", "+OK")
		send("SET "+oldKey+" value IFEQ value EX 600", "+OK")
		send("DELIFEQ gateway/short value", ":1")
	})
}

// oldKey is the key that the old release's gateway holds throughout an upgrade.
const oldKey = "gateway/old"

// checkOldKey checks that g can renew and release oldKey.
func checkOldKey(t *testing.T, g *gateway.Gateway) {
	t.Helper()
	for _, change := range []func(*gateway.Txn) error{
		func(tx *gateway.Txn) error { return tx.SetTTL(oldKey, time.Hour) },
		func(tx *gateway.Txn) error { return tx.Delete(oldKey) },
	} {
		if err := g.Do(t.Context(), &gateway.Caller{Protocol: gateway.Redis}, change); err != nil {
			t.Errorf("change the key of the old gateway: %v", err)
		}
	}
}
