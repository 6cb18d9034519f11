//go:build unix

package clients

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/test/testcluster"
)

const billingCredential = "the credential of billing"

// startBillingCluster starts a node whose access rules allow only locks below billing/.
func (fx *fixture) startBillingCluster() (accessFile string) {
	accessFile = filepath.Join(fx.TempDir(), "access.yaml")
	fx.writeBillingRules(accessFile, billingCredential)
	fx.startCluster(1, accessFile)
	return accessFile
}

func (fx *fixture) writeBillingRules(file, credential string) {
	rules := fmt.Sprintf("identities:\n  billing:\n    credentials: [%v]\n    may: [{ hold: billing/ }]\n",
		access.HashOf([]byte(credential)))
	fx.must(os.WriteFile(file, []byte(rules), 0o600))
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

	d = fx.startDriver()
	d.call(d.connectRequest(longTTL))
	resp = d.next(d.send(lock("billing/a")), "")
	checkEqual(fx, "error without a credential", resp.Error, "unauthenticated")
	fx.checkContains(resp.Message, "LOCKD_CERT", "LOCKD_CREDENTIAL_FILE")
}

func renewedCredential(fx *fixture) {
	accessFile := fx.startBillingCluster()
	d := fx.startDriver()
	connect := d.connectRequest(longTTL)
	connect.CredentialFile = filepath.Join(fx.TempDir(), "credential")
	fx.must(os.WriteFile(connect.CredentialFile, []byte("revoked\n"), 0o600))
	d.call(connect)
	d.callWantError(lock("billing/a"), "unauthenticated")
	fx.must(os.WriteFile(connect.CredentialFile, []byte(billingCredential+"\n"), 0o600))
	hold := d.call(lock("billing/a"))

	// The lock survives a rotation of the credential with which the client is connected.
	fx.must(os.WriteFile(connect.CredentialFile, []byte("the next credential\n"), 0o600))
	fx.writeBillingRules(accessFile, "the next credential")
	fx.must(fx.cluster.Server(0).ReloadAccess())
	d.call(Request{Op: "set_value", TargetID: hold.ID, Value: "v"})

	// A file is empty for a moment while it is rewritten.
	fx.must(os.Truncate(connect.CredentialFile, 0))
	d.proxy.reset(passAll)
	d.release(hold)
}

// A tlsWorker is a driver that leads an election on a node that requires a client certificate. It
// bypasses the proxy, which cannot decode TLS.
type tlsWorker struct {
	*driver
	node *testcluster.MTLSNode
	hold Response
}

func (fx *fixture) startTLSWorker() *tlsWorker {
	node := testcluster.StartMTLS(fx.T)
	fx.cluster = node.Cluster
	d := fx.startDriver()
	connect := d.connectRequest(longTTL)
	connect.Endpoints = node.Endpoints()
	connect.CAFile = node.CAFile
	connect.CertFile = node.CertFile
	connect.KeyFile = node.KeyFile
	d.call(connect)
	return &tlsWorker{driver: d, node: node, hold: d.call(Request{Op: "campaign", Name: "a", Value: "first"})}
}

// restartNode restarts the node and sends a request, which needs a new connection.
func (w *tlsWorker) restartNode() (id int) {
	w.node.Restart()
	return w.send(Request{Op: "set_value", TargetID: w.hold.ID, Value: "next"})
}

// renewedCertificate checks that a leader keeps its lock while its certificate is renewed, the old
// certificate expires and the node restarts.
func renewedCertificate(fx *fixture) {
	w := fx.startTLSWorker()
	renewed := w.node.Issue(3 * time.Hour)
	fx.must(os.WriteFile(w.node.CertFile, renewed.CertPEM, 0o600)) // the key does not match yet
	w.wantSuccess(w.restartNode())

	w.node.Install(renewed)
	w.node.AdvanceClock(2 * time.Hour)
	w.wantSuccess(w.restartNode())
	checkEqual(fx, "held", w.held(w.hold), true)
}

// expiredCertificate checks that the client names an expired certificate as the cause of an outage,
// and that it recovers when the certificate is renewed.
func expiredCertificate(fx *fixture) {
	w := fx.startTLSWorker()
	expiring := w.node.Issue(3 * time.Second)
	w.node.Install(expiring)
	w.node.AdvanceClock(2 * time.Hour)
	expiry := expiring.Certificate.NotAfter
	fx.await("the certificate to expire", func() bool { return time.Since(expiry) > time.Second })
	id := w.restartNode()
	fx.await("a warning that names the certificate", func() bool {
		text := w.stderr()
		return strings.Contains(text, w.node.CertFile) && strings.Contains(text, " expired")
	})
	w.node.Install(w.node.Issue(3 * time.Hour))
	w.next(id, "") // the request may have timed out
	w.call(lock("b"))
	checkEqual(fx, "held", w.held(w.hold), true)
}
