package diagnose

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/platform/netaddr"
)

// Timeouts for the diagnosis that follows a failed command.
const (
	StatusTimeout = time.Second // for a status request
	// DialTimeout limits a connection attempt or a TLS handshake.
	DialTimeout = time.Second
	// ReadTimeout limits the wait for a peer to respond or close the connection. It is longer than
	// the one second after which a Raft port closes a connection from a client.
	ReadTimeout = 1500 * time.Millisecond
)

// ProbeClientPort probes an address that did not respond to the client protocol, and returns an
// error that describes the cause. If cfg is not nil, it probes with TLS.
func ProbeClientPort(ctx context.Context, addr string, cfg *tls.Config) error {
	conn, err := (&net.Dialer{Timeout: DialTimeout}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return classifyDialError(err).Wrap(addr, syscallCause(err))
	}
	if cfg != nil {
		return probeTLS(ctx, conn, addr, cfg)
	}
	defer func() { _ = conn.Close() }()
	const request = "GET /health HTTP/1.0\r\n\r\n"
	response := make([]byte, len("HTTP/"))
	err = conn.SetDeadline(time.Now().Add(ReadTimeout))
	if err == nil {
		_, err = conn.Write([]byte(request))
	}
	n := 0
	if err == nil {
		n, err = conn.Read(response)
	}
	switch {
	case bytes.HasPrefix(response, []byte("HTTP/")):
		return IsHTTPPort.Wrap(addr, nil)
	// The port either sent nothing, or sent a response that is not HTTP, as a real client port
	// does. In both cases, it accepts connections but did not respond to the client's request.
	case errors.Is(err, os.ErrDeadlineExceeded), n > 0:
		return Unresponsive.Wrap(addr, nil)
	case servesTLS(ctx, addr):
		return TLSRequired.Wrap(addr, nil)
	}
	return NotClientPort.Wrap(addr, nil)
}

// syscallCause returns the system call error in err without the address, or nil if there is none.
func syscallCause(err error) error {
	if syscallErr, ok := errors.AsType[*os.SyscallError](err); ok {
		return syscallErr.Err
	}
	return nil
}

func classifyDialError(err error) *Problem {
	_, isDNSError := errors.AsType[*net.DNSError](err)
	switch {
	case isDNSError:
		return UnknownHost
	case errors.Is(err, netaddr.ErrRefused):
		return NotListening
	}
	return Unreachable
}

// HTTPError explains why a request to the HTTP port at addr failed.
func HTTPError(addr string, err error) error {
	problem := classifyDialError(err)
	opErr, _ := errors.AsType[*net.OpError](err)
	switch {
	case problem == NotListening:
		problem = HTTPNotListening
	case problem == UnknownHost, opErr != nil && opErr.Op == "dial":
	case errors.Is(err, context.DeadlineExceeded):
		problem = Unresponsive
	case errors.Is(err, http.ErrSchemeMismatch):
		problem = HTTPWithoutTLS
	default:
		problem = classifyTLSError(err)
		if problem == NotClientPort {
			problem = NotHTTPPort
		}
	}
	return problem.Wrap(addr, nil)
}

// IsUnreachable reports whether an error from HTTPError means that no node has its HTTP port at the
// address.
func IsUnreachable(err error) bool {
	return isProblem(err, HTTPNotListening, NotHTTPPort, UnknownHost, Unreachable)
}

// LacksTLS reports whether an error from HTTPError means that the port has answered a TLS handshake
// in plaintext.
func LacksTLS(err error) bool { return isProblem(err, HTTPWithoutTLS) }

// RequiresTLS reports whether err means that a port has rejected a request in plaintext.
func RequiresTLS(err error) bool { return isProblem(err, TLSRequired) }

// ServesHTTP reports whether addr responds to an HTTP request.
func ServesHTTP(ctx context.Context, addr string, timeout time.Duration) bool {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/health", nil)
	if err != nil {
		return false
	}
	response, err := (&http.Transport{ResponseHeaderTimeout: timeout, DisableKeepAlives: true}).RoundTrip(request)
	return err == nil && response.Body.Close() == nil
}

// servesTLS reports whether a TLS handshake with addr succeeds. It does not verify the
// certificate.
func servesTLS(ctx context.Context, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, DialTimeout)
	defer cancel()
	dialer := &tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}} //nolint:gosec // no data is sent
	conn, err := dialer.DialContext(ctx, "tcp", addr)
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

// probeTLS explains why a TLS connection fails. It closes conn.
func probeTLS(ctx context.Context, conn net.Conn, addr string, cfg *tls.Config) error {
	defer func() { _ = conn.Close() }()
	cfg = cfg.Clone()
	if host, _, err := net.SplitHostPort(addr); err == nil && cfg.ServerName == "" {
		cfg.ServerName = host
	}
	ctx, cancel := context.WithTimeout(ctx, DialTimeout)
	defer cancel()
	tlsConn := tls.Client(conn, cfg)
	err := tlsConn.HandshakeContext(ctx)
	// With TLS 1.3, the server rejects a client certificate only after the handshake, so read from
	// the connection to receive the rejection.
	if err == nil {
		if err = tlsConn.SetReadDeadline(time.Now().Add(ReadTimeout)); err == nil {
			_, err = tlsConn.Read(make([]byte, 1))
		}
	}
	return classifyTLSError(err).Wrap(addr, err)
}

func classifyTLSError(err error) *Problem {
	_, isPlaintext := errors.AsType[tls.RecordHeaderError](err)
	_, isUnknownCA := errors.AsType[x509.UnknownAuthorityError](err)
	_, isWrongName := errors.AsType[x509.HostnameError](err)
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	_, alert, isAlert := strings.Cut(fmt.Sprint(err), "remote error: tls: ") // its type is not exported
	switch {
	case isPlaintext:
		return TLSUnsupported
	case isUnknownCA:
		return UntrustedCA
	case isWrongName:
		return WrongCertName
	case isInvalid && invalid.Reason == x509.Expired:
		return CertExpired
	case alert == "expired certificate":
		return ClientCertExpired
	case strings.Contains(alert, "certificate"), alert == "handshake failure": // TLS 1.2 has no specific alert
		return ClientCertRequired
	case isAlert, // as from a proxy in an outage
		errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		return Unresponsive
	}
	return NotClientPort
}
