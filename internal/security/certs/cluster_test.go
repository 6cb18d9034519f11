package certs_test

import (
	"crypto/tls"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/certs"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// tlsCluster configures the certificates of a test cluster in the same way as "lockd serve".
type tlsCluster struct {
	t      *testing.T
	dir    string
	ca     string // CA file shared by all nodes
	stores []*certs.Store
}

func (s *tlsCluster) configure(c *lockd.Config, issuer *testCA) {
	t := s.t
	t.Helper()
	cert, key := issuer.issue(s.dir, c.Name, nil, certs.NodeName(lockd.DefaultClusterName))
	nodes := openStore(t, certs.Options{Cert: cert, Key: key, CA: s.ca, Node: certs.NodeName(lockd.DefaultClusterName)})
	clients := openStore(t, certs.Options{Cert: cert, Key: key})
	s.stores = append(s.stores, nodes, clients)
	c.Memory, c.DataDir, c.Disk = true, "", new(lockd.MemoryDisk)
	c.ClientTLS, c.RaftTLS, c.PeerTLS = must(clients.Server(nodes))(t), must(nodes.Peer())(t), must(nodes.Peer())(t)
	c.CheckNode = nodes.CheckNode
}

func (s *tlsCluster) reload() {
	s.t.Helper()
	for _, store := range s.stores {
		if err := store.Reload(); err != nil {
			s.t.Fatal(err)
		}
	}
}

// connect returns a client that trusts the given CAs.
func (s *tlsCluster) connect(endpoints []string, name string, trusted ...[]byte) *client.Client {
	t := s.t
	t.Helper()
	store := openStore(t, certs.Options{CA: writeFile(t, filepath.Join(s.dir, name+"-trusts.pem"), trusted...)})
	c, err := client.New(client.Config{Endpoints: endpoints, Identity: name, Dial: store.Dial})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(t.Context()) })
	return c
}

// TestClusterCARotation rotates the CA while a lock is held, and restarts one node after each step.
// All peer and client connections use TLS.
func TestClusterCARotation(t *testing.T) {
	tier.System(t)
	s := &tlsCluster{t: t, dir: t.TempDir()}
	oldCA, newCA := newTestCA(t, "ca1"), newTestCA(t, "ca2")
	s.ca = writeFile(t, filepath.Join(s.dir, "ca.pem"), oldCA.pem())
	names := make([]string, 3)
	cluster := testcluster.Start(t, len(names), func(i int, c *lockd.Config) {
		names[i] = c.Name
		s.configure(c, oldCA)
	})
	restart := func(i int) {
		t.Helper()
		cluster.Stop(i)
		cluster.Run(i)
		cluster.WaitReady()
	}
	first := s.connect(cluster.Endpoints(), "first", oldCA.pem(), newCA.pem())
	held, err := first.Lock(t.Context(), "jobs/nightly")
	if err != nil {
		t.Fatal(err)
	}

	writeFile(t, s.ca, oldCA.pem(), newCA.pem())
	s.reload()
	restart(0)
	for _, name := range names {
		newCA.issue(s.dir, name, nil, certs.NodeName(lockd.DefaultClusterName))
	}
	s.reload()
	restart(1)
	writeFile(t, s.ca, newCA.pem())
	s.reload()
	restart(2)
	restart(0) // no peer trusts the old CA anymore

	second := s.connect(cluster.Endpoints(), "second", newCA.pem())
	check, err := second.CheckToken(t.Context(), "jobs/nightly", held.Token())
	if err != nil || check.Validity != client.TokenValid {
		t.Fatalf("CheckToken = %+v, %v; want a valid token", check, err)
	}
	if err := held.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := second.TryLock(t.Context(), "jobs/nightly"); err != nil {
		t.Fatal(err)
	}
}

// TestClientCannotClaimNodeRole checks that a client certificate from the node CA does not
// authorize the node role.
func TestClientCannotClaimNodeRole(t *testing.T) {
	tier.System(t)
	s := &tlsCluster{t: t, dir: t.TempDir()}
	ca := newTestCA(t, "ca")
	s.ca = writeFile(t, filepath.Join(s.dir, "ca.pem"), ca.pem())
	cluster := testcluster.Start(t, 1, func(_ int, c *lockd.Config) { s.configure(c, ca) })
	address := cluster.Endpoints()[0]
	cert, key := ca.issue(s.dir, "client", nil, "client.example")
	store := openStore(t, certs.Options{Cert: cert, Key: key, CA: s.ca})

	hello := &wire.Hello{Magic: wire.Magic, MinVersion: wire.MinVersion, MaxVersion: wire.MaxVersion, Agent: "test"}
	handshake := func(dial dialFunc, role wire.Role) wire.Message {
		t.Helper()
		conn, err := dial(t.Context(), address)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.Close() }()
		hello.Role = role
		frame, err := wire.Append(nil, hello)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Write(frame); err != nil {
			t.Fatal(err)
		}
		m, err := wire.NewReader(conn, wire.MaxFrameSize).Read()
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	welcome, ok := handshake(store.Dial, wire.RoleClient).(*wire.Welcome)
	if !ok {
		t.Fatal("client role: got no Welcome")
	}
	hello.Cluster, hello.Node = welcome.Cluster, 7
	if m, ok := handshake(store.Dial, wire.RoleNode).(*wire.Goodbye); !ok || m.Code != wire.Forbidden ||
		!strings.Contains(m.Text, `certificate "client" is not a valid node certificate`) {
		t.Errorf("client with the node role: got %+v, want a Goodbye with code Forbidden", m)
	}
	nodeDial := dialWith(must(s.stores[0].Peer())(t))
	status := must(cluster.Server(0).Status(t.Context()))(t)
	// Use a member's ID.
	if _, err := fmt.Sscanf(status.ID, "%d.%x", &hello.Node, &hello.NodeIncarnation); err != nil {
		t.Fatalf("parse the node ID %q: %v", status.ID, err)
	}
	if m, ok := handshake(nodeDial, wire.RoleNode).(*wire.Welcome); !ok {
		t.Errorf("node: got %+v, want a Welcome", m)
	}

	plain, err := new(net.Dialer).DialContext(t.Context(), "tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = plain.Close() }()
	if err := tls.Client(plain, &tls.Config{MinVersion: tls.VersionTLS13, ServerName: "127.0.0.1"}).
		HandshakeContext(t.Context()); err == nil {
		t.Error("a client that trusts only the system's CAs accepted the node")
	}
}
