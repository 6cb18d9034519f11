package lockd

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"

	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/frontend/server/admission"
	"github.com/lockd/lockd/internal/observability/metrics"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/membership"
)

// identityConfig returns the configured identity of the node.
func (c *Config) identityConfig() nodestore.IdentityConfig {
	return nodestore.IdentityConfig{
		ClusterName: c.ClusterName,
		Name:        c.Name,
		Members:     storedMembers(c.InitialCluster),
		Joins:       c.discoversCluster(),
	}
}

// storedMembers converts a member list to the type in the identity file. A nil list stays nil.
func storedMembers(members []Member) []nodestore.Member {
	if members == nil {
		return nil
	}
	stored := make([]nodestore.Member, len(members))
	for i, m := range members {
		stored[i] = nodestore.Member(m)
	}
	return stored
}

// autopilotPolicy returns the configured autopilot policy.
func (c *Config) autopilotPolicy() membership.Policy {
	p := membership.DefaultPolicy()
	p.Size, p.Dead = c.DeclaredSize, c.ReplaceAfter
	return p
}

// dialPeer connects to the client port of another node.
func (c *Config) dialPeer(ctx context.Context, address string) (net.Conn, error) {
	conn, err := c.Dial(ctx, address)
	if err != nil || c.PeerTLS == nil || c.TLSMode == TLSAllow {
		return conn, err
	}
	tlsConfig := c.PeerTLS.Clone()
	if tlsConfig.ServerName == "" {
		tlsConfig.ServerName, _, _ = net.SplitHostPort(address) // Dial has validated the address
	}
	tlsConn := tls.Client(conn, tlsConfig)
	if err := tlsConn.HandshakeContext(ctx); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return tlsConn, nil
}

// checkNode verifies the peer of a TLS connection with Config.CheckNode, if it is set.
func (c *Config) checkNode(conn net.Conn) error {
	tlsConn, ok := conn.(*tls.Conn)
	if !ok || c.CheckNode == nil {
		return nil
	}
	return c.CheckNode(tlsConn.ConnectionState())
}

// limits returns Config.Limits with the number of connections capped to fit the open file limit.
// maxFiles is 0 if the system has no limit.
func (c *Config) limits(maxFiles uint64) server.Limits {
	l := server.Limits(c.Limits)
	l.Connections = cmp.Or(l.Connections, server.DefaultConnections)
	if maxFiles == 0 {
		return l
	}
	if maxClients := admission.MaxClients(maxFiles, admin.ConnectionLimit(maxFiles)); maxClients < l.Connections {
		c.Logger.Info("connection limit reduced to fit the open file limit",
			slog.Int("clients", maxClients), slog.Int("allowed", l.Connections))
		l.Connections = maxClients
	}
	return l
}

// tracer returns the node's tracer. It returns nil if tracing is disabled, which avoids the cost of
// creating no-op spans.
func (c *Config) tracer() trace.Tracer {
	switch c.TracerProvider.(type) {
	case nil, noop.TracerProvider:
		return nil
	}
	return c.TracerProvider.Tracer(metrics.Scope)
}
