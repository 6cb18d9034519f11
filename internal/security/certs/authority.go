package certs

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/platform/textfile"
)

const (
	// backdate is how far in the past the validity of a new certificate starts. It makes the
	// certificate valid on machines whose clock is behind the issuer's.
	backdate = time.Hour

	// organization identifies a CA created by NewAuthority. The organizational unit of such a CA
	// is the name of its cluster.
	organization = "lockd"

	certificateBlock = "CERTIFICATE"
)

// Issued is a newly issued certificate with its private key.
type Issued struct {
	Certificate *x509.Certificate
	CertPEM     []byte // includes the issuer's certificate if the issuer is an intermediate CA
	KeyPEM      []byte // PKCS #8; nil after a renewal, which keeps the existing key
}

// Authority is a certificate authority (CA) that issues node and client certificates.
type Authority struct {
	cert *x509.Certificate
	key  crypto.Signer
}

// NewAuthority creates a self-signed CA for a cluster. The CA cannot sign other CAs.
func NewAuthority(cluster string, notAfter time.Time) (*Authority, *Issued, error) {
	if err := checkClusterName(cluster); err != nil {
		return nil, nil, err
	}
	key, keyPEM, err := newKey()
	if err != nil {
		return nil, nil, err
	}
	// The random suffix distinguishes the old CA from the new one during a rotation.
	const suffixLength = 8
	template := &x509.Certificate{
		Subject: pkix.Name{
			CommonName:   "lockd CA " + rand.Text()[:suffixLength],
			Organization: []string{organization}, OrganizationalUnit: []string{cluster},
		},
		IsCA: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	issued, err := sign(template, template, key.Public(), key, notAfter)
	if err != nil {
		return nil, nil, err
	}
	issued.KeyPEM = keyPEM
	return &Authority{cert: issued.Certificate, key: key}, issued, nil
}

// LoadAuthority reads a CA from PEM files. If certFile contains several certificates, as it does
// during a rotation, LoadAuthority uses the first one that matches the key.
func LoadAuthority(certFile, keyFile string) (*Authority, error) {
	candidates, err := ReadCertificates(certFile)
	if err != nil {
		return nil, err
	}
	keyPEM, err := textfile.ReadPEM(keyFile)
	if err != nil {
		return nil, err
	}
	if bytes.Contains(keyPEM, []byte("ENCRYPTED PRIVATE KEY")) || bytes.Contains(keyPEM, []byte(",ENCRYPTED")) {
		return nil, fmt.Errorf("%s is encrypted; decrypt it with openssl pkey", keyFile)
	}
	for _, cert := range candidates {
		var pair tls.Certificate
		if pair, err = tls.X509KeyPair(Encode(cert), keyPEM); err != nil {
			continue
		}
		key, ok := pair.PrivateKey.(crypto.Signer)
		if !ok || !cert.IsCA {
			return nil, fmt.Errorf("%s is not a CA certificate", certFile)
		}
		return &Authority{cert: cert, key: key}, nil
	}
	return nil, fmt.Errorf("load CA %s with key %s: %w", certFile, keyFile, err)
}

// ReadCertificates returns the certificates in a PEM file. It fails if there are none.
func ReadCertificates(file string) ([]*x509.Certificate, error) {
	data, err := textfile.ReadPEM(file)
	if err != nil {
		return nil, err
	}
	certs, err := parseCertificates(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	if len(certs) == 0 {
		return nil, fmt.Errorf("%s contains no PEM certificate", file)
	}
	return certs, nil
}

// parseCertificates returns the certificates in PEM data. It skips other blocks.
func parseCertificates(data []byte) (certs []*x509.Certificate, err error) {
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != certificateBlock {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("certificate %d: %w", len(certs)+1, err)
		}
		certs = append(certs, cert)
	}
	return certs, nil
}

// ReplaceFirst returns the PEM blocks of a file, with cert in place of the first certificate. It
// keeps the other blocks, such as the rest of a chain or a private key.
func ReplaceFirst(file string, cert *x509.Certificate) ([]byte, error) {
	data, err := textfile.ReadPEM(file)
	if err != nil {
		return nil, err
	}
	var result []byte
	replaced := false
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == certificateBlock && !replaced {
			block.Bytes, replaced = cert.Raw, true
		}
		result = append(result, pem.EncodeToMemory(block)...)
	}
	return result, nil
}

// Cluster returns the cluster name that was passed to NewAuthority, or "" for any other CA.
func (a *Authority) Cluster() string { return ClusterOf(a.cert) }

// ClusterOf is like [Authority.Cluster] for the certificate of a CA.
func ClusterOf(ca *x509.Certificate) string {
	subject := ca.Subject
	if slices.Equal(subject.Organization, []string{organization}) && len(subject.OrganizationalUnit) == 1 {
		return subject.OrganizationalUnit[0]
	}
	return ""
}

// IssueNode issues a node certificate, which is valid for both server and client authentication. It
// contains NodeName(cluster), the node's name, the loopback addresses and the given hosts, which
// are DNS names or IP addresses. It expires at notAfter or with the CA, whichever is earlier.
func (a *Authority) IssueNode(cluster, name string, hosts []string, notAfter time.Time) (*Issued, error) {
	if err := errors.Join(checkClusterName(cluster), checkName(name)); err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: name},
		DNSNames:    []string{NodeName(cluster)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, host := range slices.Concat([]string{name}, hosts, []string{"localhost", "127.0.0.1", "::1"}) {
		if err := addHost(template, host); err != nil {
			return nil, err
		}
	}
	return a.issue(template, notAfter)
}

// IssueClient issues a client certificate with the given common name. The certificate has no
// subject alternative names and is not valid for servers, so it cannot be used to impersonate a
// node. It expires at notAfter or with the CA, whichever is earlier.
func (a *Authority) IssueClient(name string, notAfter time.Time) (*Issued, error) {
	if err := checkName(name); err != nil {
		return nil, err
	}
	return a.issue(&x509.Certificate{
		Subject: pkix.Name{CommonName: name}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}, notAfter)
}

// Renew issues a certificate with the same public key, names and usage as old, which may have
// expired. The old certificate must have been signed by the CA, or be the CA's own self-signed
// certificate.
func (a *Authority) Renew(old *x509.Certificate, notAfter time.Time) (*Issued, error) {
	if old.CheckSignatureFrom(a.cert) != nil {
		return nil, fmt.Errorf("the certificate was not issued by the CA %q", a.cert.Subject.CommonName)
	}
	template := *old
	template.SerialNumber, template.SignatureAlgorithm = nil, x509.UnknownSignatureAlgorithm
	if !bytes.Equal(old.RawSubjectPublicKeyInfo, a.cert.RawSubjectPublicKeyInfo) {
		return a.certify(&template, old.PublicKey, notAfter)
	}
	return sign(&template, &template, old.PublicKey, a.key, notAfter)
}

// issue generates a key and certifies it.
func (a *Authority) issue(template *x509.Certificate, notAfter time.Time) (*Issued, error) {
	key, keyPEM, err := newKey()
	if err != nil {
		return nil, err
	}
	template.KeyUsage = x509.KeyUsageDigitalSignature
	issued, err := a.certify(template, key.Public(), notAfter)
	if err != nil {
		return nil, err
	}
	issued.KeyPEM = keyPEM
	return issued, nil
}

// certify signs a certificate and verifies the result, because a CA from another tool may have
// constraints that exclude the certificate's names or usage.
func (a *Authority) certify(template *x509.Certificate, key crypto.PublicKey, notAfter time.Time) (*Issued, error) {
	if time.Now().After(a.cert.NotAfter) {
		return nil, fmt.Errorf("the CA expired on %s; renew it first", a.cert.NotAfter.Format(time.DateOnly))
	}
	if notAfter.After(a.cert.NotAfter) {
		notAfter = a.cert.NotAfter
	}
	issued, err := sign(template, a.cert, key, a.key, notAfter)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AddCert(a.cert)
	for _, usage := range template.ExtKeyUsage {
		options := x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{usage}}
		if _, err := issued.Certificate.Verify(options); err != nil {
			return nil, fmt.Errorf("the CA cannot issue a certificate for %q: %w", template.Subject.CommonName, err)
		}
	}
	if !bytes.Equal(a.cert.RawIssuer, a.cert.RawSubject) {
		issued.CertPEM = append(issued.CertPEM, Encode(a.cert)...)
	}
	return issued, nil
}

// sign completes the template with the fields that RFC 5280 requires and signs it.
func sign(
	template, parent *x509.Certificate, key crypto.PublicKey, signer crypto.Signer, notAfter time.Time,
) (*Issued, error) {
	template.NotBefore, template.NotAfter = time.Now().Add(-backdate), notAfter
	template.BasicConstraintsValid = true
	if len(template.SubjectKeyId) == 0 {
		der, err := x509.MarshalPKIXPublicKey(key)
		if err != nil {
			return nil, fmt.Errorf("encode public key: %w", err)
		}
		const keyIDLength = 20
		sum := sha256.Sum256(der)
		template.SubjectKeyId = sum[:keyIDLength]
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, key, signer)
	if err != nil {
		return nil, fmt.Errorf("sign certificate: %w", err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, fmt.Errorf("parse new certificate: %w", err)
	}
	return &Issued{Certificate: cert, CertPEM: Encode(cert)}, nil
}

// newKey generates an ECDSA P-256 key, which every TLS 1.3 implementation supports.
func newKey() (key crypto.Signer, keyPEM []byte, err error) {
	if key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		return nil, nil, fmt.Errorf("generate key: %w", err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, nil, fmt.Errorf("encode key: %w", err)
	}
	return key, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), nil
}

// Encode returns certificates in PEM format.
func Encode(certs ...*x509.Certificate) []byte {
	var result []byte
	for _, cert := range certs {
		result = append(result, pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: cert.Raw})...)
	}
	return result
}
