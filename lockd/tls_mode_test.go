package lockd_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/certs"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// noTLS is a test-only mode in which the node has no TLS configuration.
const noTLS lockd.TLSMode = "off"

// pki is a CA with one certificate for all nodes and one for the client "app".
type pki struct {
	t                      *testing.T
	dir                    string
	nodeCerts, clientCerts *certs.Store
	anonymousTLS, appTLS   *tls.Config // for clients without and with a certificate
}

func newPKI(t *testing.T) *pki {
	t.Helper()
	p := &pki{t: t, dir: t.TempDir()}
	notAfter := time.Now().Add(24 * time.Hour)
	authority, ca, err := certs.NewAuthority(lockd.DefaultClusterName, notAfter)
	p.must(err)
	node, err := authority.IssueNode(lockd.DefaultClusterName, "node", nil, notAfter)
	p.must(err)
	app, err := authority.IssueClient("app", notAfter)
	p.must(err)
	o := certs.Options{
		Cert: p.writeFile("node.pem", node.CertPEM),
		Key:  p.writeFile("node.key", node.KeyPEM),
		CA:   p.writeFile("ca.pem", ca.CertPEM),
	}
	p.clientCerts, err = certs.Open(o)
	p.must(err)
	o.Node = certs.NodeName(lockd.DefaultClusterName)
	p.nodeCerts, err = certs.Open(o)
	p.must(err)
	pair, err := tls.X509KeyPair(app.CertPEM, app.KeyPEM)
	p.must(err)
	p.anonymousTLS = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "node"}
	p.anonymousTLS.RootCAs.AddCert(ca.Certificate)
	p.appTLS = p.anonymousTLS.Clone()
	p.appTLS.Certificates = []tls.Certificate{pair}
	return p
}

func (p *pki) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *pki) writeFile(name string, content []byte) string {
	p.t.Helper()
	path := filepath.Join(p.dir, name)
	p.must(os.WriteFile(path, content, 0o600))
	return path
}

// withMode returns an option that configures mutual TLS on every port as "lockd serve" does, in the
// given TLS mode.
func (p *pki) withMode(mode lockd.TLSMode) func(*lockd.Config) {
	return func(c *lockd.Config) {
		c.TLSMode, c.ClientTLS, c.RaftTLS, c.PeerTLS, c.CheckNode = "", nil, nil, nil, nil
		if mode == noTLS {
			return
		}
		var err error
		c.ClientTLS, err = p.clientCerts.Server(p.nodeCerts)
		p.must(err)
		c.RaftTLS, err = p.nodeCerts.Peer()
		p.must(err)
		c.TLSMode, c.PeerTLS, c.CheckNode = mode, c.RaftTLS, p.nodeCerts.CheckNode
	}
}

// startThree starts a cluster of three nodes with HTTP ports.
func (sim *simCluster) startThree(options ...func(*lockd.Config)) {
	sim.t.Helper()
	for i := range 3 {
		sim.add(append(options, func(c *lockd.Config) {
			c.BootstrapExpect, c.ListenHTTP = 3, hostIP(i)+":7403"
			c.Join = []string{hostIP(0), hostIP(1), hostIP(2)}
		})...).Start()
	}
	sim.awaitMembers("n1 n2 n3", sim.Nodes...)
}

// restartWith stops a node gracefully and starts it with a changed configuration.
func (sim *simCluster) restartWith(n *testcluster.Node, change func(*lockd.Config)) {
	sim.t.Helper()
	n.Stop()
	change(&n.Config)
	n.Start()
}

// dialFrom returns a dial function for a client host. A nil config means plaintext.
func (sim *simCluster) dialFrom(host string, config *tls.Config) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := sim.Net.Host(host).Dial(ctx, address)
		if err != nil || config == nil {
			return conn, err
		}
		return tls.Client(conn, config), nil
	}
}

// httpGet requests a path from a node's HTTP port. The status is 0 if the request fails.
func (sim *simCluster) httpGet(n *testcluster.Node, path string, config *tls.Config) (status int, body string) {
	sim.t.Helper()
	return sim.httpDo(n, http.MethodGet, path, config)
}

// httpDo is like httpGet, with any method, and applies edits to the request.
func (sim *simCluster) httpDo(
	n *testcluster.Node, method, path string, config *tls.Config, edits ...func(*http.Request),
) (status int, body string) {
	sim.t.Helper()
	dial := sim.dialFrom("browser", config)
	browser := http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) },
	}}
	request, err := http.NewRequestWithContext(sim.t.Context(), method, "http://"+n.Config.ListenHTTP+path, nil)
	if err != nil {
		sim.t.Fatal(err)
	}
	for _, edit := range edits {
		edit(request)
	}
	response, err := browser.Do(request)
	if err != nil {
		return 0, err.Error()
	}
	defer func() { _ = response.Body.Close() }()
	text, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(text)
}

// acceptsHello reports whether a node accepts a Hello with the given role on its client port.
func (sim *simCluster) acceptsHello(n *testcluster.Node, role wire.Role, config *tls.Config, cluster wire.ID) bool {
	sim.t.Helper()
	conn, err := sim.dialFrom("app", config)(sim.t.Context(), n.Config.ListenClient)
	if err != nil {
		sim.t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	c := newRawClient(sim.t, conn)
	// A Hello with the node role must contain the ID of a cluster member.
	member := sim.status(sim.Nodes[1]).ID
	hello := &wire.Hello{Magic: wire.Magic, MinVersion: 1, MaxVersion: 1, Role: role, Cluster: cluster}
	if _, err := fmt.Sscanf(member, "%d.%x", &hello.Node, &hello.NodeIncarnation); err != nil {
		sim.t.Fatal(err)
	}
	if c.send(hello) != nil {
		return false
	}
	m, err := c.read(time.Second)
	return err == nil && m.Type() == wire.TypeWelcome
}

func TestTLSIsEnabledAndDisabledByRollingRestarts(t *testing.T) {
	tier.Full(t)
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		p := newPKI(t)
		sim.startThree()
		// The holder has one session throughout and switches protocol at its next reconnection.
		holderTLS := make(chan *tls.Config, 1)
		holderTLS <- nil
		holder, err := client.New(client.Config{
			Endpoints: []string{sim.Nodes[0].Config.ListenClient},
			Dial: func(ctx context.Context, address string) (net.Conn, error) {
				config := <-holderTLS
				holderTLS <- config
				return sim.dialFrom("holder", config)(ctx, address)
			},
		})
		p.must(err)
		defer func() { p.must(holder.Close(t.Context())) }()
		lock, err := holder.Lock(t.Context(), "held")
		p.must(err)
		for round, step := range []struct {
			mode   lockd.TLSMode
			client *tls.Config
		}{
			{lockd.TLSAllow, nil},
			{lockd.TLSPrefer, p.appTLS},
			{lockd.TLSRequire, p.appTLS},
			{lockd.TLSPrefer, p.appTLS},
			{lockd.TLSAllow, nil},
			{noTLS, nil},
		} {
			<-holderTLS
			holderTLS <- step.client
			for i, n := range sim.Nodes {
				sim.restartWith(n, p.withMode(step.mode))
				sim.awaitMembers("n1 n2 n3", sim.Nodes...)
				// A write through each node checks forwarding between different stages.
				for j, via := range sim.Nodes {
					c := connect(t, sim.dialFrom("app", step.client), via.Config.ListenClient)
					c.open(uint64(100*round+10*i+j+1), time.Second)
					p.must(c.conn.Close())
					if got := sim.status(via).Mismatches; len(got) > 0 {
						t.Errorf("%s at %s: %s reports %q", n.Config.Name, step.mode, via.Config.Name, got)
					}
				}
			}
		}
		check, err := holder.CheckToken(t.Context(), "held", lock.Token())
		if err != nil || check.Validity != client.TokenValid || lock.Err() != nil {
			t.Errorf("the lock was lost: check %+v, %v; lock error %v", check, err, lock.Err())
		}
	})
}

func TestTLSModesAdmitAndReportClients(t *testing.T) {
	tier.System(t)
	all := []string{"app client certificate", "app client tls", "browser http certificate", "browser http tls"}
	for _, test := range []struct {
		mode                               lockd.TLSMode
		acceptsPlaintext, acceptsAnonymous bool
		wantInsecure                       []string
	}{
		{lockd.TLSAllow, true, true, all},
		{lockd.TLSPrefer, true, true, all},
		{lockd.TLSOptionalClientCert, false, true, slices.Delete(slices.Clone(all), 1, 2)},
		{lockd.TLSRequire, false, false, nil},
	} {
		t.Run(string(test.mode), func(t *testing.T) {
			withSimCluster(t, func(t *testing.T, sim *simCluster) {
				p := newPKI(t)
				sim.startThree(p.withMode(test.mode))
				// Check every node. The leader also has connections from other nodes, which it must
				// not list as clients.
				for _, n := range sim.Nodes {
					acceptsHello := func(config *tls.Config) bool {
						return sim.acceptsHello(n, wire.RoleClient, config, wire.ID{})
					}
					got := []bool{acceptsHello(nil), acceptsHello(p.anonymousTLS), acceptsHello(p.appTLS)}
					if want := []bool{test.acceptsPlaintext, test.acceptsAnonymous, true}; !cmp.Equal(got, want) {
						t.Errorf("accepts plaintext, TLS, mutual TLS: %v, want %v", got, want)
					}
					status, body := sim.httpGet(n, "/v1/locks", nil)
					if (status == http.StatusOK) != test.acceptsAnonymous {
						t.Errorf("API request in plaintext: unexpected response %d %s", status, body)
					}
					status, body = sim.httpGet(n, "/v1/locks", p.anonymousTLS)
					if (status == http.StatusOK) != test.acceptsAnonymous {
						t.Errorf("API request without a certificate: unexpected response %d %s", status, body)
					}
					if diff := cmp.Diff(test.wantInsecure, insecureClients(sim.status(n))); diff != "" {
						t.Errorf("insecure clients of %s (-want +got):\n%s", n.Config.Name, diff)
					}
				}
			})
		})
	}
}

func insecureClients(s lockd.NodeStatus) (list []string) {
	if s.TLS != nil {
		for _, c := range s.TLS.InsecureClients {
			list = append(list, c.Host+" "+c.Port+" "+c.Lacks)
		}
	}
	slices.Sort(list)
	return list
}

func TestAccessRulesRejectPlaintextNodes(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		p := newPKI(t)
		rules := p.writeFile("access.yaml",
			[]byte("identities:\n  app: { certificates: [app], may: [{ admin: true }] }\n"))
		sim.startThree(p.withMode(lockd.TLSPrefer), func(c *lockd.Config) { c.AccessFile = rules })
		n := sim.Nodes[0]
		cluster := connect(t, sim.dialFrom("app", nil), n.Config.ListenClient).welcome.Cluster
		acceptsHello := func(config *tls.Config) bool { return sim.acceptsHello(n, wire.RoleNode, config, cluster) }
		got := []bool{
			acceptsHello(nil), acceptsHello(p.anonymousTLS), acceptsHello(p.appTLS), acceptsHello(n.Config.PeerTLS),
		}
		if want := []bool{false, false, false, true}; !cmp.Equal(got, want) {
			t.Errorf("accepts a node by plaintext, TLS, client certificate, node certificate: %v, want %v", got, want)
		}

		// The HTTP port accepts both protocols and identifies clients by their certificates.
		for config, want := range map[*tls.Config]int{nil: 401, p.anonymousTLS: 401, p.appTLS: 200} {
			if status, body := sim.httpGet(n, "/status", config); status != want {
				t.Errorf("/status: %d %s, want %d", status, body, want)
			}
		}
		want := []string{"app client tls", "browser http certificate", "browser http tls"}
		if got := insecureClients(sim.status(n)); !cmp.Equal(got, want) {
			t.Errorf("insecure clients: %q, want %q", got, want)
		}

		// The Raft port rejects a node that dials in plaintext.
		plaintextNode := sim.Nodes[2]
		sim.restartWith(plaintextNode, func(c *lockd.Config) { c.AccessFile, c.TLSMode = "", lockd.TLSAllow })
		time.Sleep(3 * time.Second)
		wantMismatch(sim, plaintextNode, "the peer requires TLS")
	})
}

func TestHTTPPortKeepsRequireAnyClientCert(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		p := newPKI(t)
		pair, err := tls.LoadX509KeyPair(filepath.Join(p.dir, "node.pem"), filepath.Join(p.dir, "node.key"))
		p.must(err)
		rules := p.writeFile("access.yaml", []byte("anonymous: { may: [{ admin: true }] }\n"))
		sim.startThree(p.withMode(lockd.TLSRequire), func(c *lockd.Config) {
			c.AccessFile = rules
			c.ClientTLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert}
		})
		for config, want := range map[*tls.Config]int{p.anonymousTLS: 0, p.appTLS: http.StatusOK} {
			if status, body := sim.httpGet(sim.Nodes[0], "/status", config); status != want {
				t.Errorf("/status: %d %s, want %d", status, body, want)
			}
		}
	})
}

func wantMismatch(sim *simCluster, n *testcluster.Node, want string) {
	sim.t.Helper()
	if got := strings.Join(sim.status(n).Mismatches, "\n"); !strings.Contains(got, want) {
		sim.t.Errorf("%s reports the mismatches %q, want %q", n.Config.Name, got, want)
	}
}

func TestBothNodesReportSecurityMismatch(t *testing.T) {
	tier.Full(t)
	const key = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="
	for _, test := range []struct {
		name                string
		oldMode, newMode    lockd.TLSMode
		otherCA             bool
		gossipKey           string
		wantLocal, wantPeer string
	}{
		{
			name: "TLS", oldMode: noTLS, newMode: lockd.TLSRequire,
			wantLocal: "peer does not use TLS", wantPeer: "peer requires TLS",
		},
		{
			name: "plaintext", oldMode: lockd.TLSRequire, newMode: noTLS,
			wantLocal: "the peer requires TLS", wantPeer: "does not use TLS",
		},
		{
			name: "skip", oldMode: lockd.TLSAllow, newMode: lockd.TLSRequire,
			wantLocal: "without TLS", wantPeer: "peer requires TLS",
		},
		{name: "CA", otherCA: true, wantLocal: "unknown CA", wantPeer: "unknown CA"},
		{
			name: "gossip key", oldMode: noTLS, newMode: noTLS, gossipKey: key,
			wantLocal: "uses gossip key", wantPeer: "no gossip key",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			withSimCluster(t, func(t *testing.T, sim *simCluster) {
				p := newPKI(t)
				sim.startThree(p.withMode(test.oldMode))
				if test.otherCA {
					p = newPKI(t)
				}
				n := sim.Nodes[2]
				sim.restartWith(n, func(c *lockd.Config) { p.withMode(test.newMode)(c); c.GossipKey = test.gossipKey })
				time.Sleep(4 * time.Second)
				wantMismatch(sim, n, test.wantLocal)
				wantMismatch(sim, sim.Nodes[0], test.wantPeer)
				status, body := sim.httpGet(n, "/ready", nil)
				ready := test.gossipKey != "" // Raft does not depend on gossip
				hasReason := strings.Contains(body, test.wantLocal) && !strings.Contains(body, "voters are down")
				if (status == http.StatusOK) != ready || !hasReason {
					t.Errorf("/ready: %d %s, want ready = %t and %q", status, body, ready, test.wantLocal)
				}
			})
		})
	}
}

func TestJoiningNodeReportsMismatches(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		p := newPKI(t)
		sim.startThree(p.withMode(lockd.TLSRequire))
		plaintext, otherName := sim.add(), sim.add(func(c *lockd.Config) { c.ClusterName = "other" })
		plaintext.Start()
		otherName.Start()
		time.Sleep(4 * time.Second)
		for n, want := range map[*testcluster.Node]string{plaintext: "TLS mismatch", otherName: "cluster name"} {
			if reason := sim.status(n).Waits; !strings.Contains(reason, want) {
				t.Errorf("%s: reason for not joining = %q, want %q", n.Config.Name, reason, want)
			}
		}
	})
}

func TestSecuredSingleNodeRejectsUnauthenticatedJoin(t *testing.T) {
	for name, protect := range map[string]func(*pki, *lockd.Config){
		"access rules": func(p *pki, c *lockd.Config) {
			c.AccessFile = p.writeFile("access.yaml", []byte("anonymous: { may: [{ see: public/ }] }\n"))
		},
		"client certificates": func(p *pki, c *lockd.Config) {
			var err error
			c.ClientTLS, err = p.clientCerts.Server(nil)
			p.must(err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSimCluster(t, func(t *testing.T, sim *simCluster) {
				single := sim.add(func(c *lockd.Config) {
					c.Join, c.BootstrapExpect, c.ListenGossip = nil, 0, lockd.Off
					protect(newPKI(t), c)
				})
				single.Start()
				sim.awaitMembers("n1", single)
				joiner := sim.add(func(c *lockd.Config) {
					c.Join, c.ListenHTTP = []string{single.Config.ListenRaft}, hostIP(1)+":7403"
				})
				joiner.Start()
				time.Sleep(10 * time.Second)
				if got := sim.status(single).Nodes; len(got) != 1 {
					t.Errorf("members: %+v, want only n1", got)
				}
				if _, got := sim.httpGet(joiner, "/ready", nil); !strings.Contains(got, "--tls-ca") {
					t.Errorf("/ready of the new node: %q, want advice about --tls-ca", got)
				}
			})
		})
	}
}

func TestInvalidTLSModes(t *testing.T) {
	for want, c := range map[string]lockd.Config{
		`"sometimes" is not allow`:       {TLSMode: "sometimes", ClientTLS: &tls.Config{}},
		"prefer needs a TLS certificate": {TLSMode: lockd.TLSPrefer},
		"combined with AccessFile":       {TLSMode: lockd.TLSAllow, ClientTLS: &tls.Config{}, AccessFile: "a"},
	} {
		c.Memory = true
		wantError(t, "Validate", c.Validate(), want)
	}
}
