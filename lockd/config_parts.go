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

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/observability/metrics"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/membership"
)

// wanted returns who the node is to be.
func (c *Config) wanted() nodestore.Wanted {
	return nodestore.Wanted{ClusterName: c.ClusterName, Name: c.Name, Members: c.InitialCluster, Joins: c.joins()}
}

// policy returns what autopilot may do.
func (c *Config) policy() membership.Policy {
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
	own := c.PeerTLS.Clone()
	if own.ServerName == "" {
		own.ServerName, _, _ = net.SplitHostPort(address) // has been checked by the dial
	}
	secured := tls.Client(conn, own)
	if err := secured.HandshakeContext(ctx); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return secured, nil
}

// checkNode asks the configuration whether the other side of a connection is a node.
func (c *Config) checkNode(conn net.Conn) error {
	secured, ok := conn.(*tls.Conn)
	if !ok || c.CheckNode == nil {
		return nil
	}
	return c.CheckNode(secured.ConnectionState())
}

// filesOwn is how many files a node needs for its log, its state and its other ports, where the process may have many open. Where it may
// not, half of them are for clients.
const filesOwn = 512

// limits returns those of the configuration, with no more clients than there are files for. Files is 0 if the system sets no limit.
func (c *Config) limits(files uint64) Limits {
	l := c.Limits
	l.Connections = cmp.Or(l.Connections, server.DefaultConnections)
	if files == 0 {
		return l
	}
	files = min(files, 1<<30)
	if most := server.ClientsWithin(int(files - min(filesOwn, files/2))); most < l.Connections {
		c.Logger.Info("the limit of open files leaves room for fewer clients than are allowed", slog.Int("clients", most), slog.Int("allowed", l.Connections))
		l.Connections = most
	}
	return l
}

// tracer returns nil where nobody would see a span: making none is cheaper than making one for nothing.
func (c *Config) tracer() trace.Tracer {
	switch c.TracerProvider.(type) {
	case nil, noop.TracerProvider:
		return nil
	}
	return c.TracerProvider.Tracer(metrics.Scope)
}
