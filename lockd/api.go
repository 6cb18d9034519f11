package lockd

import (
	"context"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/internal/frontend/httpapi"
	"github.com/lockd/lockd/internal/platform/host"
	"github.com/lockd/lockd/internal/replication/history"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/session"
)

// openAPI creates the HTTP API, which acts as an in-process client of this node on behalf of HTTP
// callers.
func (n *node) openAPI() {
	o := httpapi.Options{
		Ready: func() error {
			if n.hasJoined() {
				return n.member.cluster.Removal()
			}
			return errJoining
		},
		HasLeader:  func() bool { return n.member.tracker.Current().HasLeader() },
		AwaitStale: func(ctx context.Context) error { return n.member.clients.AwaitStale(ctx) },
		Address:    n.ports.advertisedClient,
		Connect: func(ctx context.Context, from net.Addr, names []string) (net.Conn, error) {
			return n.member.clients.DialInProcess(ctx, from, names)
		},
		Timeline: func(name string) ([]history.Minute, time.Duration) {
			return n.member.clients.History().Timeline(name)
		},
		Leases: func(ctx context.Context, name string, id session.ID) ([]httpapi.Lease, error) {
			return n.member.leases(ctx, name, id)
		},
		RelayHistory: func(ctx context.Context, identity *access.Identity, node uint64, frame []byte) ([]byte, error) {
			return n.member.relayHistory(ctx, identity, node, frame)
		},
		AllowWrite: admin.IsLocal, CertNames: n.access.apiCertNames, Cluster: n.clusterReport,
		TracerProvider: n.config.TracerProvider, ClusterName: n.config.ClusterName,
		MaxConnections: admin.ConnectionLimit(host.MaxOpenFiles()), HasLeft: admin.HasLeft,
	}
	if n.access.hasRules() {
		o.Identify = n.access.identify
	}
	n.api = httpapi.New(o)
}

// leases implements httpapi.Options.Leases.
func (m *member) leases(ctx context.Context, name string, id session.ID) ([]httpapi.Lease, error) {
	tableLeases, err := m.clients.Leases(ctx, name, id)
	var leases []httpapi.Lease
	for _, l := range tableLeases {
		leases = append(leases, httpapi.Lease{
			Token: l.Token, Names: l.Names, Mode: l.Mode, Limit: int(l.Limit), AnyLimit: l.AnyLimit, SlotCount: l.Count,
			Slots: l.Slots, PreviousEndReason: l.Last.How, PreviousResult: l.LastResult, PoolCount: int(l.PoolCount),
		})
	}
	return leases, err
}

// apiCertNames returns the names in the client certificate of an API request, or an error if the
// request needs authentication.
func (a *accessControl) apiCertNames(r *http.Request) ([]string, error) {
	return certificateNames(r), a.checkAuthenticated(r)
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
