package testcluster

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
	"testing"

	"github.com/lockd/lockd/lockd"
)

// BubbleHTTP is an option for StartBubble that opens the node's HTTP port. Callers appear to
// connect from loopback, so they may change locks without access rules.
func BubbleHTTP(_ int, c *lockd.Config) {
	c.ListenHTTP = c.Name + ":7403"
	wrapAccepted(c, c.ListenHTTP, func(conn net.Conn) net.Conn { return loopbackConn{conn} })
}

// BubbleAccess returns an option for StartBubble that enforces the access rules in file.
//
// With access rules, nodes must use TLS when they connect to each other's client ports. Connections
// from clients stay in plaintext, so that tests can inspect them. The option distinguishes nodes
// from clients by their host names.
func BubbleAccess(t testing.TB, file string) func(int, *lockd.Config) {
	t.Helper()
	config := BubbleTLS(t)
	return func(_ int, c *lockd.Config) {
		c.AccessFile, c.PeerTLS = file, config
		c.CheckNode = func(tls.ConnectionState) error { return nil }
		wrapAccepted(c, c.ListenClient, func(conn net.Conn) net.Conn {
			host, _, _ := net.SplitHostPort(conn.RemoteAddr().String())
			if slices.ContainsFunc(c.InitialCluster, func(m lockd.Member) bool { return m.Name == host }) {
				return tls.Server(conn, config)
			}
			return conn
		})
	}
}

// BubbleTLS returns a TLS configuration for both sides of a connection on an in-memory network. It
// has a self-signed certificate and does not verify the peer's certificate.
func BubbleTLS(t testing.TB) *tls.Config {
	t.Helper()
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, private)
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{
		Certificates:           []tls.Certificate{{Certificate: [][]byte{certificate}, PrivateKey: private}},
		CurvePreferences:       []tls.CurveID{tls.X25519},
		SessionTicketsDisabled: true,
		InsecureSkipVerify:     true, // the in-memory network guarantees the peer's address
	}
}

// wrapAccepted passes every connection that the node accepts on an address through wrap.
func wrapAccepted(c *lockd.Config, address string, wrap func(net.Conn) net.Conn) {
	listen := c.Listen
	c.Listen = func(ctx context.Context, requested string) (net.Listener, error) {
		l, err := listen(ctx, requested)
		if err != nil || requested != address {
			return l, err
		}
		return wrappingListener{l, wrap}, nil
	}
}

type wrappingListener struct {
	net.Listener
	wrap func(net.Conn) net.Conn
}

func (l wrappingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.wrap(conn), nil
}

// loopbackConn reports a loopback address as its peer.
type loopbackConn struct{ net.Conn }

// NetConn returns the wrapped connection, so that a server can poll it for a close.
func (c loopbackConn) NetConn() net.Conn { return c.Conn }

func (loopbackConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1} }
