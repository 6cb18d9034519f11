package certs

import (
	"crypto/x509"
	"maps"
	"sync"
	"time"
)

const (
	// maxClients is the maximum number of client names whose certificates a store monitors.
	maxClients = 1024

	// minManualLifetime is the lifetime from which a certificate is assumed to be renewed by hand.
	// A tool can replace a shorter one during a connection, which the server would not see.
	minManualLifetime = 180 * 24 * time.Hour
)

// validity is the period in which a certificate is valid.
type validity struct{ notBefore, notAfter time.Time }

// clientCertificates records the certificate that each client presented last, so that a server can
// report one before it expires.
type clientCertificates struct {
	mu     sync.Mutex
	byName map[string]validity // by common name
}

// observe implements tls.Config.VerifyPeerCertificate, and accepts every client. It ignores nodes,
// which report their own certificates.
func (c *clientCertificates) observe(_ [][]byte, verifiedChains [][]*x509.Certificate) error {
	if len(verifiedChains) == 0 || IsNode(verifiedChains[0][0]) {
		return nil
	}
	leaf := verifiedChains[0][0]
	isMonitored := leaf.NotAfter.Sub(leaf.NotBefore) >= minManualLifetime ||
		ExpiresSoon(leaf.NotBefore, leaf.NotAfter, time.Now())
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.byName, leaf.Subject.CommonName)
	if isMonitored && len(c.byName) < maxClients {
		c.byName[leaf.Subject.CommonName] = validity{leaf.NotBefore, leaf.NotAfter}
	}
	return nil
}

// expiring returns the expiration times of the certificates that are due for renewal, by common
// name. It removes expired certificates, so that a retired client is not reported forever.
func (c *clientCertificates) expiring(now time.Time) map[string]time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.byName, func(_ string, v validity) bool { return now.After(v.notAfter) })
	due := make(map[string]time.Time)
	for name, v := range c.byName {
		if ExpiresSoon(v.notBefore, v.notAfter, now) {
			due[name] = v.notAfter
		}
	}
	return due
}
