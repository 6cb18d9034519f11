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

// Times that a diagnosis takes at most, after the command has failed.
const (
	askingTime  = time.Second             // to ask a node how it is
	tryingTime  = time.Second             // to connect to a port, or to shake hands
	hearingTime = 1500 * time.Millisecond // for whoever listens to speak or to hang up: a Raft port does so after a second
)

// embargo is the code of the protocol for a cluster that was restored and grants nothing yet.
const embargo = 16

// Hints for a certificate or credential that was sent and matches no identity.
const (
	unknownCredential = "the given credential is not in the access rules: " +
		"check the file, or ask an administrator to add its hash to an identity"
	unknownCertificate = "the given certificate is not in the access rules: " +
		"ask an administrator to add its name to an identity, and to check that the nodes have a tls_client_ca"
)

// withIdentityHint replaces the advice to pass a credential or certificate if the user passed one.
func (c *call) withIdentityHint(err error) error {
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

// diagnosed replaces a generic client error with its cause. If no node was available, it examines
// each endpoint.
func (c *call) diagnosed(ctx context.Context, err error) error {
	if told, ok := errors.AsType[*client.Error](err); ok && told.Code == embargo {
		return restored.about(orElse(told.Name, "this"), nil)
	}
	code, _ := verdict(err)
	_, decided := errors.AsType[*failure](err)
	if !c.connected || decided || code != exitUnavailable || !errors.Is(err, client.ErrUnavailable) && !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	c.detail("%v", err)
	config, errTLS := c.tls()
	if errTLS != nil {
		return err // it would have been told before
	}
	endpoints := c.endpoints()
	found := make([]error, len(endpoints))
	var all sync.WaitGroup
	for i, at := range endpoints {
		all.Go(func() { found[i] = c.examineNode(ctx, at, config) })
	}
	all.Wait()
	return together(found)
}

// heldError says that a lock was not acquired.
type heldError string

func (e heldError) Error() string { return string(e) }

// unheld corrects an error that says that others hold a lock if nobody does.
func unheld(ctx context.Context, cl *client.Client, d *demand, err error) error {
	if _, held := errors.AsType[heldError](err); !held || d.wait <= 0 {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, askingTime)
	defer cancel()
	for _, name := range d.names {
		if info, e := cl.Get(ctx, name); e != nil && !errors.Is(e, client.ErrNotFound) || info.Held > 0 {
			return err
		}
	}
	return &failure{code: d.conflict, err: fmt.Errorf(freeAgain.says, apitypes.Quoted(d.names)), hint: freeAgain.remedy}
}

// together combines the errors of several endpoints, with each message and each hint once. It skips
// nil errors. The exit code is the first one other than exitUnavailable, if there is one.
func together(found []error) error {
	var says, hints []string
	all := &failure{code: exitUnavailable}
	for _, err := range found {
		if err == nil {
			continue
		}
		code, hint := verdict(err)
		if all.code == exitUnavailable {
			all.code = code
		}
		if text := strings.TrimPrefix(err.Error(), "lockd: "); !slices.Contains(says, text) {
			says = append(says, text)
		}
		if hint != "" && !slices.Contains(hints, hint) {
			hints = append(hints, hint)
		}
	}
	all.err, all.hint = errors.New(strings.Join(says, "\n")), strings.Join(hints, "\n")
	return all
}

// examineNode says what is wrong with an endpoint, or with the cluster behind it.
func (c *call) examineNode(ctx context.Context, at string, config *tls.Config) error {
	cl, err := c.connect()
	if err != nil {
		return &failure{code: exitUnavailable, err: err}
	}
	defer func() { _ = c.disconnect(ctx, cl) }() // it only asked
	asking, cancel := context.WithTimeout(ctx, askingTime)
	defer cancel()
	s, err := cl.Status(asking, at)
	switch {
	case err != nil:
		return examinePort(ctx, at, config)
	case s.Leader != 0:
		return tooSlow.about(at, nil)
	}
	nodes, err := cl.Nodes(asking)
	if err != nil {
		return leaderless.about("", nil)
	}
	var down []string
	for _, n := range askAll(ctx, cl, nodes) {
		switch n.Role {
		case "leader":
			return cutOff.about(at, nil)
		case "unreachable":
			down = append(down, n.Name)
		}
	}
	if len(down) == 0 {
		return leaderless.about("", nil)
	}
	return leaderless.about(": "+strings.Join(down, ", ")+" cannot be reached", nil)
}

// examinePort finds out who listens at an address where no node of lockd has answered.
func examinePort(ctx context.Context, at string, config *tls.Config) error {
	conn, err := (&net.Dialer{Timeout: tryingTime}).DialContext(ctx, "tcp", at)
	if err != nil {
		return unreached(err).about(at, reasonOf(err))
	}
	if config != nil {
		return examineTLS(ctx, conn, at, config)
	}
	defer func() { _ = conn.Close() }() // it was only tried
	const question = "GET /health HTTP/1.0\r\n\r\n"
	answer := make([]byte, len("HTTP/"))
	err = conn.SetDeadline(time.Now().Add(hearingTime))
	if err == nil {
		_, err = conn.Write([]byte(question))
	}
	n := 0
	if err == nil {
		n, err = conn.Read(answer)
	}
	switch {
	case bytes.HasPrefix(answer, []byte("HTTP/")):
		return httpPort.about(at, nil)
	case errors.Is(err, os.ErrDeadlineExceeded), n > 0: // a node of lockd says that this is no HTTP
		return silent.about(at, nil)
	case secured(ctx, at):
		return wantsTLS.about(at, nil)
	}
	return notClientPort.about(at, nil)
}

// reasonOf is what the system says of an address that cannot be reached, without the address.
func reasonOf(err error) error {
	if call, ok := errors.AsType[*os.SyscallError](err); ok {
		return call.Err
	}
	return nil
}

func unreached(err error) *trouble {
	_, unknown := errors.AsType[*net.DNSError](err)
	switch {
	case unknown:
		return &hostUnknown
	case errors.Is(err, errRefused):
		return &nobodyListens
	}
	return &notReached
}

// unheard says why nobody has answered at what should be the HTTP port of a node.
func unheard(at string, err error) error {
	t := unreached(err)
	dialled, _ := errors.AsType[*net.OpError](err)
	switch {
	case t == &nobodyListens:
		t = &noHTTPPort
	case t == &hostUnknown, dialled != nil && dialled.Op == "dial":
	case errors.Is(err, context.DeadlineExceeded):
		t = &silent
	case errors.Is(err, http.ErrSchemeMismatch):
		t = &httpSpeaksNoTLS
	default:
		if t = untrusted(err); t == &notClientPort {
			t = &notHTTPPort
		}
	}
	return t.about(at, nil)
}

// secured reports whether a port speaks TLS, with whatever certificate.
func secured(ctx context.Context, at string) bool {
	ctx, cancel := context.WithTimeout(ctx, tryingTime)
	defer cancel()
	conn, err := (&tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}}).DialContext(ctx, "tcp", at) //nolint:gosec // nothing is said there
	if err == nil {
		_ = conn.Close() // it was only tried
	}
	return err == nil
}

// examineTLS finds out why a handshake fails, and closes the connection.
func examineTLS(ctx context.Context, conn net.Conn, at string, config *tls.Config) error {
	defer func() { _ = conn.Close() }() // it was only tried
	config = config.Clone()
	if host, _, err := net.SplitHostPort(at); err == nil && config.ServerName == "" {
		config.ServerName = host
	}
	ctx, cancel := context.WithTimeout(ctx, tryingTime)
	defer cancel()
	speaks := tls.Client(conn, config)
	err := speaks.HandshakeContext(ctx)
	if err == nil { // with TLS 1.3 the node looks at the client's certificate afterwards
		if err = speaks.SetReadDeadline(time.Now().Add(hearingTime)); err == nil {
			_, err = speaks.Read(make([]byte, 1))
		}
	}
	return untrusted(err).about(at, err)
}

func untrusted(err error) *trouble {
	_, isPlain := errors.AsType[tls.RecordHeaderError](err)
	_, isForeign := errors.AsType[x509.UnknownAuthorityError](err)
	_, isOther := errors.AsType[x509.HostnameError](err)
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	_, refuses := errors.AsType[tls.AlertError](err)
	switch {
	case isPlain:
		return &speaksNoTLS
	case isForeign:
		return &otherAuthority
	case isOther:
		return &otherName
	case isInvalid && invalid.Reason == x509.Expired:
		return &notValidNow
	case refuses || strings.Contains(fmt.Sprint(err), "remote error: tls: "):
		return &wantsCertificate
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		return &silent
	}
	return &notClientPort
}
