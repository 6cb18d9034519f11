package client

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/lockd/lockd/internal/protocol/wire"
)

var errPlaintextCredential = errors.New("a credential is not sent beyond loopback without TLS; configure TLS (" +
	caVariable + " or Config.CAFile), or set " + insecureVariable + "=true to allow plaintext")

// isLoopbackOnly reports whether a client with cfg may connect only to loopback addresses, because
// its credential would otherwise cross a network in plaintext.
func isLoopbackOnly(cfg *Config, creds *credentials) (bool, error) {
	if creds.tls != nil || len(creds.secret) == 0 || cfg.Insecure {
		return false, nil
	}
	isInsecure, err := boolFromEnv(insecureVariable)
	return !isInsecure, err
}

// isRemote reports whether address is IP:port with an IP address beyond loopback. A connection to
// the unspecified address stays on this host.
func isRemote(address string) bool {
	parsed, err := netip.ParseAddrPort(address)
	ip := parsed.Addr().Unmap()
	return err == nil && !ip.IsLoopback() && !ip.IsUnspecified()
}

// isRemotePlaintext reports whether conn is an unencrypted TCP connection beyond loopback. A dial
// function can also return a tunnel, a Unix socket or an in-memory connection.
func isRemotePlaintext(conn net.Conn) bool {
	_, isTLS := conn.(*tls.Conn)
	peer, isTCP := conn.RemoteAddr().(*net.TCPAddr)
	return isTCP && !isTLS && isRemote(peer.String())
}

// plaintextError returns the error for an endpoint that a loopback-only client must not use. The
// error is permanent only for a configured endpoint. A client that reaches the cluster through a
// local proxy also learns the nodes' own addresses, and must outlast a restart of that proxy.
func (d *directory) plaintextError(endpoint string) error {
	if !slices.Contains(d.endpoints, endpoint) {
		return fmt.Errorf("skipped %s: %w", endpoint, errPlaintextCredential)
	}
	return &Error{
		Code: uint16(wire.Invalid), Op: "connect", Known: true,
		Err: newSubError(ErrInvalid, fmt.Sprintf("connect to %s: %v", endpoint, errPlaintextCredential)),
	}
}
