package lockd

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/internal/frontend/httpinput"
	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/security/tlsmux"
)

// ReloadAccess reloads the access rules from Config.AccessFile. The new rules take effect
// immediately. If it returns an error, the previous rules remain in effect.
func (s *Server) ReloadAccess() error {
	if s.config.AccessFile == "" {
		return nil
	}
	n, err := s.openedNode()
	if err != nil {
		return err
	}
	if err := n.access.Reload(); err != nil {
		return err
	}
	if n.hasJoined() {
		n.clients.AccessChanged()
	}
	n.log.Info("access rules reloaded", slog.String("rules", n.access.Rules().Checksum()))
	return nil
}

// handler returns the handler of the HTTP port. If the node has access rules, they apply to admin
// requests, except to local requests on a port that trusts loopback. The API below /v1 has no such
// exception and always applies the rules.
func (n *node) handler() http.Handler {
	h := n.adminHandler()
	if n.access != nil {
		unguarded := h
		guarded := admin.Authorize(h, n.authorize)
		trustLoopback := n.trustsLoopback()
		h = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if trustLoopback && admin.IsLocal(r) {
				unguarded.ServeHTTP(w, r)
			} else {
				guarded.ServeHTTP(w, r)
			}
		})
	}
	publicURLs, _ := admin.ParsePublicURLs(n.config.HTTPPublicURLs) // Config.Validate reports the error
	h = admin.ProtectFromBrowsers(n.withAPI(h), n.isOwnHost, publicURLs...)
	h = admin.SupportProxies(n.trackInsecureHTTP(n.auditHTTP(h)), publicURLs)
	if n.config.NoLoopbackTrust {
		h = admin.DistrustLoopback(h)
	}
	return tlsmux.Handler(h)
}

// rulesFunc returns a function that returns the current access rules. It returns nil if the node
// has no rules.
func (n *node) rulesFunc() func() *access.Rules {
	if n.access == nil {
		return nil
	}
	return n.access.Rules
}

// rulesChecksum returns the checksum of the access rules, which is used to detect nodes with
// different rules.
func (n *node) rulesChecksum() string {
	if n.access == nil {
		return peers.NoRules
	}
	return n.access.Rules().Checksum()
}

// openAccess loads the access rules if Config.AccessFile is set.
func (n *node) openAccess() (err error) {
	if n.config.AccessFile != "" {
		if n.access, err = access.Open(n.config.AccessFile); err != nil {
			return fmt.Errorf("load access rules: %w", err)
		}
	}
	return n.checkRulesKept()
}

// httpUsesTLS reports whether the HTTP port uses TLS. That is the case if the client port uses TLS
// and every admin request needs a credential or certificate.
func (n *node) httpUsesTLS() bool {
	return n.access != nil && n.config.ClientTLS != nil && !n.trustsLoopback()
}

// httpTLS returns the TLS configuration of the HTTP server. It returns nil if the port has no TLS,
// or if the listener performs the TLS handshake itself (see applyTLSMode).
func (n *node) httpTLS() *tls.Config {
	if !n.httpUsesTLS() || n.config.TLSMode.acceptsPlaintext() {
		return nil
	}
	return optionalCertificates(n.config.ClientTLS, n.config.TLSMode)
}

// reportedHTTP returns the HTTP address for Status responses on the client port. The address starts
// with https:// if the port requires TLS, so that the CLI does not have to detect TLS over an
// unauthenticated connection.
func (n *node) reportedHTTP() string {
	switch {
	case n.httpListener == nil:
		return Off
	case n.httpTLS() != nil:
		return "https://" + n.listenAddresses().HTTP
	}
	return n.listenAddresses().HTTP
}

// trustsLoopback reports whether the HTTP port listens only on loopback and trusts local requests.
func (n *node) trustsLoopback() bool {
	addr, err := netip.ParseAddrPort(n.httpListener.Addr().String())
	return err == nil && addr.Addr().Unmap().IsLoopback() && !n.config.NoLoopbackTrust
}

// optionalCertificates returns a copy of c that also accepts clients without a certificate, such as
// health probes and clients with a credential.
//
// RequireAnyClientCert is relaxed only in a transitional TLS mode. With that setting, the program
// that embeds lockd may verify certificates in its own callback, which may expect every client to
// have one.
func optionalCertificates(c *tls.Config, mode TLSMode) *tls.Config {
	relaxed := c.Clone()
	if relaxed.ClientAuth == tls.RequireAndVerifyClientCert {
		relaxed.ClientAuth = tls.VerifyClientCertIfGiven
	}
	if relaxed.ClientAuth == tls.RequireAnyClientCert && mode.isTransitional() {
		relaxed.ClientAuth = tls.RequestClientCert
	}
	if getConfig := relaxed.GetConfigForClient; getConfig != nil {
		relaxed.GetConfigForClient = func(h *tls.ClientHelloInfo) (*tls.Config, error) {
			c, err := getConfig(h)
			if c == nil || err != nil {
				return c, err
			}
			return optionalCertificates(c, mode), nil
		}
	}
	return relaxed
}

// checkNode returns an error if the peer of a connection must not act as a node. With access rules,
// a node needs a certificate in every TLS mode.
func (n *node) checkNode(conn net.Conn) error {
	if mux, ok := conn.(*tlsmux.Conn); ok {
		mux.Untrack()
		if tlsConn := mux.TLS(); tlsConn != nil {
			conn = tlsConn
		} else if !n.config.acceptsPlaintextNodes() {
			return errors.New("this node has access rules and requires TLS from other nodes")
		}
	}
	if _, isTLS := conn.(*tls.Conn); n.access != nil && (n.config.CheckNode == nil || !isTLS) {
		return errors.New("this node has access rules but no node certificates, so it cannot accept other nodes")
	}
	return n.config.checkNode(conn)
}

// identify authenticates an HTTP request by its bearer credential or client certificate.
func (n *node) identify(r *http.Request) (*access.Identity, error) {
	var auth access.AuthInfo
	if credential, ok := httpinput.Credential(r.Header); ok {
		hash := access.HashOf([]byte(credential))
		auth.Credential = &hash
	}
	auth.Names = certificateNames(r)
	return n.access.Rules().Identify(auth)
}

// identifyAdmin is like identify, but a node certificate that the rules do not list may administer
// the cluster. Backups and commands on a node's host rely on that. It adds no privilege, because
// the node's key already gives full control over the Raft port.
func (n *node) identifyAdmin(r *http.Request) (*access.Identity, error) {
	identity, err := n.identify(r)
	if err != nil || identity.Name != access.Anonymous {
		return identity, err
	}
	hasCertificate := r.TLS != nil && len(r.TLS.PeerCertificates) > 0
	if hasCertificate && n.config.CheckNode != nil && n.config.CheckNode(*r.TLS) == nil {
		return access.NodeIdentity(), nil
	}
	return identity, nil
}

// certificateNames returns the names in the verified client certificate of a request, if any.
func certificateNames(r *http.Request) []string {
	if r.TLS == nil {
		return nil
	}
	return server.CertNames(r.TLS.VerifiedChains)
}

// authorize returns an error if the caller may not use the requested admin endpoint. The result
// authenticated is false if the caller is anonymous or its credential is invalid.
//
// Every endpoint requires the admin permission, except that permission to see all locks is
// sufficient for /metrics. A metrics scraper therefore needs no permission to change the cluster.
func (n *node) authorize(r *http.Request) (authenticated bool, err error) {
	identity, err := n.identifyAdmin(r)
	if err != nil {
		return false, err
	}
	_, canSeeAll := identity.Allows(access.See, "")
	if _, ok := identity.Allows(access.Admin, ""); ok || (canSeeAll && r.URL.Path == "/metrics") {
		return true, nil
	}
	return identity.Name != access.Anonymous, errors.New(identity.DenialMessage(access.Admin, ""))
}
