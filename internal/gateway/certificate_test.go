package gateway_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/security/certs"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// A certifiedConn is a connection whose client has presented a valid certificate.
type certifiedConn struct {
	net.Conn
	chain []*x509.Certificate
}

func (c certifiedConn) ConnectionState() tls.ConnectionState {
	return tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{c.chain}}
}

// newCA returns a function that issues chains whose client certificate is valid for a minute. All
// CAs have the same name.
func newCA(t *testing.T) (issue func(name string) []*x509.Certificate) {
	t.Helper()
	ca, root, err := certs.NewAuthority("lockd", time.Now().AddDate(1, 0, 0))
	if err != nil {
		t.Fatal(err)
	}
	return func(name string) []*x509.Certificate {
		issued, err := ca.IssueClient(name, time.Now().Add(time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		return []*x509.Certificate{issued.Certificate, root.Certificate}
	}
}

// A certifiedCluster is a node with a client CA, and a gateway that may hold shop/ and jobs/.
type certifiedCluster struct {
	*testcluster.Cluster
	t       *testing.T
	file    string
	issue   func(name string) []*x509.Certificate
	config  client.Config // of the gateway
	gateway *gateway.Gateway
}

// identityRule returns an identity whose credential and certificate name are its own name.
func identityRule(name, may string) string {
	return fmt.Sprintf("  %s: { certificates: [%[1]s], credentials: ['%v'], may: [{ %s }] }\n",
		name, access.HashOf([]byte(name)), may)
}

func startCertified(t *testing.T, rules string, options ...func(*lockd.Config)) *certifiedCluster {
	t.Helper()
	c := &certifiedCluster{t: t, file: filepath.Join(t.TempDir(), "access.yaml"), issue: newCA(t)}
	c.writeRules(rules)
	c.Cluster = testcluster.StartBubble(t, 1, func(_ int, config *lockd.Config) {
		config.AccessFile, config.ClientTLS = c.file, testcluster.BubbleTLS(t)
		config.ClientTLS.ClientAuth, config.ClientTLS.ClientCAs = tls.VerifyClientCertIfGiven, x509.NewCertPool()
		config.ClientTLS.ClientCAs.AddCert(c.issue("any")[1])
		for _, option := range options {
			option(config)
		}
	})
	c.config = clientConfig(c.Cluster)
	c.config.TLS, c.config.Credential = testcluster.BubbleTLS(t), []byte("gateway")
	c.config.TLS.Certificates = nil
	c.gateway = start(t, gateway.Options{Client: c.config})
	return c
}

func (c *certifiedCluster) writeRules(rules string) {
	c.t.Helper()
	rules = "identities:\n" + identityRule("gateway", "hold: [shop/, jobs/]") + rules
	if err := os.WriteFile(c.file, []byte(rules), 0o600); err != nil {
		c.t.Fatal(err)
	}
}

func (c *certifiedCluster) reload(rules string) {
	c.t.Helper()
	c.writeRules(rules)
	if err := c.Nodes[0].ReloadAccess(); err != nil {
		c.t.Fatal(err)
	}
	advance(time.Second)
}

// connect returns a function that runs a request on one connection and checks its result.
func (c *certifiedCluster) connect(chain []*x509.Certificate, credential string) func(func(*gateway.Txn) error, error) {
	ctx := gateway.WithConn(c.t.Context(), certifiedConn{chain: chain})
	return func(request func(*gateway.Txn) error, want error) {
		c.t.Helper()
		err := c.gateway.Do(ctx, &gateway.Caller{Protocol: gateway.Redis, Credential: credential}, request)
		if !errors.Is(err, want) {
			c.t.Errorf("credential %q: got %v, want %v", credential, err, want)
		}
	}
}

// peek reads a key and ignores the error, as a script can.
func peek(name string) func(*gateway.Txn) error {
	return func(tx *gateway.Txn) error {
		_, _ = tx.Get(name)
		return nil
	}
}

func TestAccessRulesApplyToCertificates(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCertified(t, identityRule("shop", "hold: [shop/, private/]")+identityRule("reader", `see: ""`)+
			"anonymous: { may: [{ see: jobs/ }] }")
		shop := c.connect(c.issue("shop"), "")
		shop(put("shop/a", "v"), nil)
		shop(peek("jobs/a"), client.ErrForbidden)
		shop(put("private/a", "v"), client.ErrForbidden) // the gateway lacks the permission

		reader := c.connect(c.issue("reader"), "")
		reader(peek("shop/a"), nil)
		reader(put("shop/b", "v"), client.ErrForbidden)
		reader(setTTL("shop/a", time.Second), client.ErrForbidden)
		reader(remove("shop/a"), client.ErrForbidden)

		stranger := c.connect(c.issue("stranger"), "")
		stranger(peek("jobs/a"), nil)
		stranger(remove("shop/a"), gateway.ErrUnauthenticated)
		c.connect(c.issue("stranger"), "shop")(put("private/a", "v"), nil)
		shop(remove("shop/a"), nil)
	})
}

func TestRevocationAppliesToOpenConnections(t *testing.T) {
	t.Parallel()
	for _, credential := range []string{"", "shop"} {
		synctest.Test(t, func(t *testing.T) {
			rules := identityRule("shop", "hold: shop/")
			c := startCertified(t, rules)
			shop := c.connect(c.issue("shop"), credential)
			shop(put("shop/a", "v"), nil)
			c.reload("")
			shop(remove("shop/a"), gateway.ErrUnauthenticated)
			shop(peek("shop/a"), gateway.ErrUnauthenticated)
			advance(2 * time.Minute) // the certificate expires
			shop(put("shop/b", "v"), gateway.ErrUnauthenticated)
			c.reload(rules)
			shop(remove("shop/a"), nil)
		})
	}
}

func TestCertificateOutsideTheRulesHasGatewayIdentity(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCertified(t, identityRule("shop", "hold: shop/"))
		c.connect(newCA(t)("shop"), "")(put("jobs/a", "v"), nil)
		c.connect(c.issue("shop"), "")(put("jobs/b", "v"), client.ErrForbidden)
	})
	for _, option := range []func(*lockd.Config){
		func(c *lockd.Config) { c.AccessFile = "" },
		func(c *lockd.Config) { c.ClientTLS.ClientAuth = tls.RequestClientCert },
	} {
		synctest.Test(t, func(t *testing.T) {
			c := startCertified(t, "", option)
			c.connect(c.issue("stranger"), "")(put("jobs/a", "v"), nil)
		})
	}
}

func TestForeignCertificateIsRejected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCertified(t, identityRule("shop", "hold: shop/"))
		c.gateway = start(t, gateway.Options{Client: c.config, RejectForeignCertificates: true})
		chain := newCA(t)("shop")
		c.connect(c.issue("shop"), "")(put("shop/a", "v"), nil)
		c.connect(chain, "")(remove("shop/a"), gateway.ErrUnauthenticated)
		c.connect(chain, "")(peek("shop/a"), gateway.ErrUnauthenticated) // from the cache
		c.connect(chain, "shop")(put("shop/b", "v"), nil)
	})
	// Without access rules, the gateway's identity has no permissions of its own.
	synctest.Test(t, func(t *testing.T) {
		c := startCertified(t, "", func(c *lockd.Config) { c.AccessFile = "" })
		c.gateway = start(t, gateway.Options{Client: c.config, RejectForeignCertificates: true})
		c.connect(newCA(t)("shop"), "")(put("jobs/a", "v"), nil)
	})
}

func TestRevokedCredentialGainsNothingWhenTheRulesAreRemoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCertified(t, identityRule("shop", "hold: shop/"))
		c.gateway = start(t, gateway.Options{Client: c.config, RequireCredential: true})
		shop := c.connect(c.issue("shop"), "shop")
		shop(put("shop/a", "v"), nil)
		c.reload("")
		c.Stop(0)
		c.Nodes[0].Config.AccessFile = ""
		c.Run(0)
		c.WaitReady()
		wantReadiness(t, c.gateway, "no access rules")
		shop(remove("shop/a"), gateway.ErrNoAccessRules)
	})
}

func TestCheckCertificate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCertified(t, identityRule("shop", `see: "", hold: [shop/eu/, private/]`))
		cl, err := client.New(c.config)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = cl.Close(context.Background()) }()
		got, err := cl.CheckCertificate(t.Context(), c.issue("shop"))
		want := client.CertificateAccess{Restricted: true, See: []string{"jobs/", "shop/"}, Hold: []string{"shop/eu/"}}
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("got error %v and permissions (-want +got):\n%s", err, diff)
		}
		for i, chain := range [][]*x509.Certificate{nil, {{Raw: []byte("x")}}, {{Raw: make([]byte, 1<<16)}}} {
			if _, err := cl.CheckCertificate(t.Context(), chain); !errors.Is(err, client.ErrInvalid) {
				t.Errorf("invalid chain %d: got %v, want ErrInvalid", i, err)
			}
		}
	})
}
