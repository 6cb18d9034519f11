package lockd

import (
	"errors"
	"net/http"
	"strings"

	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/internal/frontend/httpapi"
	"github.com/lockd/lockd/internal/frontend/httpinput"
	"github.com/lockd/lockd/internal/frontend/server/policy"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/internal/security/tlsmux"
)

// handler returns the handler of the HTTP port. If the node has access rules, they apply to admin
// requests, except to local requests on a port that trusts loopback. The API below /v1 has no such
// exception and always applies the rules.
func (n *node) handler() http.Handler {
	h := n.adminHandler()
	if n.access.hasRules() {
		unguarded := h
		guarded := admin.Authorize(h, n.access.authorize)
		trustLoopback := n.ports.trustsLoopback()
		h = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if (trustLoopback && admin.IsLocal(r)) || n.isLocalInit(r) {
				unguarded.ServeHTTP(w, r)
			} else {
				guarded.ServeHTTP(w, r)
			}
		})
	}
	publicURLs, _ := admin.ParsePublicURLs(n.config.HTTPPublicURLs) // Config.Validate reports the error
	h = admin.ProtectFromBrowsers(n.requireProtection(n.withAPI(h)), n.ports.isOwnHost, publicURLs...)
	h = admin.SupportProxies(n.auditHTTP(h), publicURLs)
	if n.config.NoLoopbackTrust {
		h = admin.DistrustLoopback(h)
	}
	return tlsmux.Handler(h)
}

// isLocalInit reports whether a local request belongs to the "lockd cluster init" of a single node.
// That command needs no identity, because the node has no state yet, and its rules may name no
// administrator.
func (n *node) isLocalInit(r *http.Request) bool {
	isInit := r.URL.Path == "/cluster/init" || r.URL.Path == "/status"
	return isInit && admin.IsLocal(r) && !n.config.isMultiNode() && !n.hasJoined()
}

// requireProtection wraps h so that it serves only encrypted and authenticated requests, apart from
// probes, metrics and local requests. In a transitional TLS mode, it records the other requests
// instead of rejecting them.
func (n *node) requireProtection(h http.Handler) http.Handler {
	usesTLS, mode := n.ports.httpUsesTLS(), n.config.TLSMode
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		isScrape := r.URL.Path == "/metrics" // any access rules still apply
		isTrusted := (!n.access.hasRules() && admin.IsLocal(r)) || n.isLocalInit(r)
		if admin.IsProbe(r) || (isScrape && !n.access.hasRules()) || isTrusted {
			h.ServeHTTP(w, r)
			return
		}
		lacksTLS := usesTLS && r.TLS == nil
		if lacksTLS && !n.config.acceptsPlaintextHTTP() {
			w.Header().Set("Upgrade", "TLS/1.3")
			http.Error(w, "this port requires TLS: use https://", http.StatusBadRequest)
			return
		}
		needsIdentity := !isScrape && !admin.IsPublic(r)
		switch {
		case !mode.isTransitional():
		case lacksTLS:
			n.ports.insecureClients.TrackHTTP(r.RemoteAddr, tlsmux.LacksTLS)
		case needsIdentity && requiresCertificates(n.config.ClientTLS) && !n.access.isAuthenticated(r):
			n.ports.insecureClients.TrackHTTP(r.RemoteAddr, tlsmux.LacksCertificate)
		}
		if needsIdentity && !strings.HasPrefix(r.URL.Path, httpapi.Prefix) { // the API has its own error format
			if err := n.access.checkAuthenticated(r); err != nil {
				admin.Deny(w, err, http.StatusUnauthorized)
				return
			}
		}
		h.ServeHTTP(w, r)
	})
}

// checkAuthenticated returns an error if a request lacks the certificate or credential that the
// node requires.
func (a *accessControl) checkAuthenticated(r *http.Request) error {
	switch {
	case a.isAuthenticated(r) || a.config.admitsAnonymousHTTP():
		return nil
	case a.file != nil:
		return errors.New("client certificate or credential required")
	case a.ports.httpUsesTLS() && requiresCertificates(a.config.ClientTLS):
		return errors.New("client certificate required")
	}
	return errors.New("this node cannot authenticate callers, so it serves only probes and metrics, unless a " +
		"request is local (no proxy, no --no-loopback-trust); start it with --access-file, or with --insecure")
}

// admitsAnonymousHTTP reports whether a request that is not local needs neither a certificate nor a
// credential. Without access rules, such a request can read the entire state.
func (c *Config) admitsAnonymousHTTP() bool {
	return (c.AccessFile != "" || c.Insecure) && !c.requiresClientCertificates()
}

// acceptsPlaintextHTTP reports whether a port with TLS also serves plaintext to other hosts. TLS
// would protect nothing on a port that serves the entire state to every caller.
func (c *Config) acceptsPlaintextHTTP() bool {
	return c.TLSMode.acceptsPlaintext() || (c.AccessFile == "" && c.admitsAnonymousHTTP())
}

// isAuthenticated reports whether a request is local or has a verified certificate or a credential.
// The access rules verify the credential.
func (a *accessControl) isAuthenticated(r *http.Request) bool {
	_, hasCredential := httpinput.Credential(r.Header)
	hasCredential = hasCredential && a.file != nil
	if hasCredential || admin.IsLocal(r) || len(certificateNames(r)) > 0 {
		return true
	}
	// With RequireAnyClientCert, the program that embeds lockd has verified the certificate.
	hasCertificate := r.TLS != nil && len(r.TLS.PeerCertificates) > 0
	return hasCertificate && (a.config.requiresClientCertificates() || a.hasNodeCertificate(r))
}

// identify authenticates an HTTP request by its bearer credential or client certificate.
func (a *accessControl) identify(r *http.Request) (*access.Identity, error) {
	var auth access.AuthInfo
	if credential, ok := httpinput.Credential(r.Header); ok {
		hash := access.HashOf([]byte(credential))
		auth.Credential = &hash
	}
	auth.Names = certificateNames(r)
	return a.file.Rules().Identify(auth)
}

// identifyAdmin is like identify, but a node certificate that the rules do not list may administer
// the cluster. Backups and commands on a node's host rely on that. It adds no privilege, because
// the node's key already gives full control over the Raft port.
func (a *accessControl) identifyAdmin(r *http.Request) (*access.Identity, error) {
	identity, err := a.identify(r)
	if err != nil || identity.Name != access.Anonymous {
		return identity, err
	}
	if a.hasNodeCertificate(r) {
		return access.NodeIdentity(), nil
	}
	return identity, nil
}

func (a *accessControl) hasNodeCertificate(r *http.Request) bool {
	hasCertificate := r.TLS != nil && len(r.TLS.PeerCertificates) > 0
	return hasCertificate && a.config.CheckNode != nil && a.config.CheckNode(*r.TLS) == nil
}

// certificateNames returns the names in the verified client certificate of a request, if any.
func certificateNames(r *http.Request) []string {
	if r.TLS == nil {
		return nil
	}
	return policy.CertNames(r.TLS.VerifiedChains)
}

// authorize returns an error if the caller may not use the requested admin endpoint. The result
// authenticated is false if the caller is anonymous or its credential is invalid.
//
// Every endpoint requires the admin permission, except that permission to see all locks is
// sufficient for /metrics. A metrics scraper therefore needs no permission to change the cluster.
func (a *accessControl) authorize(r *http.Request) (authenticated bool, err error) {
	identity, err := a.identifyAdmin(r)
	if err != nil {
		return false, err
	}
	_, canSeeAll := identity.Allows(access.See, "")
	if _, ok := identity.Allows(access.Admin, ""); ok || (canSeeAll && r.URL.Path == "/metrics") {
		return true, nil
	}
	return identity.Name != access.Anonymous, errors.New(identity.DenialMessage(access.Admin, ""))
}
