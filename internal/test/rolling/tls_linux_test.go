package rolling

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lockd/lockd/client/go"
)

// securing applies the procedures of docs/enable-tls.md to a fleet under load.
type securing struct {
	*fleet
	load     *load
	base     map[*machine][]string      // flags without any security setting
	client   atomic.Pointer[tls.Config] // used by the next connection of each client; nil for plaintext
	restarts int

	anonymous, app *tls.Config // for clients without and with a certificate
}

// TestRestartEnablesSecurity enables TLS, client certificates, access rules and a gossip key by
// rolling restarts under load, and then disables TLS again. No request may fail, and the locks that
// are held throughout keep their sessions and tokens.
func TestRestartEnablesSecurity(t *testing.T) {
	if rounds(t) == 0 {
		t.Skip("about 30 restarts of real processes per cluster: make soak SUITE=rolling")
	}
	for name, gossip := range map[string]bool{"static": false, "gossip": true} {
		t.Run(name, func(t *testing.T) {
			s := startSecuring(t, gossip)
			if gossip {
				for _, m := range s.machines {
					s.base[m] = append(s.base[m], "--gossip-key-file", s.key)
				}
				s.roll("")
			}
			s.enableTLS()
			s.enableClientCertificatesAndRules()
			s.roll("prefer")
			s.client.Store(nil)
			s.roll("allow")
			s.roll("")
			t.Logf("%d restarts, %d requests", s.restarts, s.load.finish())
		})
	}
}

func (s *securing) enableTLS() {
	s.roll("allow")
	s.awaitStatus("client port, no TLS")
	s.client.Store(s.anonymous)
	s.roll("prefer")
	s.awaitStatus("no client without TLS")
	s.roll("require")
	s.wantRejected("speaks TLS")
}

func (s *securing) enableClientCertificatesAndRules() {
	clientCA := []string{"--tls-client-ca", s.path("ca.pem")}
	s.roll("optional-client-cert", clientCA...)
	s.awaitStatus("client port, no certificate")
	s.client.Store(s.app)
	s.roll("require", clientCA...)
	s.wantRejected("certificate", "--cacert", s.path("ca.pem"))

	rules := "identities:\n  app: { certificates: [app], may: [{ hold: '' }] }\n"
	if err := os.WriteFile(s.path("access.yaml"), []byte(rules), 0o600); err != nil {
		s.t.Fatal(err)
	}
	s.roll("require", append(clientCA, "--access-file", s.path("access.yaml"))...)
}

// startSecuring starts three nodes without any security setting, and a load on them.
func startSecuring(t *testing.T, gossip bool) *securing {
	t.Helper()
	s := &securing{fleet: newFleet(t, 3, gossip), base: map[*machine][]string{}}
	s.must(s.run("tls", "ca", "--dir", s.dir))
	s.must(s.run("tls", "client", "--dir", s.dir, "app"))
	for _, m := range s.machines {
		s.must(s.run("tls", "node", "--dir", s.dir, m.name+"="+m.host))
		if i := slices.Index(m.flags, "--gossip-key-file"); i >= 0 {
			m.flags = slices.Delete(m.flags, i, i+2)
		}
		s.base[m] = m.flags
	}
	ca, err := os.ReadFile(s.path("ca.pem"))
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.LoadX509KeyPair(s.path("app.pem"), s.path("app.key"))
	if err != nil {
		t.Fatal(err)
	}
	s.anonymous = &tls.Config{RootCAs: x509.NewCertPool()}
	s.anonymous.RootCAs.AppendCertsFromPEM(ca)
	s.app = s.anonymous.Clone()
	s.app.Certificates = []tls.Certificate{pair}

	s.found()
	s.load = startLoad(t, clientsOf(s.machines), func(c *client.Config) { c.Dial = s.dial })
	s.load.more()
	return s
}

func (s *securing) path(name string) string { return filepath.Join(s.dir, name) }

// dial lets a client change its protocol without losing its session.
func (s *securing) dial(ctx context.Context, address string) (net.Conn, error) {
	if config := s.client.Load(); config != nil {
		return (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", address)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// roll restarts each node with a TLS mode and further flags. An empty mode means no TLS.
func (s *securing) roll(mode string, flags ...string) {
	s.t.Helper()
	for _, m := range s.machines {
		m.flags = slices.Concat(s.base[m], flags)
		if mode != "" {
			m.flags = append(m.flags, "--tls-mode", mode, "--tls-ca", s.path("ca.pem"),
				"--tls-cert", s.path(m.name+".pem"), "--tls-key", s.path(m.name+".key"))
		}
		s.terminate(m)
		s.load.more()
		s.start(m)
		s.awaitWell(m)
		s.load.more()
		s.restarts++
	}
}

// awaitStatus waits until "lockd cluster status" prints a text for at least one node.
func (s *securing) awaitStatus(want string) {
	s.t.Helper()
	s.await("lockd cluster status", func() error {
		var all []string
		for _, m := range s.machines {
			out, err := s.run("cluster", "status", "--http", m.http())
			if err != nil {
				return err
			}
			all = append(all, strings.Fields(out)...)
		}
		if text := strings.Join(all, " "); !strings.Contains(text, want) {
			return fmt.Errorf("%q is missing in: %s", want, text)
		}
		return nil
	})
}

// wantRejected checks that "lockd ls" with the given flags fails on every node.
func (s *securing) wantRejected(want string, flags ...string) {
	s.t.Helper()
	for _, m := range s.machines {
		_, err := s.run(append([]string{"ls", "--timeout", "1s", "-e", m.client()}, flags...)...)
		if err == nil || !strings.Contains(err.Error(), want) {
			s.t.Errorf("lockd ls %v on %s: %v, want an error with %q", flags, m.name, err, want)
		}
	}
}
