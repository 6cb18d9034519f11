package policy

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
)

// CertNames returns the names in the leaf certificate of the first verified chain, in order of
// precedence: URIs, DNS names, email addresses and the common name.
func CertNames(verified [][]*x509.Certificate) (names []string) {
	if len(verified) == 0 || len(verified[0]) == 0 {
		return nil
	}
	c := verified[0][0]
	for _, u := range c.URIs {
		names = append(names, u.String())
	}
	names = append(append(names, c.DNSNames...), c.EmailAddresses...)
	if c.Subject.CommonName != "" {
		names = append(names, c.Subject.CommonName)
	}
	return names
}

// CheckCertificate returns the permissions that a client with the given certificate would have.
// Certificates are public, so the response omits the prefixes that the sender may not see.
func (p *Policy) CheckCertificate(q *request.Query, req *wire.CheckCertificate) (wire.Message, *request.Result) {
	reply := &wire.CertificateReply{ID: req.ID}
	if p.opts.Access == nil || p.opts.CurrentTLS == nil {
		return reply, nil
	}
	config := p.opts.CurrentTLS()
	if config == nil || config.ClientAuth < tls.VerifyClientCertIfGiven {
		return reply, nil
	}
	if len(req.Chain) == 0 {
		return nil, request.Reject(wire.Invalid, 0, "chain is empty")
	}
	chain := make([]*x509.Certificate, len(req.Chain))
	for i, der := range req.Chain {
		var err error
		if chain[i], err = x509.ParseCertificate(der); err != nil {
			return nil, request.Reject(wire.Invalid, 0, fmt.Sprintf("chain[%d] is not an X.509 certificate", i))
		}
	}
	if !isIssuedBy(chain, config.ClientCAs) {
		return reply, nil
	}
	identity, err := p.opts.Access().Identify(access.AuthInfo{Names: CertNames([][]*x509.Certificate{chain})})
	if err != nil {
		return nil, request.Reject(wire.Unauthenticated, 0, err.Error())
	}
	reply.Restricted, reply.Anonymous = true, identity.Name == access.Anonymous
	for _, prefix := range q.VisiblePrefixes("") {
		reply.See = append(reply.See, identity.AllowedPrefixes(access.See, prefix)...)
		reply.Hold = append(reply.Hold, identity.AllowedPrefixes(access.Hold, prefix)...)
	}
	if _, err := wire.Append(nil, reply); err != nil {
		return nil, request.Reject(wire.TooLarge, 0, "list the prefixes of the certificate: "+err.Error())
	}
	return reply, nil
}

// isIssuedBy reports whether chain leads to one of the roots. It overwrites the validity periods in
// chain, because a certificate that expires on an open connection must remain subject to the rules.
func isIssuedBy(chain []*x509.Certificate, roots *x509.CertPool) bool {
	now, issuers := time.Now(), x509.NewCertPool()
	for _, c := range chain {
		c.NotBefore, c.NotAfter = now, now
		issuers.AddCert(c)
	}
	_, err := chain[0].Verify(x509.VerifyOptions{
		Roots: roots, Intermediates: issuers, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	return err == nil
}
