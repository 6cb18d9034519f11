package membership_test

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/membership"
)

// startWithKey runs node i with its own in-memory keyring.
func (c *testCluster) startWithKey(i int, k membership.Key) *testNode {
	c.t.Helper()
	ring := newKeyring(c.t, k)
	return c.start(i, func(o *membership.Options) { o.Keyring = ring })
}

func newKeyring(t *testing.T, k membership.Key) *membership.Keyring {
	t.Helper()
	ring, err := membership.NewKeyring(k)
	if err != nil {
		t.Fatal(err)
	}
	return ring
}

func peerIDs(members ...*testNode) (list []membership.Peer) {
	for _, m := range members {
		for _, o := range m.Members() {
			if strings.HasPrefix(o.Address.String(), m.host+":") {
				list = append(list, o.Peer)
			}
		}
	}
	return list
}

func TestKeyRotation(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		oldKey, newKey := membership.NewKey(), membership.NewKey()
		n1, n2, n3 := c.startWithKey(1, oldKey), c.startWithKey(2, oldKey), c.startWithKey(3, oldKey)
		nodes := []*testNode{n1, n2, n3}
		const allAlive = "n1 alive, n2 alive, n3 alive"
		checkViewAfter(t, 5*time.Second, allAlive, nodes...)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		if err := n2.UseKey(ctx, newKey.ID(), peerIDs(nodes...)); !errors.Is(err, membership.ErrKeyOrder) {
			t.Errorf("UseKey before InstallKey: got error %v, want ErrKeyOrder", err)
		}
		for _, err := range []error{
			n2.InstallKey(ctx, newKey, peerIDs(nodes...)),
			n2.InstallKey(ctx, newKey, peerIDs(nodes...)), // installing is idempotent
			n3.UseKey(ctx, newKey.ID(), peerIDs(nodes...)),
		} {
			if err != nil {
				t.Fatal(err)
			}
		}
		if err := n1.RemoveKey(ctx, newKey.ID(), peerIDs(nodes...)); !errors.Is(err, membership.ErrKeyOrder) {
			t.Errorf("RemoveKey of the primary key: got error %v, want ErrKeyOrder", err)
		}
		if err := n1.RemoveKey(ctx, oldKey.ID(), peerIDs(nodes...)); err != nil {
			t.Fatal(err)
		}
		checkViewAfter(t, time.Minute, allAlive, nodes...)
		for _, m := range n1.Members() {
			if m.Primary != newKey.ID() || len(m.Keys) != 1 {
				t.Errorf("%s: got primary key %v and keys %v, want only the new key", m.Name, m.Primary, m.Keys)
			}
		}
		for _, m := range nodes {
			m.withLock(func() {
				if len(m.failures)+len(m.suspects) > 0 {
					t.Errorf("%s: got failures %v and suspects %v, want none", m.host, m.failures, m.suspects)
				}
			})
		}

		oldKeyNode := c.startWithKey(4, oldKey)
		checkViewAfter(t, 10*time.Second, allAlive, nodes...)
		if got := oldKeyNode.rejectionReasons(); !strings.Contains(got, "different gossip key") ||
			!strings.Contains(got, oldKey.ID().String()) {
			t.Errorf("node with the old key: got rejections %q, want a key mismatch", got)
		}
		want := "peer uses a different gossip key; this node uses gossip key " + newKey.ID().String()
		if got := n1.rejectionReasons(); got != want {
			t.Errorf("n1: got rejections %q, want %q", got, want)
		}
		plaintextNode := c.start(5)
		time.Sleep(10 * time.Second)
		synctest.Wait()
		if got := n1.rejectionReasons(); !strings.Contains(got,
			"peer does not encrypt gossip, but this node uses gossip key "+newKey.ID().String()) {
			t.Errorf("n1: got rejections %q, want one for unencrypted gossip", got)
		}
		plaintextNode.leave()
		for _, m := range append(nodes, oldKeyNode) {
			m.leave()
		}
	})
}

// TestKeyRotationRequiresAllMembers checks that no key changes while a required member is missing,
// because that member would be locked out.
func TestKeyRotationRequiresAllMembers(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		oldKey, newKey := membership.NewKey(), membership.NewKey()
		n1, n2 := c.startWithKey(1, oldKey), c.startWithKey(2, oldKey)
		checkViewAfter(t, 5*time.Second, "n1 alive, n2 alive", n1, n2)
		required := append(peerIDs(n1, n2), membership.Peer{Node: 3, Incarnation: 9})
		if err := n1.InstallKey(t.Context(), newKey, required); !errors.Is(err, membership.ErrMembersMissing) {
			t.Errorf("InstallKey with an unknown member: got error %v, want ErrMembersMissing", err)
		}
		n2.leave()
		synctest.Wait()
		if err := n1.InstallKey(t.Context(), newKey, required[:2]); !errors.Is(err, membership.ErrMembersMissing) ||
			!strings.Contains(err.Error(), "n2") {
			t.Errorf("InstallKey after n2 left: got error %v, want ErrMembersMissing naming n2", err)
		}
		if keys := n1.Members()[0].Keys; len(keys) != 1 || keys[0] != oldKey.ID() {
			t.Errorf("got keys %v, want only the old key", keys)
		}
		n1.leave()
	})
}

// TestKeyRotationNamesUnconfirmedMember checks that the error names a member that has not confirmed
// a step, and that a retry succeeds.
func TestKeyRotationNamesUnconfirmedMember(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		oldKey, newKey := membership.NewKey(), membership.NewKey()
		n1, n2 := c.startWithKey(1, oldKey), c.startWithKey(2, oldKey)
		checkViewAfter(t, 5*time.Second, "n1 alive, n2 alive", n1, n2)
		nodes := peerIDs(n1, n2)
		c.net.CutOneWay(n2.host, n1.host) // drop the confirmation from n2
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := n1.InstallKey(ctx, newKey, nodes); err == nil || !strings.Contains(err.Error(), "n2") {
			t.Errorf("InstallKey: got error %v, want an error naming n2", err)
		}
		c.net.Heal(n2.host, n1.host)
		time.Sleep(30 * time.Second)
		retryCtx, cancelRetry := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancelRetry()
		if err := n1.InstallKey(retryCtx, newKey, nodes); err != nil {
			t.Error(err)
		}
		n1.leave()
		n2.leave()
	})
}

// TestKeyRotationRequiresEncryption checks that key commands are rejected without a keyring,
// because they could not be authenticated.
func TestKeyRotationRequiresEncryption(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		n1 := c.start(1)
		synctest.Wait()
		if err := n1.InstallKey(t.Context(), membership.NewKey(), nil); !errors.Is(err, membership.ErrNotEncrypted) {
			t.Errorf("InstallKey: got error %v, want ErrNotEncrypted", err)
		}
		n1.leave()
	})
}

func TestKeyringFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "gossip.keyring")
	first, second := membership.NewKey(), membership.NewKey()
	if _, err := membership.OpenKeyring(path, nil); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("OpenKeyring without a file or key: got error %v, want fs.ErrNotExist", err)
	}
	ring, err := membership.OpenKeyring(path, first)
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("got file mode %v, error %v; want 0600", info.Mode(), err)
	}
	reopened, err := membership.OpenKeyring(path, nil)
	if err != nil || reopened.Primary() != first.ID() || ring.Primary() != first.ID() {
		t.Errorf("reopened keyring = %v, %v; want the first key as primary", reopened, err)
	}
	if _, err := membership.OpenKeyring(path, second); err == nil || !strings.Contains(err.Error(), "lockd keyring") {
		t.Errorf("OpenKeyring with a different key: got error %v, want advice to use lockd keyring", err)
	}
	for _, text := range []string{"", "{}", "[]", `["x"]`, `["` + strings.Repeat("A", 12) + `"]`} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := membership.OpenKeyring(path, nil); err == nil {
			t.Errorf("OpenKeyring accepted the invalid content %q", text)
		}
	}
}

func TestParseKeys(t *testing.T) {
	k := membership.NewKey()
	if parsed, err := membership.ParseKey(" " + k.String() + "\n"); err != nil || parsed.ID() != k.ID() {
		t.Errorf("ParseKey = %v, %v; want the original key", parsed, err)
	}
	if id, err := membership.ParseKeyID(k.ID().String()); err != nil || id != k.ID() {
		t.Errorf("ParseKeyID = %v, %v; want the original ID", id, err)
	}
	for _, bad := range []string{"", "x", "AAAA", strings.Repeat("A", 64)} {
		if _, err := membership.ParseKey(bad); err == nil {
			t.Errorf("ParseKey(%q) succeeded, want an error", bad)
		}
		if _, err := membership.ParseKeyID(bad + "z"); err == nil {
			t.Errorf("ParseKeyID accepted %q with a trailing z", bad)
		}
	}
	if strings.Contains(k.ID().String(), k.String()[:4]) {
		t.Error("the key ID contains the start of the key")
	}
}

// TestKeyRotationFailsIfMemberCrashes checks that a rotation step fails if a required member
// crashes before applying it, because the next step would lock that member out.
func TestKeyRotationFailsIfMemberCrashes(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		oldKey, newKey := membership.NewKey(), membership.NewKey()
		fullKeyring := []string{
			oldKey.String(),
			membership.NewKey().String(),
			membership.NewKey().String(),
			membership.NewKey().String(),
		}
		text, err := json.Marshal(fullKeyring)
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(t.TempDir(), "gossip.keyring")
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
		ring, err := membership.OpenKeyring(path, nil)
		if err != nil {
			t.Fatal(err)
		}
		n1, n2 := c.startWithKey(1, oldKey), c.startWithKey(2, oldKey)
		// The keyring of n3 is full, so it cannot install another key.
		n3 := c.start(3, func(o *membership.Options) { o.Keyring = ring })
		checkViewAfter(t, 5*time.Second, "n1 alive, n2 alive, n3 alive", n1, n2, n3)
		required := peerIDs(n1, n2, n3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		done := make(chan error, 1)
		go func() { done <- n1.InstallKey(ctx, newKey, required) }()
		time.Sleep(2 * time.Second)
		c.crash(n3, n1, n2)
		err = <-done
		if !errors.Is(err, membership.ErrMembersMissing) || !strings.Contains(err.Error(), "n3") || ctx.Err() != nil {
			t.Errorf("InstallKey: got error %v, want ErrMembersMissing naming n3 before the timeout", err)
		}
		n1.leave()
		n2.leave()
	})
}

// lossyConn drops all incoming packets while drop is true.
type lossyConn struct {
	net.PacketConn
	drop *atomic.Bool
}

func (c lossyConn) ReadFrom(b []byte) (int, net.Addr, error) {
	for {
		n, from, err := c.PacketConn.ReadFrom(b)
		if err != nil || !c.drop.Load() {
			return n, from, err
		}
	}
}

// TestKeyRotationWithPacketLoss checks that a node can run a rotation step even if it missed the
// packets that confirmed the previous step.
func TestKeyRotationWithPacketLoss(t *testing.T) {
	runCluster(t, func(t *testing.T, c *testCluster) {
		oldKey, newKey := membership.NewKey(), membership.NewKey()
		var dropPackets atomic.Bool
		n1 := c.start(1,
			func(o *membership.Options) {
				o.Keyring, o.Packets = newKeyring(t, oldKey), lossyConn{o.Packets, &dropPackets}
			})
		nodes := []*testNode{n1, c.startWithKey(2, oldKey), c.startWithKey(3, oldKey)}
		checkViewAfter(t, 5*time.Second, "n1 alive, n2 alive, n3 alive", nodes...)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := nodes[1].InstallKey(ctx, newKey, peerIDs(nodes...)); err != nil {
			t.Fatal(err)
		}
		dropPackets.Store(true)
		if err := nodes[2].UseKey(ctx, newKey.ID(), peerIDs(nodes...)); err != nil {
			t.Fatal(err)
		}
		if err := n1.RemoveKey(ctx, oldKey.ID(), peerIDs(nodes...)); err != nil {
			t.Error(err)
		}
		dropPackets.Store(false)
		for _, m := range nodes {
			m.leave()
		}
	})
}
