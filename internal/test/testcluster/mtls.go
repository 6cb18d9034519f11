package testcluster

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/security/certs"
	"github.com/lockd/lockd/lockd"
)

// An MTLSNode is a single node on loopback that requires a client certificate. It keeps its data
// across restarts.
type MTLSNode struct {
	*Cluster

	// CAFile, CertFile and KeyFile are the files of a client. Its first certificate is valid for
	// an hour.
	CAFile, CertFile, KeyFile string

	t           testing.TB
	ca          *certs.Authority
	clockOffset atomic.Int64
}

// StartMTLS starts an MTLSNode and waits until it is ready.
func StartMTLS(t testing.TB) *MTLSNode {
	t.Helper()
	dir, tomorrow := t.TempDir(), time.Now().Add(24*time.Hour)
	n := &MTLSNode{
		t:      t,
		CAFile: filepath.Join(dir, "ca.crt"), CertFile: filepath.Join(dir, "worker.crt"),
		KeyFile: filepath.Join(dir, "worker.key"),
	}
	ca, root, err := certs.NewAuthority("test", tomorrow)
	n.must(err)
	n.ca = ca
	n.must(os.WriteFile(n.CAFile, root.CertPEM, 0o600))
	n.Install(n.Issue(time.Hour))
	node, err := ca.IssueNode("test", "n1", []string{"127.0.0.1"}, tomorrow)
	n.must(err)
	pair, err := tls.X509KeyPair(node.CertPEM, node.KeyPEM)
	n.must(err)
	config := &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, Certificates: []tls.Certificate{pair},
		ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: x509.NewCertPool(),
		Time: func() time.Time { return time.Now().Add(time.Duration(n.clockOffset.Load())) },
	}
	config.ClientCAs.AddCert(root.Certificate)
	n.Cluster = Start(t, 1, func(_ int, c *lockd.Config) { c.ClientTLS = config })
	return n
}

// Issue returns a client certificate with a new key.
func (n *MTLSNode) Issue(lifetime time.Duration) *certs.Issued {
	issued, err := n.ca.IssueClient("worker", time.Now().Add(lifetime))
	n.must(err)
	return issued
}

// Install writes a certificate and its key to CertFile and KeyFile.
func (n *MTLSNode) Install(issued *certs.Issued) {
	n.must(os.WriteFile(n.CertFile, issued.CertPEM, 0o600))
	n.must(os.WriteFile(n.KeyFile, issued.KeyPEM, 0o600))
}

// AdvanceClock adds d to the time at which the node verifies certificates.
func (n *MTLSNode) AdvanceClock(d time.Duration) { n.clockOffset.Add(int64(d)) }

// Restart stops the node and starts it again.
func (n *MTLSNode) Restart() {
	n.Stop(0)
	n.Run(0)
}

func (n *MTLSNode) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}
