//go:build unix

package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
)

// newSelfSignedCert creates a self-signed certificate for 127.0.0.1, and returns the paths of the
// certificate and its key.
func newSelfSignedCert(t *testing.T) (cert, key string) {
	t.Helper()
	privateKey, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "test"},
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(time.Hour),
		IPAddresses:           []net.IP{net.IPv4(127, 0, 0, 1)},
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &privateKey.PublicKey, privateKey)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(privateKey)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	cert, key = filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	for file, block := range map[string]*pem.Block{
		cert: {Type: "CERTIFICATE", Bytes: der}, key: {Type: "PRIVATE KEY", Bytes: keyDER},
	} {
		if err := os.WriteFile(file, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return cert, key
}

// TestServeMutualTLS connects with various TLS flags to a node that requires client certificates.
func TestServeMutualTLS(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	cert, key := newSelfSignedCert(t)
	otherCert, otherKey := newSelfSignedCert(t)
	p, log := newServeProcess(t, "--dev", "--tls-cert", cert, "--tls-key", key, "--tls-client-ca", cert)
	p.start()
	serving := waitForLog(t, log, "serving")
	endpoint, ok := serving["client"].(string)
	if !ok {
		t.Fatal("log record has no client address")
	}
	http, _ := serving["http"].(string)
	stdout, _, _ := runSubprocess(t, endpoint, "doctor", "--http", http)
	if !strings.Contains(stdout, "the certificate is valid for another 1h") &&
		!strings.Contains(stdout, "the certificate is valid for another 59m") {
		t.Errorf("doctor does not report the validity of the certificate:\n%s", stdout)
	}
	for _, test := range []struct {
		flags    []string
		code     int
		wantText string
	}{
		{[]string{"--cacert", cert, "--cert", cert, "--key", key}, 0, ""},
		{[]string{"--cacert", cert}, exit.Unavailable, "certificate required"},
		{[]string{"--cacert", cert, "--cert", otherCert, "--key", otherKey}, exit.Unavailable, "tls: "},
		{
			[]string{"--cacert", otherCert, "--cert", cert, "--key", key},
			exit.Unavailable,
			"signed by unknown authority",
		},
		{
			[]string{"--cacert", cert, "--cert", cert, "--key", key, "--server-name", "elsewhere"},
			exit.Unavailable,
			"elsewhere",
		},
		{[]string{"--cert", cert}, exit.Usage, "--cert and --key must be used together"},
		{[]string{"--cacert", key}, exit.Failure, "contains no PEM certificate"},
		{[]string{"--cacert", "no.pem"}, exit.Failure, "no.pem"},
		{nil, exit.Unavailable, "requires TLS"},
	} {
		args := append(test.flags, "lock", "a", "--timeout", "2s", "--", "true")
		_, stderr, code := runSubprocess(t, endpoint, args...)
		if code != test.code || !strings.Contains(stderr, test.wantText) {
			t.Errorf("%v: got exit code %d, want %d; stderr: %s", test.flags, code, test.code, stderr)
		}
	}
}
