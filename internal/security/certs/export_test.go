package certs

import (
	"context"
	"crypto/tls"
	"net"
)

// Dial connects as a client that has the certificate of s and trusts its CAs.
func (s *Store) Dial(ctx context.Context, address string) (net.Conn, error) {
	dialer := tls.Dialer{Config: &tls.Config{
		MinVersion:           tls.VersionTLS13,
		RootCAs:              s.current.Load().caPool,
		GetClientCertificate: s.clientCertificate,
	}}
	return dialer.DialContext(ctx, "tcp", address)
}
