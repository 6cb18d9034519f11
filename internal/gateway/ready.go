package gateway

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	client "github.com/lockd/lockd/client/go"
)

// probeName is the lock name in the requests that test the path to the leader.
const probeName = "lockd-gateway-readiness"

// Ready returns an error if the gateway can serve no callers. It also records the result as a
// metric, and for [Gateway.Outage].
//
// The check has its own connection, so it can succeed while a session's nodes cannot reach the
// leader.
func (g *Gateway) Ready(ctx context.Context) error {
	start := time.Now()
	err := g.checkCluster(ctx)
	g.outage.record(start, err)
	if err == nil {
		err = g.checkValidity() // not an outage, because open connections keep working
	}
	var value int64
	if err == nil {
		value = 1
	}
	g.telemetry.ready.Record(ctx, value)
	return err
}

// checkValidity returns an error if callers must reject the gateway's certificate.
func (g *Gateway) checkValidity() error {
	if g.pool.opts.Validity == nil {
		return nil
	}
	notBefore, notAfter := g.pool.opts.Validity()
	if now := time.Now(); now.Before(notBefore) || now.After(notAfter) {
		return fmt.Errorf("the certificate in --tls-cert is valid only from %s to %s; replace it, or check the clock",
			notBefore.UTC().Format(time.RFC3339), notAfter.UTC().Format(time.RFC3339))
	}
	return nil
}

func (g *Gateway) checkCluster(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, g.timeout)
	defer cancel()
	status, err := g.pool.own.client.Status(ctx, "")
	switch {
	case err != nil:
		return err
	case status.Leader == 0:
		return fmt.Errorf("%w: the cluster has no leader", client.ErrUnavailable)
	case hasAccessRules(&status):
		if err := g.pool.probeLeaderLink(ctx); err != nil {
			return err
		}
		return g.pool.checkOwnIdentity(ctx)
	case g.pool.opts.RequireCredential:
		g.pool.forgetVerifications()
		return fmt.Errorf("%w; enable access rules, set --tls-client-ca, "+
			"or set --require-credential=false (beyond loopback, with --insecure)", ErrNoAccessRules)
	}
	return g.pool.own.checkLeaderLink(ctx)
}

// checkLeaderLink returns an error if requests do not reach the leader, which serves even stale
// reads of keys. Access rules could deny the read, and each denial would be audited.
func (b *backend) checkLeaderLink(ctx context.Context) error {
	_, err := b.client.ReadKey(ctx, probeName, nil, client.Stale())
	if errors.Is(err, client.ErrOverloaded) {
		return nil
	}
	return err
}

// probeLeaderLink is like [backend.checkLeaderLink], but needs no permission: it releases a lease
// that does not exist. That costs a log entry, so it runs only from a failed request until its own
// first success.
func (p *pool) probeLeaderLink(ctx context.Context) error {
	if !p.needsProbe.Load() {
		return nil
	}
	ref := client.LeaseRef{Name: probeName, ID: client.LeaseID{1}, Token: math.MaxUint64}
	if err := p.own.client.Lease(ref).Release(ctx); isUnavailability(err) {
		return err
	}
	p.needsProbe.Store(false)
	return nil
}

// isUnavailability reports whether err may result from a broken path to the leader. That includes a
// cancellation, because a caller's timeout can be shorter than the gateway's.
func isUnavailability(err error) bool {
	if errors.Is(err, client.ErrOverloaded) || errors.Is(err, client.ErrDiskStalled) ||
		errors.Is(err, client.ErrStateFull) || errors.Is(err, client.ErrDiskFull) {
		return false
	}
	return errors.Is(err, client.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) ||
		errors.Is(err, context.Canceled) || errors.Is(err, ErrOutcomeUnknown)
}

func (p *pool) recordUnavailability(err error) {
	if isUnavailability(err) {
		p.needsProbe.Store(true)
	}
}

// hasAccessRules reports whether a node has access rules. Such a node always reports the usage of
// the caller's own identity.
func hasAccessRules(s *client.Status) bool { return s.Usage != nil && len(s.Usage.Identities) > 0 }

// checkOwnIdentity returns an error if callers depend on the gateway's identity, and the access
// rules make it useless. The error wraps ErrUnauthenticated, so it is no outage for a caller with a
// credential.
//
// The check starts after a denied request, and ends once a caller has sent a valid credential.
func (p *pool) checkOwnIdentity(ctx context.Context) error {
	if p.opts.RequireCredential || p.hasVerified.Load() {
		return nil
	}
	if !p.hasDenied.Load() {
		return nil // callers with credentials may be waiting for readiness
	}
	const remedy = "correct the rules, or set --require-credential if callers send their own credentials"
	if !p.hasOwnCredential() {
		chain := clientChain(&p.opts.Client)
		if len(chain) == 0 {
			return nil // the gateway has no identity for its callers
		}
		access, err := p.own.client.CheckCertificate(ctx, chain)
		if err == nil && access.Anonymous && len(access.Hold) == 0 {
			return fmt.Errorf("%w: the access rules do not list the gateway's certificate %q; %s",
				ErrUnauthenticated, chain[0].Subject.CommonName, remedy)
		}
	}
	if p.own.seesNoLocks(ctx) {
		return fmt.Errorf("%w: the access rules allow the gateway no locks; %s", ErrUnauthenticated, remedy)
	}
	return nil
}

func isDenial(err error) bool {
	return errors.Is(err, ErrUnauthenticated) || errors.Is(err, client.ErrForbidden)
}

func (p *pool) recordDenial(err error) {
	if isDenial(err) {
		p.hasDenied.Store(true)
	}
}

// seesNoLocks reports whether the cluster denies a listing, which any permission on a lock allows.
func (b *backend) seesNoLocks(ctx context.Context) bool {
	for _, err := range b.client.List(ctx, "", client.Stale(), client.PageSize(1)) {
		return isDenial(err)
	}
	return false
}

// clientChain returns the certificate that a client presents and its issuers, or nil.
func clientChain(c *client.Config) []*x509.Certificate {
	pair, err := tls.LoadX509KeyPair(c.CertFile, c.KeyFile)
	if err != nil && c.TLS != nil && len(c.TLS.Certificates) > 0 {
		pair = c.TLS.Certificates[0]
	}
	chain, _ := x509.ParseCertificates(slices.Concat(pair.Certificate...)) // the handshake reports errors
	return chain
}
