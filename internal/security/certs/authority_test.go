package certs_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/security/certs"
)

const day = 24 * time.Hour

func mustIssue(t *testing.T) func(*certs.Issued, error) *certs.Issued {
	return func(issued *certs.Issued, err error) *certs.Issued {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return issued
	}
}

// createAuthority creates a CA for the cluster "prod" that is valid for one day.
func createAuthority(t *testing.T) (*certs.Authority, *certs.Issued) {
	t.Helper()
	ca, root, err := certs.NewAuthority("prod", time.Now().Add(day))
	return ca, mustIssue(t)(root, err)
}

func pemFile(t *testing.T, blocks ...[]byte) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "file.pem")
	if err := os.WriteFile(file, slices.Concat(blocks...), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func verifyHost(leaf, root *certs.Issued, host string) error {
	roots := x509.NewCertPool()
	roots.AddCert(root.Certificate)
	_, err := leaf.Certificate.Verify(x509.VerifyOptions{Roots: roots, DNSName: host})
	return err
}

func TestIssuedNodeCertificateCoversItsHosts(t *testing.T) {
	ca, root := createAuthority(t)
	hosts := []string{"10.0.0.1", "fd00::1", "N1.Example.com.", "*.lockd.default.svc", "lockd-0.lockd", "n1"}
	node := mustIssue(t)(ca.IssueNode("prod", "n1", hosts, time.Now().Add(time.Hour)))
	for _, host := range []string{
		"node.prod.lockd", "n1", "10.0.0.1", "fd00::1", "n1.example.com", "a.lockd.default.svc", "lockd-0.lockd",
		"localhost", "127.0.0.1", "::1",
	} {
		if err := verifyHost(node, root, host); err != nil {
			t.Errorf("%s: %v", host, err)
		}
	}
	if verifyHost(node, root, "node.lockd.lockd") == nil {
		t.Error("the certificate is valid for another cluster")
	}
}

func TestIssuedClientCertificateIsNotANode(t *testing.T) {
	ca, root := createAuthority(t)
	notAfter := time.Now().Add(time.Hour)
	node := mustIssue(t)(ca.IssueNode("prod", "n1", nil, notAfter))
	store, err := certs.Open(certs.Options{
		Cert: pemFile(t, node.CertPEM), Key: pemFile(t, node.KeyPEM), CA: pemFile(t, root.CertPEM),
		Node: certs.NodeName("prod"),
	})
	if err != nil {
		t.Fatal(err)
	}
	check := func(peer *certs.Issued) error {
		return store.CheckNode(tls.ConnectionState{PeerCertificates: []*x509.Certificate{peer.Certificate}})
	}
	if err := check(node); err != nil {
		t.Errorf("node certificate rejected: %v", err)
	}
	client := mustIssue(t)(ca.IssueClient("n1", notAfter))
	if check(client) == nil || check(mustIssue(t)(ca.Renew(client.Certificate, notAfter))) == nil {
		t.Error("client certificate accepted as a node")
	}
	if verifyHost(client, root, "") == nil {
		t.Error("client certificate accepted as a server")
	}
	for _, name := range []string{"node.prod.lockd", "NODE.Prod.lockd.", "node.other.lockd", "*.prod.lockd"} {
		if _, err := ca.IssueClient(name, notAfter); !errors.Is(err, certs.ErrInvalid) {
			t.Errorf("IssueClient(%q) = %v, want ErrInvalid", name, err)
		}
	}
}

func TestIssueRejectsInvalidNames(t *testing.T) {
	ca, _ := createAuthority(t)
	notAfter := time.Now().Add(time.Hour)
	for _, name := range []string{"", "../a", "a/b", ".a", "-a", "a b", "a\n", "büro", strings.Repeat("a", 65)} {
		if _, err := ca.IssueClient(name, notAfter); !errors.Is(err, certs.ErrInvalid) {
			t.Errorf("name %q: got %v, want ErrInvalid", name, err)
		}
	}
	for _, host := range []string{
		"", "*", "a.*.b", "a..b", "n1:7400", "https://n1", "10.0.0.256", "10.0.0", "10.0.0.0/24", "0.0.0.0", "::",
		"fe80::1%eth0", "node.other.lockd", "*.other.lockd", strings.Repeat("a.", 127) + "a",
	} {
		if _, err := ca.IssueNode("prod", "n1", []string{host}, notAfter); !errors.Is(err, certs.ErrInvalid) {
			t.Errorf("host %q: got %v, want ErrInvalid", host, err)
		}
	}
	if _, _, err := certs.NewAuthority("a/b", notAfter); !errors.Is(err, certs.ErrInvalid) {
		t.Errorf("cluster name: got %v, want ErrInvalid", err)
	}
}

func TestRenewAfterExpiration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, root := createAuthority(t)
		node := mustIssue(t)(ca.IssueNode("prod", "n1", []string{"10.0.0.1"}, time.Now().Add(2*day)))
		if got, want := node.Certificate.NotAfter, root.Certificate.NotAfter; !got.Equal(want) {
			t.Errorf("the certificate expires at %v, want the CA's %v", got, want)
		}
		time.Sleep(2 * day)
		synctest.Wait()
		notAfter := time.Now().Add(day)
		if _, err := ca.Renew(node.Certificate, notAfter); err == nil || !strings.Contains(err.Error(), "CA expired") {
			t.Errorf("Renew with an expired CA: got %v, want a CA expired error", err)
		}
		newRoot := mustIssue(t)(ca.Renew(root.Certificate, notAfter))
		ca, err := certs.LoadAuthority(pemFile(t, newRoot.CertPEM), pemFile(t, root.KeyPEM))
		if err != nil {
			t.Fatal(err)
		}
		renewed := mustIssue(t)(ca.Renew(node.Certificate, notAfter))
		if err := verifyHost(renewed, newRoot, "10.0.0.1"); err != nil {
			t.Error(err)
		}
		if _, err := tls.X509KeyPair(renewed.CertPEM, node.KeyPEM); err != nil {
			t.Errorf("the existing key does not match: %v", err)
		}
		if renewed.Certificate.SerialNumber.Cmp(node.Certificate.SerialNumber) == 0 {
			t.Error("the serial number was reused")
		}
	})
}

func TestRenewedAuthorityAcceptsExistingCertificates(t *testing.T) {
	ca, root := createAuthority(t)
	node := mustIssue(t)(ca.IssueNode("prod", "n1", nil, time.Now().Add(time.Hour)))
	if err := verifyHost(node, mustIssue(t)(ca.Renew(root.Certificate, time.Now().Add(2*day))), "n1"); err != nil {
		t.Error(err)
	}
}

func TestRenewRejectsForeignCertificates(t *testing.T) {
	ca, _ := createAuthority(t)
	other, otherRoot := createAuthority(t)
	notAfter := time.Now().Add(time.Hour)
	for _, foreign := range []*certs.Issued{otherRoot, mustIssue(t)(other.IssueNode("prod", "n1", nil, notAfter))} {
		if _, err := ca.Renew(foreign.Certificate, notAfter); err == nil {
			t.Errorf("renewed %q, which another CA issued", foreign.Certificate.Subject.CommonName)
		}
	}
}

func TestLoadAuthoritySelectsTheMatchingCertificate(t *testing.T) {
	_, first := createAuthority(t)
	_, second := createAuthority(t)
	ca, err := certs.LoadAuthority(pemFile(t, first.CertPEM, second.CertPEM), pemFile(t, second.KeyPEM))
	if err != nil {
		t.Fatal(err)
	}
	node := mustIssue(t)(ca.IssueNode(ca.Cluster(), "n1", nil, time.Now().Add(time.Hour)))
	if err := verifyHost(node, second, "node.prod.lockd"); err != nil {
		t.Error(err)
	}
	for want, files := range map[string][2][]byte{
		"does not match":     {first.CertPEM, second.KeyPEM},
		"not a CA":           {node.CertPEM, node.KeyPEM},
		"no PEM certificate": {first.KeyPEM, first.KeyPEM},
		"is encrypted":       {first.CertPEM, pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY"})},
	} {
		_, err := certs.LoadAuthority(pemFile(t, files[0]), pemFile(t, files[1]))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestIssueFromConstrainedIntermediate(t *testing.T) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	notAfter := time.Now().Add(day)
	der, errCert := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject: pkix.Name{CommonName: "intermediate"}, NotAfter: notAfter, IsCA: true, BasicConstraintsValid: true,
		ExcludedDNSDomains: []string{"example.org"},
	}, &x509.Certificate{Subject: pkix.Name{CommonName: "root"}}, public, private)
	key, errKey := x509.MarshalPKCS8PrivateKey(private)
	if err := errors.Join(errCert, errKey); err != nil {
		t.Fatal(err)
	}
	intermediate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	keyPEM := pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})
	ca, err := certs.LoadAuthority(pemFile(t, intermediate), pemFile(t, keyPEM))
	if err != nil {
		t.Fatal(err)
	}
	node := mustIssue(t)(ca.IssueNode("prod", "n1", nil, notAfter))
	if !strings.HasSuffix(string(node.CertPEM), string(intermediate)) {
		t.Error("the chain lacks the intermediate CA")
	}
	if _, err := ca.IssueNode("prod", "n1", []string{"n1.example.org"}, notAfter); err == nil {
		t.Error("issued a certificate that violates the CA's name constraints")
	}
}
