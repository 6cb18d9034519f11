package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/internal/security/tlsmux"
	"github.com/lockd/lockd/lockd"
)

// orderMax is how long an order to the cluster may take: longer than the node gives it, so that the node says how it ended.
const orderMax = 45 * time.Second

// What anybody may ask an HTTP port.
const (
	pathHealth = "/health"
	pathReady  = "/ready"
)

// refusalMax is how many bytes of a refusal are read.
const refusalMax = 1 << 10

func httpFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "http", EnvVars: []string{"LOCKD_HTTP"}, Value: "127.0.0.1:" + defaultHTTPPort,
		Usage: "HTTP port of a node, `HOST:PORT`; overrides the endpoints; https:// requires TLS",
	}
}

// responseError is an HTTP response with a status other than 200.
type responseError struct {
	status int
	body   string
}

func (e *responseError) Error() string { return e.body }

// change selects a node and sends it an admin request. Before that, it prints the action with the
// cluster and the node.
func (c *call) change(ctx context.Context, p purpose, action, path string, request any) (lockd.OrderDone, error) {
	var done lockd.OrderDone
	if err := c.selectNode(ctx, p); err != nil {
		return done, err
	}
	err := c.post(ctx, path, request, &done, func() { c.say("%s: sending the request to %s", action, c.target) })
	return done, err
}

// post sends a request to the selected node and decodes the response. It calls announce before each
// attempt. It tries the next node only after a 403 response, when the request has had no effect.
func (c *call) post(ctx context.Context, path string, request, into any, announce func()) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	for {
		announce()
		err := c.http(ctx, http.MethodPost, path, body, into)
		if e, ok := errors.AsType[*responseError](err); !ok || e.status != http.StatusForbidden {
			return err
		}
		if len(c.spares) == 0 {
			return localOnly.about(c.target.String(), err)
		}
		c.say("%s does not accept the request from this machine", c.target.address)
		c.target, c.spares = c.spares[0], c.spares[1:]
	}
}

// http sends a request to the selected node and decodes the JSON response.
func (c *call) http(ctx context.Context, method, path string, body []byte, into any) error {
	text, err := c.fetch(ctx, method, path, body)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}

// fetch sends a request to the selected node and returns the response body.
func (c *call) fetch(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	return c.fetchFrom(ctx, c.target, method, path, body)
}

// fetchFrom sends a request to an HTTP port and returns the response body. A status other than 200
// is a *responseError.
func (c *call) fetchFrom(ctx context.Context, t *target, method, path string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, c.answerTime(method))
	defer cancel()
	response, err := c.send(ctx, t, method, path, body)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }() // it was only read
	const longest = 4 << 20
	text, err := io.ReadAll(io.LimitReader(response.Body, longest))
	if err == nil && response.StatusCode != http.StatusOK {
		err = &responseError{response.StatusCode, strings.TrimSpace(string(text))}
	}
	return text, err
}

// answerTime is how long a node may take to begin its answer.
func (c *call) answerTime(method string) time.Duration {
	if method == http.MethodPost {
		return max(c.timeout(), orderMax)
	}
	return c.timeout()
}

// send sends a request to an HTTP port, with the credential if there is one. It uses TLS if the
// port does.
func (c *call) send(ctx context.Context, t *target, method, path string, body []byte) (*http.Response, error) {
	address, secured := t.address, t.tlsOnly
	request, err := http.NewRequestWithContext(ctx, method, "http://"+address+path, bytes.NewReader(body))
	if err != nil {
		return nil, c.usage("--http: %v", err)
	}
	config, errTLS := c.tls()
	wanted := config != nil || errTLS != nil
	if !secured {
		if secured, err = speaksTLS(ctx, address, wanted, c.timeout()); err != nil {
			return nil, unheard(address, err)
		}
	}
	if c.secret && method == http.MethodPost && t.remote && !secured {
		return nil, keyInPlaintext.about(t.String(), nil)
	}
	transport := &http.Transport{ResponseHeaderTimeout: c.answerTime(method), DisableKeepAlives: true} // uses no proxy
	inClear := !secured && wanted
	if secured {
		if errTLS != nil {
			return nil, errTLS
		}
		request.URL.Scheme, transport.TLSClientConfig = "https", config
	}
	request.Header.Set("Content-Type", "application/json")
	credential, unread := c.credential() // most HTTP ports want none
	switch {
	case path == pathHealth || path == pathReady: // nothing secret is said there, and a probe need not know any authority
		transport.TLSClientConfig = &tls.Config{InsecureSkipVerify: true} //nolint:gosec // see above
	case len(credential) > 0 && !inClear && !t.anonymous:
		request.Header.Set("Authorization", "Bearer "+string(credential))
	}
	response, err := (&http.Client{Transport: transport}).Do(request)
	if err != nil {
		return nil, unheard(address, err)
	}
	if response.Header.Get("WWW-Authenticate") == "" {
		return response, nil
	}
	if unread != nil {
		_ = response.Body.Close() // it wants the credential
		return nil, unread
	}
	why, err := io.ReadAll(io.LimitReader(response.Body, refusalMax))
	_ = response.Body.Close() // it was only read
	return nil, &failure{
		code: exitDenied, err: errors.Join(errors.New(strings.TrimSpace(string(why))), err),
		hint: c.deniedHint(response),
	}
}

// deniedHint returns the hint for a request that the access rules of an HTTP port rejected.
func (c *call) deniedHint(response *http.Response) string {
	if response.StatusCode == http.StatusUnauthorized {
		if response.Request.Header.Get("Authorization") != "" {
			return unknownCredential
		}
		if response.TLS != nil && c.flags.String("cert") != "" {
			return unknownCertificate
		}
	}
	return "add the --credential-file, or the --cert and --key, of somebody who may administer the cluster"
}

// speaksTLS reports whether to use TLS on an HTTP port: the port requires it, or offers it and the
// user wants it. It sends one plaintext request that contains no secret.
func speaksTLS(ctx context.Context, address string, wanted bool, patience time.Duration) (bool, error) {
	question, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+pathHealth, nil)
	if err != nil {
		return false, err
	}
	answer, err := (&http.Transport{ResponseHeaderTimeout: patience, DisableKeepAlives: true}).RoundTrip(question)
	if err != nil {
		return false, err
	}
	required := answer.StatusCode == http.StatusBadRequest && answer.ProtoMinor == 0 // the response of net/http
	return required || wanted && answer.Header.Get(tlsmux.OptionalHeader) != "", answer.Body.Close()
}
