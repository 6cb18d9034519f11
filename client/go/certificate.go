package client

import (
	"context"
	"crypto/x509"

	"github.com/lockd/lockd/internal/protocol/wire"
)

const opCheckCertificate = "check certificate"

// CertificateAccess describes what a node's access rules allow a client certificate.
type CertificateAccess struct {
	// Restricted reports whether the node has access rules and trusts the certificate's CA for
	// clients. Otherwise the other fields are zero.
	Restricted bool
	// Anonymous is true if the rules do not list the certificate.
	Anonymous bool
	// See and Hold are the lock name prefixes on which the certificate has these permissions. They
	// cover only locks that this client may see.
	See, Hold []string
}

// CheckCertificate returns the permissions of another party's certificate, for a proxy that acts on
// behalf of that party. The chain starts with the certificate, and its validity periods are
// ignored.
func (c *Client) CheckCertificate(ctx context.Context, chain []*x509.Certificate) (CertificateAccess, error) {
	trace, encoded := encodeTrace(ctx), make([][]byte, len(chain))
	for i, certificate := range chain {
		encoded[i] = certificate.Raw
	}
	m, err := c.invoke(ctx, &rpc{op: opCheckCertificate, request: func(id uint64) wire.Message {
		return &wire.CheckCertificate{ID: id, Trace: trace, Chain: encoded}
	}})
	if err != nil {
		return CertificateAccess{}, err
	}
	r, ok := m.(*wire.CertificateReply)
	if !ok {
		return CertificateAccess{}, unexpectedResponse(m, opCheckCertificate, "")
	}
	return CertificateAccess{Restricted: r.Restricted, Anonymous: r.Anonymous, See: r.See, Hold: r.Hold}, nil
}
