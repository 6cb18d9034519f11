package lockd

import (
	"context"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/internal/frontend/httpapi"
	"github.com/lockd/lockd/internal/platform/host"
	"github.com/lockd/lockd/internal/replication/history"
	"github.com/lockd/lockd/session"
)

// openAPI creates the HTTP API, which acts as an in-process client of this node on behalf of HTTP
// callers.
func (n *node) openAPI() {
	o := httpapi.Options{
		Ready: func() error {
			if n.hasJoined() {
				return n.cluster.Removal()
			}
			return errJoining
		},
		AwaitStale: func(ctx context.Context) error { return n.clients.AwaitStale(ctx) },
		Address:    n.advertisedClient,
		Connect: func(ctx context.Context, from net.Addr, names []string) (net.Conn, error) {
			return n.clients.DialInProcess(ctx, from, names)
		},
		Timeline: func(name string) ([]history.Minute, time.Duration) {
			return n.clients.History().Timeline(name)
		},
		AllowWrite: admin.IsLocal, CertNames: n.apiCertNames, Cluster: n.clusterReport, Leases: n.leases,
		RelayHistory: n.relayHistory, TracerProvider: n.config.TracerProvider, ClusterName: n.config.ClusterName,
		MaxConnections: admin.ConnectionLimit(host.MaxOpenFiles()), HasLeft: admin.HasLeft,
	}
	if n.access != nil {
		o.Identify = n.identify
	}
	n.api = httpapi.New(o)
}

// leases implements httpapi.Options.Leases.
func (n *node) leases(ctx context.Context, name string, id session.ID) ([]httpapi.Lease, error) {
	tableLeases, err := n.clients.Leases(ctx, name, id)
	var leases []httpapi.Lease
	for _, l := range tableLeases {
		leases = append(leases, httpapi.Lease{
			Token: l.Token, Names: l.Names, Mode: l.Mode, Limit: int(l.Limit), AnyLimit: l.AnyLimit, SlotCount: l.Count,
			Slots: l.Slots, PreviousEndReason: l.Last.How, PreviousResult: l.LastResult,
		})
	}
	return leases, err
}

// apiCertNames returns the names in the client certificate of an API request, or an error if the
// request needs authentication.
func (n *node) apiCertNames(r *http.Request) ([]string, error) {
	return certificateNames(r), n.checkAuthenticated(r)
}

// withAPI routes API requests to the API and all others to h. The API authorizes each request
// itself, so it needs no admin check.
func (n *node) withAPI(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, httpapi.Prefix) {
			n.api.ServeHTTP(w, r)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// isOwnHost reports whether host is a valid name for this node in a browser request. Valid names
// are the hosts of the listen and advertised addresses, the system's host name, and the names in
// the node's certificate.
func (n *node) isOwnHost(host string) bool {
	addresses := []string{
		n.config.AdvertiseClient,
		n.config.AdvertiseRaft,
		n.config.ListenHTTP,
		n.config.ListenClient,
		n.advertisedClient(),
	}
	for _, address := range addresses {
		if name, _, err := net.SplitHostPort(address); err == nil && strings.EqualFold(name, host) {
			return true
		}
	}
	if hostname, err := os.Hostname(); err == nil && strings.EqualFold(hostname, host) {
		return true
	}
	c := serverCertificate(n.config.ClientTLS)
	return c != nil && c.VerifyHostname(host) == nil
}
