package lockd

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/security/tlsmux"
)

// ReloadAccess reads Config.AccessFile again. The new rules hold at once; after an error the old ones do.
func (s *Server) ReloadAccess() error {
	if s.config.AccessFile == "" {
		return nil
	}
	n, err := s.open()
	if err != nil {
		return err
	}
	if err := n.access.Reload(); err != nil {
		return err
	}
	if n.hasJoined() {
		n.clients.AccessChanged()
	}
	n.log.Info("access rules read again", slog.String("rules", n.access.Rules().Sum()))
	return nil
}

// handler returns the handler of the HTTP port. With access rules, only a local request to a port
// that trusts loopback is exempt from them. The API below /v1 applies the rules to every request.
func (n *node) handler() http.Handler {
	h := n.admin()
	if n.access != nil {
		open, guarded, trusting := h, admin.Guard(h, n.authorize), n.trustsLoopback()
		h = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if trusting && admin.FromHere(r) {
				open.ServeHTTP(w, r)
			} else {
				guarded.ServeHTTP(w, r)
			}
		})
	}
	h = n.trackInsecureHTTP(n.auditHTTP(admin.Browsers(n.withAPI(h), n.isNamed)))
	if n.config.NoLoopbackTrust {
		h = admin.DistrustLoopback(h)
	}
	return tlsmux.Handler(h)
}

// rules returns the rules in force.
func (n *node) rules() func() *access.Rules {
	if n.access == nil {
		return nil
	}
	return n.access.Rules
}

// rulesSum returns what tells the node's rules from those of others.
func (n *node) rulesSum() string {
	if n.access == nil {
		return "none"
	}
	return n.access.Rules().Sum()
}

// openAccess reads the rules, if there are any.
func (n *node) openAccess() (err error) {
	if n.config.AccessFile == "" {
		return nil
	}
	if n.access, err = access.Open(n.config.AccessFile); err != nil {
		return fmt.Errorf("the access rules: %w", err)
	}
	return nil
}

// httpUsesTLS reports whether the HTTP port uses TLS. It does if the client port does and every
// admin request needs a credential or certificate.
func (n *node) httpUsesTLS() bool {
	return n.access != nil && n.config.ClientTLS != nil && !n.trustsLoopback()
}

// httpTLS returns the TLS configuration of the HTTP server. It returns nil if the port has no TLS
// or its listener handles TLS.
func (n *node) httpTLS() *tls.Config {
	if !n.httpUsesTLS() || n.config.TLSMode.acceptsPlaintext() {
		return nil
	}
	return optionalCertificates(n.config.ClientTLS, n.config.TLSMode)
}

// reportedHTTP returns the HTTP address for Status responses on the client port. Its scheme lets
// admin commands require TLS instead of detecting it over an unauthenticated connection.
func (n *node) reportedHTTP() string {
	switch {
	case n.http == nil:
		return Off
	case n.httpTLS() != nil:
		return "https://" + n.listens().HTTP
	}
	return n.listens().HTTP
}

// trustsLoopback reports whether the HTTP port listens only on loopback and trusts local requests.
func (n *node) trustsLoopback() bool {
	at, err := netip.ParseAddrPort(n.http.Addr().String())
	return err == nil && at.Addr().Unmap().IsLoopback() && !n.config.NoLoopbackTrust
}

// optionalCertificates returns a copy of c that also accepts clients without a certificate, such as
// probes and clients with a credential. Only a transitional mode relaxes RequireAnyClientCert,
// because the program's own verification callback may rely on it.
func optionalCertificates(c *tls.Config, mode TLSMode) *tls.Config {
	own := c.Clone()
	if own.ClientAuth == tls.RequireAndVerifyClientCert {
		own.ClientAuth = tls.VerifyClientCertIfGiven
	}
	if own.ClientAuth == tls.RequireAnyClientCert && mode.transitional() {
		own.ClientAuth = tls.RequestClientCert
	}
	if now := own.GetConfigForClient; now != nil {
		own.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
			c, err := now(h)
			if c == nil || err != nil {
				return c, err
			}
			return optionalCertificates(c, mode), nil
		}
	}
	return own
}

// checkNode returns an error if the peer of a connection must not act as a node. With access rules,
// a node needs a certificate in every TLS mode.
func (n *node) checkNode(conn net.Conn) error {
	if mux, ok := conn.(*tlsmux.Conn); ok {
		mux.Untrack()
		if secured := mux.TLS(); secured != nil {
			conn = secured
		} else if !n.config.acceptsPlaintextNodes() {
			return errors.New("this node has access rules and accepts other nodes only by TLS")
		}
	}
	if _, secured := conn.(*tls.Conn); n.access != nil && (n.config.CheckNode == nil || !secured) {
		return errors.New("this node has access rules and no certificates for nodes, so it cannot have other nodes beside it")
	}
	return n.config.checkNode(conn)
}

// identify returns who sends an HTTP request.
func (n *node) identify(r *http.Request) (*access.Identity, error) {
	var p access.Proof
	if credential, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer "); ok {
		hash := access.HashOf([]byte(credential))
		p.Credential = &hash
	}
	p.Names = certificateNames(r)
	return n.access.Rules().Identify(p)
}

// certificateNames returns the names in the verified client certificate of a request, if any.
func certificateNames(r *http.Request) []string {
	if r.TLS == nil {
		return nil
	}
	return server.NamesOf(r.TLS.VerifiedChains)
}

// authorize returns why whoever sends an HTTP request may not have an answer; known is false if he has not proved to be anybody. Nearly all is for who may
// administer the node. For the metrics it is enough to see all locks: a program that collects them needs no right to change the cluster.
func (n *node) authorize(r *http.Request) (known bool, err error) {
	who, err := n.identify(r)
	if err != nil {
		return false, err
	}
	_, sees := who.May(access.See, "")
	if _, ok := who.May(access.Admin, ""); ok || sees && r.URL.Path == "/metrics" {
		return true, nil
	}
	return who.Name != access.Anonymous, errors.New(who.Refusal(access.Admin, ""))
}
