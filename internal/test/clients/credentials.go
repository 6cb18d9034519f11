//go:build unix

package clients

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/security/certs"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

const billingCredential = "the credential of billing"

// startBillingCluster starts a node whose access rules allow only locks below billing/.
func (fx *fixture) startBillingCluster() {
	rules := fmt.Sprintf("identities:\n  billing:\n    credentials: [%v]\n    may: [{ hold: billing/ }]\n",
		access.HashOf([]byte(billingCredential)))
	file := filepath.Join(fx.TempDir(), "access.yaml")
	fx.must(os.WriteFile(file, []byte(rules), 0o600))
	fx.startCluster(1, file)
}

func credentials(fx *fixture) {
	fx.startBillingCluster()
	d := fx.startDriver()
	connect := d.connectRequest(longTTL)
	connect.Credential = billingCredential
	d.call(connect)
	hold := d.call(lock("billing/a"))
	d.callWantError(lock("payroll/a"), "forbidden")
	d.callWantError(Request{Op: "watch", Name: "payroll/a"}, "forbidden")
	d.proxy.reset(passAll)
	d.release(hold)

	d = fx.startDriver()
	connect = d.connectRequest(longTTL)
	connect.Credential = "wrong"
	resp := d.next(d.send(connect), "")
	if resp.Error == "" { // the client connects on first use
		resp = d.next(d.send(lock("billing/a")), "")
	}
	checkEqual(fx, "error with a wrong credential", resp.Error, "unauthenticated")
}

func renewedCredential(fx *fixture) {
	fx.startBillingCluster()
	d := fx.startDriver()
	connect := d.connectRequest(longTTL)
	connect.CredentialFile = filepath.Join(fx.TempDir(), "credential")
	fx.must(os.WriteFile(connect.CredentialFile, []byte("revoked\n"), 0o600))
	d.call(connect)
	d.callWantError(lock("billing/a"), "unauthenticated")
	fx.must(os.WriteFile(connect.CredentialFile, []byte(billingCredential+"\n"), 0o600))
	hold := d.call(lock("billing/a"))

	// A file is empty for a moment while it is rewritten.
	fx.must(os.Truncate(connect.CredentialFile, 0))
	d.proxy.reset(passAll)
	d.release(hold)
}

// A tlsWorker is a driver that holds a lock on a node that requires a client certificate. It
// bypasses the proxy, which cannot decode TLS.
type tlsWorker struct {
	*driver
	hold              Response
	ca                *certs.Authority
	certFile, keyFile string
	clockOffset       atomic.Int64 // added to the time at which the node verifies certificates
}

// startTLSWorker starts a node and a worker whose certificate is valid for an hour.
func (fx *fixture) startTLSWorker() *tlsWorker {
	tomorrow := time.Now().Add(24 * time.Hour)
	ca, root, err := certs.NewAuthority("test", tomorrow)
	fx.must(err)
	node, err := ca.IssueNode("test", "n1", []string{"127.0.0.1"}, tomorrow)
	fx.must(err)
	pair, err := tls.X509KeyPair(node.CertPEM, node.KeyPEM)
	fx.must(err)
	dir := fx.TempDir()
	w := &tlsWorker{ca: ca, certFile: filepath.Join(dir, "worker.crt"), keyFile: filepath.Join(dir, "worker.key")}
	config := &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, Certificates: []tls.Certificate{pair},
		ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool(),
		Time: func() time.Time { return time.Now().Add(time.Duration(w.clockOffset.Load())) },
	}
	config.ClientCAs.AddCert(root.Certificate)
	fx.cluster = testcluster.Start(fx.T, 1, func(_ int, c *lockd.Config) { c.ClientTLS = config })

	w.driver = fx.startDriver()
	w.install(w.issue(time.Hour))
	connect := w.connectRequest(longTTL)
	connect.Endpoints, connect.CertFile, connect.KeyFile = fx.cluster.Endpoints(), w.certFile, w.keyFile
	connect.CAFile = filepath.Join(dir, "ca.crt")
	fx.must(os.WriteFile(connect.CAFile, root.CertPEM, 0o600))
	w.call(connect)
	w.hold = w.call(Request{Op: "campaign", Name: "a", Value: "first"})
	return w
}

func (w *tlsWorker) issue(lifetime time.Duration) *certs.Issued {
	issued, err := w.ca.IssueClient("worker", time.Now().Add(lifetime))
	w.fixture.must(err)
	return issued
}

func (w *tlsWorker) install(issued *certs.Issued) {
	w.fixture.must(os.WriteFile(w.certFile, issued.CertPEM, 0o600))
	w.fixture.must(os.WriteFile(w.keyFile, issued.KeyPEM, 0o600))
}

// restartNode restarts the node and sends a request that needs a new connection.
func (w *tlsWorker) restartNode() (id int) {
	w.fixture.cluster.Stop(0)
	w.fixture.cluster.Run(0)
	return w.send(Request{Op: "set_value", TargetID: w.hold.ID, Value: "next"})
}

// renewedCertificate checks that a leader keeps its lock while its certificate is renewed, the old
// certificate expires and the node restarts.
func renewedCertificate(fx *fixture) {
	w := fx.startTLSWorker()
	renewed := w.issue(3 * time.Hour)
	fx.must(os.WriteFile(w.certFile, renewed.CertPEM, 0o600)) // the key does not match yet
	w.wantSuccess(w.restartNode())

	w.install(renewed)
	w.clockOffset.Store(int64(2 * time.Hour))
	w.wantSuccess(w.restartNode())
	checkEqual(fx, "held", w.held(w.hold), true)
}

// expiredCertificate checks that the client names an expired certificate as the cause of an outage,
// and that it recovers when the certificate is renewed.
func expiredCertificate(fx *fixture) {
	w := fx.startTLSWorker()
	expiring := w.issue(3 * time.Second)
	w.install(expiring)
	w.clockOffset.Store(int64(2 * time.Hour))
	fx.await("the certificate to expire", func() bool { return time.Since(expiring.Certificate.NotAfter) > time.Second })
	id := w.restartNode()
	fx.await("a warning that names the certificate", func() bool {
		text := w.stderr()
		return strings.Contains(text, w.certFile) && strings.Contains(text, " expired")
	})
	w.install(w.issue(3 * time.Hour))
	w.next(id, "") // the request may have timed out
	w.call(lock("b"))
	checkEqual(fx, "held", w.held(w.hold), true)
}
