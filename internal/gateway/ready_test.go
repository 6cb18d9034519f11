package gateway_test

import (
	"context"
	"crypto/tls"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/certs"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// wantReadiness checks that Ready fails with the given reason, or succeeds if that is empty.
func wantReadiness(t *testing.T, g *gateway.Gateway, reason string) {
	t.Helper()
	err := g.Ready(t.Context())
	if (err == nil) != (reason == "") || (err != nil && !strings.Contains(err.Error(), reason)) {
		t.Errorf("Ready() = %v, want the reason %q", err, reason)
	}
}

func TestReadinessNeedsAUsableIdentity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, root, err := certs.NewAuthority("lockd", time.Now().AddDate(1, 0, 0))
		if err != nil {
			t.Fatal(err)
		}
		issued, err := ca.IssueClient("sidecar", time.Now().Add(time.Hour))
		if err != nil {
			t.Fatal(err)
		}
		pair, err := tls.X509KeyPair(issued.CertPEM, issued.KeyPEM)
		if err != nil {
			t.Fatal(err)
		}
		c := startCertified(t, "", func(c *lockd.Config) { c.ClientTLS.ClientCAs.AddCert(root.Certificate) })
		config := c.config
		config.Credential, config.TLS = nil, config.TLS.Clone()
		config.TLS.Certificates = []tls.Certificate{pair}
		g := start(t, gateway.Options{Client: config})
		wantReadiness(t, g, "") // all callers may have credentials
		if err := g.Do(t.Context(), &gateway.Caller{}, put("jobs/a", "v")); err == nil {
			t.Error("an unlisted certificate acquired a key")
		}
		const unlisted = `do not list the gateway's certificate "sidecar"`
		for _, test := range []struct{ rules, reason string }{
			{identityRule("sidecar", "hold: jobs/"), ""},
			{identityRule("sidecar", "see: jobs/"), ""},
			{"  sidecar: { certificates: [sidecar], may: [] }", "allow the gateway no locks"},
			{"anonymous: { may: [{ hold: jobs/ }] }", ""},
			{"anonymous: { may: [{ see: jobs/ }] }", unlisted},
			{"", unlisted},
		} {
			c.reload(test.rules)
			wantReadiness(t, g, test.reason)
		}

		// Callers with credentials do not need the gateway's identity.
		wantReadiness(t, start(t, gateway.Options{Client: config, RequireCredential: true}), "")
		if err := g.Authenticate(t.Context(), "wrong"); err == nil {
			t.Error("a wrong credential was accepted")
		}
		wantReadiness(t, g, unlisted)
		if err := g.Authenticate(t.Context(), "gateway"); err != nil {
			t.Error(err)
		}
		wantReadiness(t, g, "")
	})
}

func TestReadinessNeedsRulesForRequiredCredentials(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testcluster.Cluster) {
		wantReadiness(t, start(t, gateway.Options{Client: clientConfig(c), RequireCredential: true}), "no access rules")
	})
}

func TestReadinessNeedsAValidCertificate(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testcluster.Cluster) {
		from := time.Now().Add(time.Second)
		validity := func() (notBefore, notAfter time.Time) { return from, from.Add(2 * time.Second) }
		g := start(t, gateway.Options{Client: clientConfig(c), Validity: validity})
		for _, reason := range []string{"--tls-cert", "", "--tls-cert"} {
			wantReadiness(t, g, reason)
			advance(2 * time.Second)
		}
	})
}

// An unforwardedConn imitates a follower that has a leader but cannot forward to it.
type unforwardedConn struct {
	net.Conn
	isRepaired *atomic.Bool
}

func (c unforwardedConn) Write(frame []byte) (int, error) {
	const typeOffset = 4
	kind := wire.Type(frame[typeOffset])
	if !c.isRepaired.Load() && (kind == wire.TypeReadKey || kind == wire.TypeReleaseLease) {
		return len(frame), nil
	}
	return c.Conn.Write(frame)
}

func TestReadinessNeedsAPathToTheLeader(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testcluster.Cluster) {
		config := clientConfig(c)
		dial := config.Dial
		config.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := dial(ctx, address)
			return unforwardedConn{conn, new(atomic.Bool)}, err
		}
		wantReadiness(t, start(t, gateway.Options{Client: config}), "lockd-gateway-readiness")
	})
}

func TestReadinessNeedsAPathToTheLeaderDespiteAccessRules(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCertified(t, "anonymous: { may: [{ hold: jobs/ }] }")
		var isRepaired atomic.Bool
		config := c.config
		config.TLS, config.Credential = nil, nil
		config.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := c.config.Dial(ctx, address)
			return unforwardedConn{tls.Client(conn, c.config.TLS), &isRepaired}, err
		}
		g := start(t, gateway.Options{Client: config})
		if err := g.Do(t.Context(), &gateway.Caller{}, put("jobs/a", "v")); err == nil {
			t.Fatal("a key was acquired without a path to the leader")
		}
		for range 2 {
			wantReadiness(t, g, "lockd-gateway-readiness")
		}
		isRepaired.Store(true)
		advance(time.Minute)
		wantReadiness(t, g, "")

		observer := testcluster.NewClient(t, c.config)
		before, err1 := observer.Status(t.Context(), "")
		wantReadiness(t, g, "")
		after, err2 := observer.Status(t.Context(), "")
		if err1 != nil || err2 != nil || after.Commit != before.Commit {
			t.Errorf("a check cost %d log entries (errors: %v, %v), want none", after.Commit-before.Commit, err1, err2)
		}
	})
}

func TestStalledDisksLeaveTheGatewayReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disks []*lockd.MemoryDisk
		c := startCertified(t, "anonymous: { may: [{ hold: jobs/ }] }", func(c *lockd.Config) {
			disks = append(disks, c.Disk)
		})
		config := c.config
		config.Credential = nil
		g := start(t, gateway.Options{Client: config})
		for _, disk := range disks {
			disk.SetSyncDelay(20 * time.Second)
			t.Cleanup(func() { disk.SetSyncDelay(0) })
		}
		if err := g.Do(t.Context(), &gateway.Caller{}, put("jobs/a", "v")); err == nil {
			t.Fatal("a key was acquired without a disk")
		}
		wantReadiness(t, g, "")
	})
}
