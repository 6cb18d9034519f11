package lockd

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/internal/frontend/httpapi"
	"github.com/lockd/lockd/internal/replication/history"
	"github.com/lockd/lockd/session"
)

// openAPI makes the HTTP API, which asks this node for those who come over the HTTP port.
func (n *node) openAPI() {
	o := httpapi.Options{
		Ready: func() error {
			if n.hasJoined() {
				return n.cluster.Removal()
			}
			return errJoining
		},
		Address: n.advertised,
		Connect: func(ctx context.Context, from net.Addr, names []string) (net.Conn, error) {
			return n.clients.Connect(ctx, from, names)
		},
		Timeline:  func(name string) ([]history.Minute, time.Duration) { return n.clients.Timeline(name) },
		MayChange: admin.FromHere, Proof: n.proof, Cluster: n.clusterReport, Leases: n.leases,
		TracerProvider: n.config.TracerProvider,
	}
	if n.access != nil {
		o.Identify = n.identify
	}
	n.api = httpapi.New(o)
}

// leases implements api.Options.Leases.
func (n *node) leases(ctx context.Context, name string, id session.ID) ([]httpapi.Lease, error) {
	found, err := n.clients.Leases(ctx, name, id)
	var leases []httpapi.Lease
	for _, l := range found {
		leases = append(leases, httpapi.Lease{
			Token: l.Token, Names: l.Names, Mode: l.Mode, Limit: int(l.Limit), AnyLimit: l.AnyLimit, Count: l.Count,
			Slots: l.Slots, Previous: l.Last.How,
		})
	}
	return leases, err
}

// proof returns the names in the certificate of an HTTP request. If the client port requires
// certificates, the API also accepts a credential or a request from loopback instead.
func (n *node) proof(r *http.Request) (names []string, err error) {
	if n.isAuthenticated(r) || n.config.TLSMode.transitional() || !requiresCertificates(n.config.ClientTLS) {
		return certificateNames(r), nil
	}
	if n.access == nil {
		return nil, errors.New("the client port wants certificates, and without access rules this port has no TLS that could show one: ask from the node's own machine")
	}
	return nil, errors.New("the client port wants certificates: show one, or a credential")
}

// withAPI adds the API to what the HTTP port serves. It needs no guard: it asks for the rights of each request.
func (n *node) withAPI(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, httpapi.Prefix) {
			n.api.ServeHTTP(w, r)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// isNamed reports whether a browser may know the node by this name: it is the machine's, the node tells it to others, or its certificate proves it.
func (n *node) isNamed(host string) bool {
	own := []string{n.config.AdvertiseClient, n.config.AdvertiseRaft, n.config.ListenHTTP, n.config.ListenClient, n.advertised()}
	for _, address := range own {
		if name, _, err := net.SplitHostPort(address); err == nil && strings.EqualFold(name, host) {
			return true
		}
	}
	if machine, err := os.Hostname(); err == nil && strings.EqualFold(machine, host) {
		return true
	}
	c := certificateOf(n.config.ClientTLS)
	return c != nil && c.VerifyHostname(host) == nil
}
