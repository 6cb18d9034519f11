package certs

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"net"
	"slices"
)

// Port describes the certificates that a server uses for new connections.
type Port struct {
	Certificate *x509.Certificate // the server's own certificate
	subjects    [][]byte          // of the CAs that the server accepts for clients or nodes, in DER
}

// Inspect performs a TLS handshake on conn, which verifies the server according to config. A server
// lists the CAs that it trusts when it requests a certificate (RFC 8446, section 4.2.4). The client
// port of a node lists the CAs of all its ports. The caller must close conn.
func Inspect(ctx context.Context, conn net.Conn, config *tls.Config) (*Port, error) {
	port := new(Port)
	config = config.Clone()
	config.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		port.subjects = request.AcceptableCAs
		if len(config.Certificates) > 0 {
			return &config.Certificates[0], nil
		}
		return new(tls.Certificate), nil
	}
	client := tls.Client(conn, config)
	if err := client.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("TLS handshake: %w", err)
	}
	port.Certificate = client.ConnectionState().PeerCertificates[0]
	return port, nil
}

// TrustedExcept returns the names of the CAs that the server trusts in addition to cas. A CA can
// have the same name as its predecessor, so each element of cas accounts for only one entry.
func (p *Port) TrustedExcept(cas []*x509.Certificate) (names []string) {
	subjects := slices.Clone(p.subjects)
	for _, ca := range cas {
		if i := slices.IndexFunc(subjects, func(s []byte) bool { return bytes.Equal(s, ca.RawSubject) }); i >= 0 {
			subjects = slices.Delete(subjects, i, i+1)
		}
	}
	for _, subject := range subjects {
		var name pkix.RDNSequence
		_, _ = asn1.Unmarshal(subject, &name) // a CA with a malformed name is listed without it
		names = append(names, name.String())
	}
	return names
}
