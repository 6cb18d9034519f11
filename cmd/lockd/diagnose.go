package main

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
	"slices"
	"strings"
	"sync"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// Timeouts for the diagnosis that follows a failed command.
const (
	diagnoseTimeout = time.Second // for a status request
	// DialTimeout limits a connection attempt or a TLS handshake.
	tryingTime = time.Second
	// ReadTimeout limits the wait for a peer to respond or close the connection. A Raft port closes
	// it after one second.
	hearingTime = 1500 * time.Millisecond
)

// codeEmbargo is the protocol's error code for a restored cluster that grants no locks yet.
const codeEmbargo = 16

// Hints for a certificate or credential that was sent and matches no identity.
const (
	unknownCredential = "the given credential is not in the access rules: " +
		"check the file, or ask an administrator to add its hash to an identity"
	unknownCertificate = "the given certificate is not in the access rules: " +
		"ask an administrator to add its name to an identity, and to check that the nodes have a tls_client_ca"
)

// withIdentityHint replaces the advice to pass a credential or certificate if the user passed one.
func (c *cmdContext) withIdentityHint(err error) error {
	var specific string
	switch {
	case c.flags.String("credential-file") != "": // takes precedence over a certificate
		specific = unknownCredential
	case c.flags.String("cert") != "":
		specific = unknownCertificate
	default:
		return err
	}
	code, hint := verdict(err)
	if !strings.Contains(hint, apitypes.AddIdentity) {
		return err
	}
	return &failure{code: code, err: err, hint: strings.Replace(hint, apitypes.AddIdentity, specific, 1)}
}

// diagnoseError replaces a generic client error with a specific one. If no node was available, it probes
// each endpoint to find the cause.
func (c *cmdContext) diagnoseError(ctx context.Context, err error) error {
	if clientErr, ok := errors.AsType[*client.Error](err); ok && clientErr.Code == codeEmbargo {
		return restored.about(orElse(clientErr.Name, "this"), nil)
	}
	code, _ := verdict(err)
	_, hasCode := errors.AsType[*failure](err)
	if !c.connected || hasCode || code != exitUnavailable || !errors.Is(err, client.ErrUnavailable) &&
		!errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	c.detail("%v", err)
	config, tlsErr := c.tlsConfig()
	if tlsErr != nil {
		return err // the command has already reported this error
	}
	endpoints := c.endpoints()
	errs := make([]error, len(endpoints))
	var wg sync.WaitGroup
	for i, addr := range endpoints {
		wg.Go(func() { errs[i] = c.diagnoseEndpoint(ctx, addr, config) })
	}
	wg.Wait()
	return together(errs)
}

// heldError reports that a lock was not acquired because it is held.
type heldError string

func (getErr heldError) Error() string { return string(getErr) }

// checkStillHeld replaces a heldError after a timed-out wait if none of the locks is held.
func checkStillHeld(ctx context.Context, cl *client.Client, req *lockRequest, err error) error {
	if _, held := errors.AsType[heldError](err); !held || req.wait <= 0 {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, diagnoseTimeout)
	defer cancel()
	for _, name := range req.names {
		if info, getErr := cl.Get(ctx, name); getErr != nil && !errors.Is(getErr, client.ErrNotFound) || info.Held > 0 {
			return err
		}
	}
	return &failure{
		code: req.conflictCode,
		err:  fmt.Errorf(freeAgain.says, apitypes.Quoted(req.names)),
		hint: freeAgain.remedy,
	}
}

// Join combines several errors and removes duplicate messages and hints. It skips nil errors. The
// exit code is the first one other than Unavailable, if there is one.
func together(errs []error) error {
	var messages, hints []string
	joined := &failure{code: exitUnavailable}
	for _, err := range errs {
		if err == nil {
			continue
		}
		code, hint := verdict(err)
		if joined.code == exitUnavailable {
			joined.code = code
		}
		if text := strings.TrimPrefix(err.Error(), "lockd: "); !slices.Contains(messages, text) {
			messages = append(messages, text)
		}
		if hint != "" && !slices.Contains(hints, hint) {
			hints = append(hints, hint)
		}
	}
	joined.err, joined.hint = errors.New(strings.Join(messages, "\n")), strings.Join(hints, "\n")
	return joined
}

// diagnoseEndpoint returns an error that explains why an endpoint or its cluster is unavailable.
func (c *cmdContext) diagnoseEndpoint(ctx context.Context, addr string, config *tls.Config) error {
	cl, err := c.connect()
	if err != nil {
		return &failure{code: exitUnavailable, err: err}
	}
	defer func() { _ = c.disconnect(ctx, cl) }() // the client has no session
	reqCtx, cancel := context.WithTimeout(ctx, diagnoseTimeout)
	defer cancel()
	s, err := cl.Status(reqCtx, addr)
	switch {
	case err != nil:
		return examinePort(ctx, addr, config)
	case s.Leader != 0:
		return tooSlow.about(addr, nil)
	}
	nodes, err := cl.Nodes(reqCtx)
	if err != nil {
		return leaderless.about("", nil)
	}
	var down []string
	for _, n := range queryNodes(ctx, cl, nodes) {
		switch n.Role {
		case "leader":
			return cutOff.about(addr, nil)
		case "unreachable":
			down = append(down, n.Name)
		}
	}
	if len(down) == 0 {
		return leaderless.about("", nil)
	}
	return leaderless.about(": "+strings.Join(down, ", ")+" unreachable", nil)
}

// ClientPort probes an address that did not respond to the client protocol, and returns an error
// that describes what it found. If config is not nil, it probes with TLS.
func examinePort(ctx context.Context, addr string, config *tls.Config) error {
	conn, err := (&net.Dialer{Timeout: tryingTime}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return classifyDialError(err).about(addr, syscallCause(err))
	}
	if config != nil {
		return probeTLS(ctx, conn, addr, config)
	}
	defer func() { _ = conn.Close() }()
	const request = "GET /health HTTP/1.0\r\n\r\n"
	response := make([]byte, len("HTTP/"))
	err = conn.SetDeadline(time.Now().Add(hearingTime))
	if err == nil {
		_, err = conn.Write([]byte(request))
	}
	n := 0
	if err == nil {
		n, err = conn.Read(response)
	}
	switch {
	case bytes.HasPrefix(response, []byte("HTTP/")):
		return httpPort.about(addr, nil)
	// A client port responds with a protocol error.
	case errors.Is(err, os.ErrDeadlineExceeded), n > 0:
		return silent.about(addr, nil)
	case servesTLS(ctx, addr):
		return wantsTLS.about(addr, nil)
	}
	return notClientPort.about(addr, nil)
}

// syscallCause returns the system call error in err without the address, or nil if there is none.
func syscallCause(err error) error {
	if syscallErr, ok := errors.AsType[*os.SyscallError](err); ok {
		return syscallErr.Err
	}
	return nil
}

func classifyDialError(err error) *trouble {
	_, isDNSError := errors.AsType[*net.DNSError](err)
	switch {
	case isDNSError:
		return &hostUnknown
	case errors.Is(err, errRefused):
		return &nobodyListens
	}
	return &notReached
}

// HTTPError explains why a request to the HTTP port at addr failed.
func unheard(addr string, err error) error {
	problem := classifyDialError(err)
	opErr, _ := errors.AsType[*net.OpError](err)
	switch {
	case problem == &nobodyListens:
		problem = &noHTTPPort
	case problem == &hostUnknown, opErr != nil && opErr.Op == "dial":
	case errors.Is(err, context.DeadlineExceeded):
		problem = &silent
	case errors.Is(err, http.ErrSchemeMismatch):
		problem = &httpSpeaksNoTLS
	default:
		if problem = classifyTLSError(err); problem == &notClientPort {
			problem = &notHTTPPort
		}
	}
	return problem.about(addr, nil)
}

// servesTLS reports whether a TLS handshake with addr succeeds. It does not verify the
// certificate.
func servesTLS(ctx context.Context, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, tryingTime)
	defer cancel()
	conn, err := (&tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}}).DialContext(
		ctx,
		"tcp",
		addr,
	) //nolint:gosec // no data is sent
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

// probeTLS explains why a TLS connection fails. It closes conn.
func probeTLS(ctx context.Context, conn net.Conn, addr string, config *tls.Config) error {
	defer func() { _ = conn.Close() }()
	config = config.Clone()
	if host, _, err := net.SplitHostPort(addr); err == nil && config.ServerName == "" {
		config.ServerName = host
	}
	ctx, cancel := context.WithTimeout(ctx, tryingTime)
	defer cancel()
	tlsConn := tls.Client(conn, config)
	err := tlsConn.HandshakeContext(ctx)
	if err == nil { // with TLS 1.3, a client certificate is rejected only after the handshake
		if err = tlsConn.SetReadDeadline(time.Now().Add(hearingTime)); err == nil {
			_, err = tlsConn.Read(make([]byte, 1))
		}
	}
	return classifyTLSError(err).about(addr, err)
}

func classifyTLSError(err error) *trouble {
	_, isPlaintext := errors.AsType[tls.RecordHeaderError](err)
	_, isUnknownCA := errors.AsType[x509.UnknownAuthorityError](err)
	_, isWrongName := errors.AsType[x509.HostnameError](err)
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	_, isAlert := errors.AsType[tls.AlertError](err)
	switch {
	case isPlaintext:
		return &speaksNoTLS
	case isUnknownCA:
		return &otherAuthority
	case isWrongName:
		return &otherName
	case isInvalid && invalid.Reason == x509.Expired:
		return &notValidNow
	case isAlert || strings.Contains(fmt.Sprint(err), "remote error: tls: "):
		return &wantsCertificate
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		return &silent
	}
	return &notClientPort
}
