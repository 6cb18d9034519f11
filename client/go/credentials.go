package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/platform/textfile"
)

// reloadTimeout is how long a connection attempt waits for the credential files. A file server may
// be unreachable in the same outage as a node.
const reloadTimeout = 100 * time.Millisecond

var errSlowFiles = fmt.Errorf("read certificate and credential files: %w", timeoutError(reloadTimeout))

// credentials are the settings with which a connection is authenticated.
type credentials struct {
	tls      *tls.Config // nil if TLS is disabled
	certFile string      // source of the client certificate; empty if it is not from a file
	secret   []byte
}

// A credentialStore keeps the credentials up to date with the files in a Config. It is safe for
// concurrent use.
type credentialStore struct {
	files   credentialFiles // only the files that can be read again
	current atomic.Pointer[credentials]
}

// credentialFiles contains file names. An empty name is skipped.
type credentialFiles struct{ ca, cert, key, secret string }

func newCredentialStore(cfg *Config) (*credentialStore, error) {
	creds := credentials{tls: cfg.TLS, certFile: cfg.CertFile, secret: cfg.Credential}
	if creds.tls == nil && (cfg.CAFile != "" || cfg.CertFile != "") {
		creds.tls = &tls.Config{MinVersion: tls.VersionTLS13}
	}
	if err := creds.load(credentialFiles{cfg.CAFile, cfg.CertFile, cfg.KeyFile, cfg.CredentialFile}); err != nil {
		return nil, err
	}
	s := &credentialStore{files: credentialFiles{
		reloadablePath(cfg.CAFile), reloadablePath(cfg.CertFile), reloadablePath(cfg.KeyFile),
		reloadablePath(cfg.CredentialFile),
	}}
	s.current.Store(&creds)
	return s, nil
}

// reloadablePath returns a path to a file that remains valid if the working directory changes. It
// returns "" if the file cannot be read again.
func reloadablePath(file string) string {
	if !textfile.IsRegular(file) {
		return ""
	}
	absolute, _ := filepath.Abs(file) // empty if the working directory is unknown
	return cmp.Or(absolute, file)
}

// reload reads the files again. The credentials are usable even if the error is not nil: a file may
// be in the middle of an update, so the previous content replaces anything that is invalid. The
// result of a read that exceeds reloadTimeout is used by later connections.
func (s *credentialStore) reload(ctx context.Context, tasks *taskGroup) (credentials, error) {
	if s.files == (credentialFiles{}) {
		return *s.current.Load(), nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, reloadTimeout, errSlowFiles)
	defer cancel()
	loadErr, err := callInterruptibly(ctx, tasks, "credential files", func() (loadErr, _ error) {
		creds := *s.current.Load()
		loadErr = creds.load(s.files)
		s.current.Store(&creds)
		return loadErr, nil
	}, func(error) {})
	if err != nil {
		return *s.current.Load(), errSlowFiles
	}
	return *s.current.Load(), loadErr
}

// load updates c from each valid file, and returns the errors of the others.
func (c *credentials) load(files credentialFiles) error {
	var errs []error
	if files.ca != "" {
		errs = append(errs, c.loadCAs(files.ca))
	}
	if files.cert != "" && files.key != "" {
		errs = append(errs, c.loadCertificate(files.cert, files.key))
	}
	if files.secret != "" {
		errs = append(errs, c.loadSecret(files.secret))
	}
	return errors.Join(errs...)
}

func (c *credentials) loadCAs(file string) error {
	pem, err := textfile.ReadPEM(file)
	if err != nil {
		return fmt.Errorf("read CA file: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return fmt.Errorf("CA file %s contains no PEM certificate", file)
	}
	c.tls = c.tls.Clone()
	c.tls.RootCAs = pool
	return nil
}

func (c *credentials) loadCertificate(certFile, keyFile string) error {
	cert, certErr := textfile.ReadPEM(certFile)
	key, keyErr := textfile.ReadPEM(keyFile)
	if err := firstError(certErr, keyErr); err != nil {
		return fmt.Errorf("read client certificate: %w", err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return fmt.Errorf("load client certificate %s with key %s: %w", certFile, keyFile, err)
	}
	c.tls = c.tls.Clone()
	// A resumed TLS session would keep using the previous certificate.
	c.tls.Certificates = []tls.Certificate{pair}
	c.tls.GetClientCertificate = nil
	c.tls.ClientSessionCache = nil
	return nil
}

func (c *credentials) loadSecret(file string) error {
	text, err := textfile.Read(file)
	text = bytes.TrimSpace(text)
	switch {
	case err != nil:
		return fmt.Errorf("read credential: %w", err)
	case len(text) == 0:
		return fmt.Errorf("credential file %s is empty", file)
	case len(text) > maxCredentialLen:
		return fmt.Errorf("credential in %s is too long (%d bytes, maximum %d)", file, len(text), maxCredentialLen)
	}
	c.secret = text
	return nil
}

// checkExpiry returns an error if the client certificate has expired. A node reports that only with
// a TLS alert, which does not state whose certificate it refers to and can be lost in a reset.
func (c *credentials) checkExpiry() error {
	if c.tls == nil || len(c.tls.Certificates) != 1 {
		return nil
	}
	leaf := c.tls.Certificates[0].Leaf
	if leaf == nil || !time.Now().After(leaf.NotAfter) {
		return nil
	}
	return fmt.Errorf("client certificate %s expired at %s",
		cmp.Or(c.certFile, leaf.Subject.String()), leaf.NotAfter.Format(time.RFC3339))
}
