package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/platform/textfile"
)

// NodeName returns node.CLUSTER.lockd, the DNS name that only the certificates of the cluster's
// nodes contain.
func NodeName(cluster string) string { return "node." + cluster + ".lockd" }

// Options configures a [Store]. All files are in PEM format.
type Options struct {
	// Cert and Key are the files with the local certificate, including any intermediates, and its
	// private key. Both are empty if there is no certificate.
	Cert, Key string
	// CA is the file with the CAs that peers are verified against. If it is empty, a server does
	// not require client certificates, and a client uses the system's CAs.
	CA string
	// Node is the name that identifies node certificates; see [NodeName]. [Store.Peer] requires it.
	Node string
}

// Store holds the certificate and CAs from the last successful load.
type Store struct {
	opts    Options
	current atomic.Pointer[bundle]
	clients clientCertificates
}

// bundle is the immutable result of one load.
type bundle struct {
	certificate *tls.Certificate // nil if there is no certificate
	caPool      *x509.CertPool   // nil selects the system's CAs
	stamps      fileStamps

	roots []*x509.Certificate // the certificates in caPool
}

// Open loads the files. Errors include the name of the invalid file.
func Open(opts Options) (*Store, error) {
	if (opts.Cert == "") != (opts.Key == "") {
		return nil, errors.New("a certificate and its key must be set together")
	}
	if opts.Node != "" && (opts.Cert == "" || opts.CA == "") {
		return nil, errors.New("a node needs a certificate, a key and a CA file")
	}
	s := &Store{opts: opts, clients: clientCertificates{byName: make(map[string]validity)}}
	if err := s.Reload(); err != nil {
		return nil, err
	}
	return s, nil
}

// Reload reads the files again. If it fails, the previous certificates remain in use, and the error
// includes the name of the invalid file. A process with several stores needs a [Reloader].
func (s *Store) Reload() error { return NewReloader(s).Reload() }

func (s *Store) load() (*bundle, error) {
	// Stat the files before reading them, so that the next poll detects a concurrent change.
	b := &bundle{stamps: s.statFiles()}
	return b, errors.Join(b.readCertificate(s.opts), b.readCAs(s.opts.CA))
}

// NotAfter returns the expiration time of the local certificate, or the zero time if there is none.
func (s *Store) NotAfter() time.Time {
	_, notAfter := s.Validity()
	return notAfter
}

// Validity returns the validity period of the local certificate, or zero times if there is none.
func (s *Store) Validity() (notBefore, notAfter time.Time) {
	if c := s.current.Load().certificate; c != nil {
		return c.Leaf.NotBefore, c.Leaf.NotAfter
	}
	return time.Time{}, time.Time{}
}

// maxExpiryWarning is the longest remaining lifetime for which ExpiresSoon can report true.
const maxExpiryWarning = 14 * 24 * time.Hour

// ExpiresSoon reports whether a certificate has less than two weeks left, and also less than a
// sixth of its total lifetime. Automatic tools would have renewed it by then, so such a certificate
// needs attention.
func ExpiresSoon(notBefore, notAfter, now time.Time) bool {
	return notAfter.Sub(now) < min(notAfter.Sub(notBefore)/6, maxExpiryWarning)
}

func (b *bundle) readCertificate(opts Options) error {
	if opts.Cert == "" {
		return nil
	}
	cert, errCert := textfile.ReadPEM(opts.Cert)
	key, errKey := textfile.ReadPEM(opts.Key)
	if err := errors.Join(errCert, errKey); err != nil {
		return fmt.Errorf("read certificate: %w", err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return fmt.Errorf("load certificate %s with key %s: %w", opts.Cert, opts.Key, err)
	}
	now := time.Now()
	switch leaf := pair.Leaf; {
	case now.After(leaf.NotAfter):
		return fmt.Errorf("certificate %s expired on %v", opts.Cert, leaf.NotAfter)
	case now.Before(leaf.NotBefore):
		return fmt.Errorf("certificate %s is not valid until %v (the current time is %v)", opts.Cert, leaf.NotBefore,
			now.UTC().Truncate(time.Second))
	case opts.Node == "":
	case leaf.VerifyHostname(opts.Node) != nil:
		return fmt.Errorf("certificate %s lacks the name %s, which identifies nodes; it has %q", opts.Cert, opts.Node,
			leaf.DNSNames)
	case !allowsUsage(leaf, x509.ExtKeyUsageServerAuth) || !allowsUsage(leaf, x509.ExtKeyUsageClientAuth):
		return fmt.Errorf("node certificate %s must allow both server and client authentication", opts.Cert)
	}
	b.certificate = &pair
	return nil
}

// allowsUsage reports whether a certificate permits an extended key usage. A certificate that lists
// none permits all.
func allowsUsage(c *x509.Certificate, usage x509.ExtKeyUsage) bool {
	return len(c.ExtKeyUsage) == 0 || slices.Contains(c.ExtKeyUsage, usage) ||
		slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageAny)
}

func (b *bundle) readCAs(file string) error {
	if file == "" {
		return nil
	}
	data, err := textfile.ReadPEM(file)
	if err != nil {
		return fmt.Errorf("read CA file: %w", err)
	}
	if b.roots, err = parseCertificates(data); err != nil {
		return fmt.Errorf("parse CA file %s: %w", file, err)
	}
	if len(b.roots) == 0 {
		return fmt.Errorf("CA file %s contains no certificate", file)
	}
	b.caPool = x509.NewCertPool()
	for _, root := range b.roots {
		b.caPool.AddCert(root)
	}
	return nil
}
