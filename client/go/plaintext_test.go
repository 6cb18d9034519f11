package client_test

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/lockd/lockd/client/go"
)

// A peerConn is a connection with a given remote address.
type peerConn struct {
	net.Conn
	peer net.Addr
}

func (c peerConn) RemoteAddr() net.Addr { return c.peer }

// TestPlaintextCredentialWithDial checks that the peer of a dial function's connection decides
// whether the credential is sent. The conformance suite covers the default dialer.
func TestPlaintextCredentialWithDial(t *testing.T) {
	tcp := func(address string) net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(address)) }
	for _, test := range []struct {
		name     string
		peer     net.Addr
		insecure bool
		variable string
		wantSent bool
	}{
		{name: "remote", peer: tcp("192.0.2.1:1")},
		{name: "remote IPv6", peer: tcp("[fe80::1%eth0]:1")},
		{name: "false variable", peer: tcp("192.0.2.1:1"), variable: "off"},
		{name: "variable", peer: tcp("192.0.2.1:1"), variable: "Yes", wantSent: true},
		{name: "option", peer: tcp("192.0.2.1:1"), insecure: true, wantSent: true},
		{name: "loopback", peer: tcp("127.0.0.2:1"), wantSent: true},
		{name: "loopback IPv6", peer: tcp("[::1]:1"), wantSent: true},
		{name: "SSH channel", peer: tcp("0.0.0.0:0"), wantSent: true},
		{name: "Unix socket", peer: &net.UnixAddr{Name: "lockd", Net: "unix"}, wantSent: true},
	} {
		setVariables(t, "INSECURE="+test.variable)
		synctest.Test(t, func(t *testing.T) {
			credentials := make(chan string, 1)
			c, err := client.New(client.Config{
				Endpoints: []string{"n1:1"}, Credential: []byte("secret"), Insecure: test.insecure,
				Dial: func(context.Context, string) (net.Conn, error) {
					near, far := net.Pipe()
					go serveStatus(far, credentials)
					return peerConn{near, test.peer}, nil
				},
			})
			must(t, err)
			_, err = c.Status(t.Context(), "")
			must(t, c.Close(t.Context()))
			isRefused := errors.Is(err, client.ErrInvalid) && strings.Contains(err.Error(), "LOCKD_INSECURE=true")
			if isSent := len(credentials) > 0; isSent != test.wantSent || isRefused == test.wantSent {
				t.Errorf("%s: credential sent: %v, error %v; want sent: %v", test.name, isSent, err, test.wantSent)
			}
		})
	}
}
