package lockd_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/membership"
)

// The ports of a node, as the fields of Config name them.
var allPorts = []string{"Client", "Raft", "Gossip", "HTTP"}

// A security is a combination of the security settings of "lockd serve".
type security struct {
	cert, nodeCA, clientCA, gossipKey bool
	mode                              lockd.TLSMode
	anonymous                         string // the rule for anonymous; empty for no access file
}

func allSecurities() (all []security) {
	certificates := []security{{}}
	for _, mode := range []lockd.TLSMode{lockd.TLSAllow, lockd.TLSPrefer, lockd.TLSOptionalClientCert, ""} {
		for i := range 4 {
			certificates = append(certificates, security{cert: true, nodeCA: i&1 != 0, clientCA: i&2 != 0, mode: mode})
		}
	}
	for _, s := range certificates {
		for _, s.anonymous = range []string{"", `watch: ""`, `hold: ""`, `break: ""`, `admin: true`} {
			for _, s.gossipKey = range []bool{false, true} {
				all = append(all, s)
			}
		}
	}
	return all
}

// expose configures a single node that listens on the network at ports, and on loopback otherwise.
func (p *pki) expose(c *lockd.Config, ports []string, s security) {
	address := func(name string, port int) string {
		if slices.Contains(ports, name) {
			return fmt.Sprintf("%s:%d", hostIP(0), port)
		}
		return fmt.Sprintf("127.0.0.1:%d", port)
	}
	c.ListenClient, c.ListenRaft = address("Client", 7400), address("Raft", 7401)
	c.ListenGossip, c.ListenHTTP = address("Gossip", 7402), address("HTTP", 7403)
	c.Name, c.Memory, c.Insecure, c.Join = "n1", true, false, nil
	if s.gossipKey {
		c.GossipKey = membership.NewKey().String()
	}
	if s.anonymous != "" {
		name := strings.Fields(s.anonymous)[0] + "yaml"
		c.AccessFile = p.writeFile(strings.Replace(name, ":", ".", 1), []byte("anonymous: {may: [{"+s.anonymous+"}]}"))
	}
	if !s.cert {
		return
	}
	p.withMode(s.mode)(c)
	if !s.nodeCA {
		c.RaftTLS, c.PeerTLS, c.CheckNode = nil, nil, nil
	}
	if !s.clientCA {
		current, err := c.ClientTLS.GetConfigForClient(nil)
		p.must(err)
		current.ClientAuth, current.VerifyConnection = tls.RequestClientCert, nil
		c.ClientTLS = current
	}
}

// intrusions returns what another host achieves at the given ports of n1 without a credential.
func (sim *simCluster) intrusions(p *pki, ports []string) (achieved []string) {
	n := sim.Nodes[0]
	note := func(what string, succeeded bool) {
		if succeeded && !slices.Contains(achieved, what) {
			achieved = append(achieved, what)
		}
	}
	for _, config := range []*tls.Config{nil, p.anonymousTLS} {
		if slices.Contains(ports, "Client") {
			c, err := client.New(client.Config{
				Endpoints: []string{n.Config.ListenClient}, Dial: sim.dialFrom("intruder", config),
				OnUnreachable: func(time.Duration, error) {},
			})
			p.must(err)
			ctx, cancel := context.WithTimeout(sim.t.Context(), time.Second)
			_, err = c.TryLease(ctx, "payroll", time.Second)
			note("lock", err == nil)
			err = c.SetSlots(ctx, "pool", 2)
			note("break", err == nil)
			_ = c.Close(ctx)
			cancel()
		}
		if slices.Contains(ports, "HTTP") {
			status, _ := sim.httpGet(n, "/snapshot", config)
			note("snapshot", status == http.StatusOK)
			status, _ = sim.httpDo(n, http.MethodPost, "/v1/locks/web?ttl=1s", config)
			note("lock over HTTP", status/100 == 2)
		}
	}
	for port, seed := range map[string]string{"Raft": n.Config.ListenRaft, "Gossip": n.Config.ListenGossip} {
		if !slices.Contains(ports, port) {
			continue
		}
		intruder := sim.add(func(c *lockd.Config) { c.Join = []string{seed} })
		intruder.Start()
		time.Sleep(3 * time.Second)
		synctest.Wait()
		if port == "Raft" {
			note("raft", !strings.Contains(sim.status(intruder).Waits, "TLS mismatch"))
		} else {
			members, err := intruder.GossipMembers()
			p.must(err)
			note("gossip", len(members) > 1)
		}
		intruder.Crash()
	}
	slices.Sort(achieved)
	return achieved
}

func TestOtherHostGetsNothingWithoutCredential(t *testing.T) {
	tier.System(t)
	for _, ports := range [][]string{{"Client"}, {"Raft"}, {"Gossip"}, {"HTTP"}, allPorts} {
		t.Run(strings.Join(ports, "+"), func(t *testing.T) {
			started := 0
			withSimCluster(t, func(t *testing.T, sim *simCluster) {
				p := newPKI(t)
				n := sim.add()
				defaults := n.Config
				for _, s := range allSecurities() {
					// A key matters only to gossip, and the rules only to clients.
					hasGossip := slices.Contains(ports, "Gossip")
					hasClients := slices.Contains(ports, "Client") || slices.Contains(ports, "HTTP")
					if (s.gossipKey && !hasGossip) || (!hasClients && strings.Contains(s.anonymous, `: ""`)) {
						continue
					}
					n.Config = defaults
					n.Config.Disk = nil
					p.expose(&n.Config, ports, s)
					if n.Config.Validate() != nil {
						continue
					}
					started++
					sim.Nodes = sim.Nodes[:1]
					n.Start()
					n.WaitReady()
					if got := sim.intrusions(p, ports); len(got) > 0 {
						t.Errorf("with %+v, another host achieved %q", s, got)
					}
					if slices.Contains(ports, "HTTP") {
						if status, body := sim.httpGet(n, "/ready", nil); status != http.StatusOK {
							t.Errorf("with %+v, a plaintext probe got %d %s", s, status, body)
						}
					}
					n.Crash()
				}
			})
			if started == 0 {
				t.Error("no combination of settings starts")
			}
			t.Logf("%d combinations started", started)
		})
	}
}

// This test is also the control for the one above: it shows that each intrusion can succeed.
func TestInsecureNodeServesAnyHost(t *testing.T) {
	for anonymous, want := range map[string][]string{
		"":         {"break", "gossip", "lock", "raft", "snapshot"},
		`hold: ""`: {"gossip", "lock", "lock over HTTP", "raft"},
	} {
		withSimCluster(t, func(t *testing.T, sim *simCluster) {
			p := newPKI(t)
			n := sim.add(func(c *lockd.Config) { p.expose(c, allPorts, security{anonymous: anonymous}) })
			n.Config.Insecure = true
			n.Start()
			n.WaitReady()
			if got := sim.intrusions(p, allPorts); !slices.Equal(got, want) {
				t.Errorf("anonymous %q: another host achieved %q, want %q", anonymous, got, want)
			}
		})
	}
}

func TestHalfSecureSettingsNameTheRemedy(t *testing.T) {
	p := newPKI(t)
	secure := security{cert: true, nodeCA: true, clientCA: true, gossipKey: true}
	for want, weaken := range map[string]func(*security){
		"":                                       func(*security) {},
		"lockd tls node n1=" + hostIP(0):         func(s *security) { s.cert = false },
		"add --tls-ca ca.pem":                    func(s *security) { s.nodeCA = false },
		"add --tls-client-ca ca.pem":             func(s *security) { s.clientCA = false },
		"lockd keyring generate":                 func(s *security) { s.gossipKey = false },
		"while TLSMode is prefer":                func(s *security) { s.mode = lockd.TLSPrefer },
		"remove the permission hold from anonym": func(s *security) { s.clientCA, s.anonymous = false, `hold: ""` },
	} {
		s, c := secure, lockd.Config{}
		weaken(&s)
		p.expose(&c, allPorts, s)
		if want != "" {
			wantError(t, "Validate", c.Validate(), want)
			wantError(t, "Validate", c.Validate(), "LOCKD_INSECURE=true")
			c.Insecure = true
		}
		if err := c.Validate(); err != nil {
			t.Errorf("%+v with Insecure = %t: %v", s, c.Insecure, err)
		}
	}
}

func TestReloadCannotOpenNodeToAnonymous(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		p := newPKI(t)
		ports := []string{"Client", "HTTP"}
		n := sim.add(func(c *lockd.Config) { p.expose(c, ports, security{cert: true, anonymous: `watch: ""`}) })
		n.Start()
		n.WaitReady()
		p.writeFile("watch.yaml", []byte(`anonymous: {may: [{hold: ""}]}`))
		wantError(t, "ReloadAccess", n.ReloadAccess(), "remove the permission hold")
		if got := sim.intrusions(p, ports); len(got) > 0 {
			t.Errorf("another host achieved %q", got)
		}
	})
}

func TestClientCertificateDownloadsSnapshotWithoutRules(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		p := newPKI(t)
		n := sim.add(func(c *lockd.Config) {
			p.expose(c, allPorts, security{cert: true, nodeCA: true, clientCA: true})
			c.Insecure = true // for gossip; it must not weaken the other ports
			c.Metrics = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
		})
		n.Start()
		n.WaitReady()
		for _, test := range []struct {
			path   string
			config *tls.Config
			want   int
		}{
			{"/snapshot", nil, http.StatusBadRequest},
			{"/snapshot", p.anonymousTLS, http.StatusUnauthorized},
			{"/snapshot", p.appTLS, http.StatusOK},
			{"/v1/locks", p.anonymousTLS, http.StatusUnauthorized},
			{"/v1/locks", p.appTLS, http.StatusOK},
			{"/metrics", nil, http.StatusOK},
		} {
			if got, body := sim.httpGet(n, test.path, test.config); got != test.want {
				t.Errorf("%s with TLS %t: got %d %.80q, want %d", test.path, test.config != nil, got, body, test.want)
			}
		}
	})
}

func TestCheckNodeProtectsRaftPort(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		p := newPKI(t)
		n := sim.add(func(c *lockd.Config) {
			p.expose(c, allPorts, security{cert: true, nodeCA: true, clientCA: true, gossipKey: true})
			c.RaftTLS = c.RaftTLS.Clone()
			c.RaftTLS.GetConfigForClient = c.ClientTLS.GetConfigForClient // accepts any certificate of the CA
		})
		n.Start()
		n.WaitReady()
		conn, err := sim.dialFrom("app", p.appTLS)(t.Context(), n.Config.ListenRaft)
		p.must(err)
		defer func() { _ = conn.Close() }()
		_, err = conn.Read(make([]byte, 1))
		wantError(t, "read from the Raft port", err, "bad certificate")
	})
}

func TestOnlyLocalInitOfSingleNodeNeedsNoIdentity(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		p := newPKI(t)
		n := sim.add(func(c *lockd.Config) {
			p.expose(c, []string{"Client"}, security{cert: true, anonymous: `watch: ""`})
			c.Name = hostIP(0) // BubbleHTTP listens on the node's name
			testcluster.BubbleHTTP(0, c)
		}, onDisk(t, func(*lockd.Config) {}))
		n.Start()
		sim.wantWaiting(n, "lockd cluster init")
		for _, step := range []struct {
			host, method, path string
			want               int
		}{
			{hostIP(0), http.MethodPost, "/cluster/init", http.StatusUnauthorized},
			{"localhost", http.MethodPost, "/keyring", http.StatusUnauthorized},
			{"localhost", http.MethodGet, "/status", http.StatusOK},
			{"localhost", http.MethodPost, "/cluster/init", http.StatusOK},
			{"localhost", http.MethodGet, "/status", http.StatusUnauthorized},
		} {
			got, body := sim.httpDo(n, step.method, step.path, p.anonymousTLS, func(r *http.Request) {
				r.Host = step.host
				r.Header.Set("Content-Type", "application/json")
			})
			if got != step.want {
				t.Errorf("%+v: got %d %s", step, got, body)
			}
			if step.path == "/cluster/init" && got == http.StatusOK {
				n.WaitReady() // the response precedes the node's start in its cluster
			}
		}
	})
}
