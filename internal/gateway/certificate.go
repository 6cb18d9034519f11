package gateway

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	client "github.com/lockd/lockd/client/go"
)

const (
	// maxCertificates limits the number of certificates whose permissions are cached.
	maxCertificates = 10_000
	// maxAccessAge is the time after which new access rules apply to a caller's certificate.
	maxAccessAge = time.Second
	// maxUnrestrictedAge replaces maxAccessAge for a certificate that is not subject to the rules.
	// Only a restart of the nodes or a new client CA can change that.
	maxUnrestrictedAge = time.Minute
)

type fingerprint [sha256.Size]byte

// A peer is the connection on which a request arrived.
type peer struct {
	conn net.Conn

	once        sync.Once           // sets the fields below, after the TLS handshake
	chain       []*x509.Certificate // the verified client certificate and its issuers, or nil
	fingerprint fingerprint         // of chain[0]
}

type peerKey struct{}

// WithConn returns the context for the requests that arrive on conn. A server that accepts client
// certificates must use it, so that [Gateway.Do] applies the access rules to them.
func WithConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, peerKey{}, &peer{conn: conn})
}

// ConnFromContext returns the connection that was passed to [WithConn], or nil.
func ConnFromContext(ctx context.Context) net.Conn {
	if p, ok := ctx.Value(peerKey{}).(*peer); ok {
		return p.conn
	}
	return nil
}

func (p *peer) hasCertificate() bool {
	p.once.Do(func() {
		conn, ok := p.conn.(interface{ ConnectionState() tls.ConnectionState })
		if !ok {
			return
		}
		if chains := conn.ConnectionState().VerifiedChains; len(chains) > 0 {
			p.chain = chains[0]
			p.fingerprint = sha256.Sum256(p.chain[0].Raw)
		}
	})
	return p.chain != nil
}

// A restriction limits a transaction to the locks that the access rules allow the caller's
// certificate.
//
// The transaction still runs with the gateway's identity. A node cannot verify that the caller has
// the certificate's key, so a certificate can only remove permissions.
type restriction struct {
	client.CertificateAccess
	subject string
}

// restrictionOf returns the restriction of a caller, or nil if there is none. As on a node, a
// credential takes precedence over a certificate.
func (p *pool) restrictionOf(ctx context.Context, c *Caller) (r *restriction, err error) {
	from, ok := ctx.Value(peerKey{}).(*peer)
	if ok && c.Credential == "" && from.hasCertificate() {
		var access client.CertificateAccess
		access, err = p.accessOf(from.fingerprint).get(ctx, p, from.chain)
		if access.Restricted {
			r = &restriction{access, from.chain[0].Subject.CommonName}
		}
	}
	return r, err
}

// checkChanges returns an error unless r allows the changes of tx. A release needs the hold
// permission, because the key may belong to another caller of the gateway's identity.
func (r *restriction) checkChanges(tx *Txn) error {
	for _, e := range tx.entries {
		if !e.isChanged() {
			continue
		}
		if err := r.check("hold", r.Hold, e.update.Name); err != nil {
			return err
		}
	}
	return nil
}

func (r *restriction) check(verb string, prefixes []string, name string) error {
	switch {
	case slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) }):
		return nil
	case r.Anonymous:
		return fmt.Errorf("%w: the access rules do not list certificate %q", ErrUnauthenticated, r.subject)
	}
	return fmt.Errorf("%w: the access rules must allow both certificate %q and the gateway to %s %q",
		client.ErrForbidden, r.subject, verb, name)
}

// accessOf returns the cache entry of a certificate, and creates it if necessary.
func (p *pool) accessOf(certificate fingerprint) *cachedAccess {
	if e, ok := p.certificates.Get(certificate); ok {
		return e
	}
	e := &cachedAccess{turn: make(chan struct{}, 1)}
	concurrent, _, _ := p.certificates.PeekOrAdd(certificate, e)
	return cmp.Or(concurrent, e)
}

// cachedAccess is the latest response of the cluster for one certificate.
type cachedAccess struct {
	turn    chan struct{} // a semaphore that guards the fields below
	access  client.CertificateAccess
	denial  error // the reason why the certificate is rejected, or nil
	expires time.Time
}

// get returns the permissions of a certificate. Concurrent calls share one request to the cluster.
func (e *cachedAccess) get(ctx context.Context, p *pool, chain []*x509.Certificate) (client.CertificateAccess, error) {
	arrived := time.Now()
	select {
	case e.turn <- struct{}{}:
		defer func() { <-e.turn }()
	case <-ctx.Done():
		return client.CertificateAccess{}, fmt.Errorf("check certificate: %w: %w", client.ErrUnavailable, ctx.Err())
	}
	if arrived.Before(e.expires) {
		return e.access, e.denial
	}
	sent := time.Now()
	access, err := p.own.client.CheckCertificate(ctx, chain)
	if err != nil {
		return access, err
	}
	var denial error
	if !access.Restricted && p.opts.RejectForeignCertificates {
		status, err := p.own.client.Status(ctx, "")
		if err != nil {
			return access, err
		}
		if hasAccessRules(&status) {
			denial = fmt.Errorf("%w: the nodes do not trust the CA of certificate %q; send a credential, "+
				"or run the gateway with --require-credential=false", ErrUnauthenticated, chain[0].Subject.CommonName)
		}
	}
	e.access, e.denial = access, denial
	e.expires = sent.Add(maxUnrestrictedAge)
	if access.Restricted || denial != nil {
		e.expires = sent.Add(maxAccessAge)
	}
	return access, denial
}
