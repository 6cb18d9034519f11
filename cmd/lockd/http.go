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

// changeTimeout is the minimum timeout for a POST request. It exceeds the node's own timeout for
// admin commands, so that the node can report the outcome.
const changeTimeout = 45 * time.Second

// Paths that require no authentication.
const (
	pathHealth = "/health"
	pathReady  = "/ready"
)

// MaxErrorBody is the maximum number of bytes to read from the body of an error response.
const refusalMax = 1 << 10

func httpFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "http", EnvVars: []string{"LOCKD_HTTP"}, Value: "127.0.0.1:" + defaultHTTPPort,
		Usage: "HTTP address of a node, `HOST:PORT`; overrides --endpoints; prefix with https:// to require TLS",
	}
}

// A ResponseError is an HTTP response with a status other than 200.
type responseError struct {
	status int
	body   string
}

func (e *responseError) Error() string { return e.body }

// Change selects a node and sends it an admin command. It first prints the action, the cluster and
// the node.
func (c *cmdContext) change(ctx context.Context, p purpose, action, path string, request any) (lockd.OrderDone, error) {
	var result lockd.OrderDone
	if err := c.selectNode(ctx, p); err != nil {
		return result, err
	}
	err := c.post(ctx, path, request, &result, func() { c.say("%s: sending the request to %s", action, c.target) })
	return result, err
}

// Post sends a request to the selected node and decodes the response into result. It calls announce
// before each attempt. It tries the next node only after a 403 response, when the request has had
// no effect.
func (c *cmdContext) post(ctx context.Context, path string, request, result any, announce func()) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	for {
		announce()
		err := c.doJSON(ctx, http.MethodPost, path, body, result)
		if e, ok := errors.AsType[*responseError](err); !ok || e.status != http.StatusForbidden {
			return err
		}
		if len(c.spares) == 0 {
			return localOnly.about(c.target.String(), err)
		}
		c.say("%s does not accept the request from this host", c.target.address)
		c.target, c.spares = c.spares[0], c.spares[1:]
	}
}

// doJSON sends a request to the selected node and decodes the JSON response into result.
func (c *cmdContext) doJSON(ctx context.Context, method, path string, body []byte, result any) error {
	text, err := c.fetch(ctx, method, path, body)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, result)
}

// Fetch sends a request to the selected node and returns the response body.
func (c *cmdContext) fetch(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	return c.fetchFrom(ctx, c.target, method, path, body)
}

// fetchFrom sends a request to t and returns the response body. A status other than 200 results in
// a *ResponseError.
func (c *cmdContext) fetchFrom(ctx context.Context, t *target, method, path string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, c.responseTimeout(method))
	defer cancel()
	response, err := c.send(ctx, t, method, path, body)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	const maxBody = 4 << 20
	text, err := io.ReadAll(io.LimitReader(response.Body, maxBody))
	if err == nil && response.StatusCode != http.StatusOK {
		err = &responseError{response.StatusCode, strings.TrimSpace(string(text))}
	}
	return text, err
}

// responseTimeout returns the timeout for a request with the given method.
func (c *cmdContext) responseTimeout(method string) time.Duration {
	if method == http.MethodPost {
		return max(c.timeout(), changeTimeout)
	}
	return c.timeout()
}

// Send sends a request to t, with the credential if there is one. It uses TLS if the port does. The
// caller must close the response body.
func (c *cmdContext) send(ctx context.Context, t *target, method, path string, body []byte) (*http.Response, error) {
	address, useTLS := t.address, t.tlsOnly
	request, err := http.NewRequestWithContext(ctx, method, "http://"+address+path, bytes.NewReader(body))
	if err != nil {
		return nil, c.usageErrorf("--http: %v", err)
	}
	config, tlsErr := c.tlsConfig()
	preferTLS := config != nil || tlsErr != nil
	if !useTLS {
		if useTLS, err = detectTLS(ctx, address, preferTLS, c.timeout()); err != nil {
			return nil, unheard(address, err)
		}
	}
	if c.secret && method == http.MethodPost && t.remote && !useTLS {
		return nil, keyInPlaintext.about(t.String(), nil)
	}
	transport := &http.Transport{
		ResponseHeaderTimeout: c.responseTimeout(method),
		DisableKeepAlives:     true,
	} // uses no proxy
	downgraded := !useTLS && preferTLS
	if useTLS {
		if tlsErr != nil {
			return nil, tlsErr
		}
		request.URL.Scheme, transport.TLSClientConfig = "https", config
	}
	request.Header.Set("Content-Type", "application/json")
	credential, credentialErr := c.credential() // the error matters only if the node requires a credential
	switch {
	// Health checks carry no secrets, and probes must work without the CA certificate.
	case path == pathHealth || path == pathReady:
		transport.TLSClientConfig = &tls.Config{InsecureSkipVerify: true} //nolint:gosec // see above
	case len(credential) > 0 && !downgraded && !t.anonymous:
		request.Header.Set("Authorization", "Bearer "+string(credential))
	}
	response, err := (&http.Client{Transport: transport}).Do(request)
	if err != nil {
		return nil, unheard(address, err)
	}
	if response.Header.Get("WWW-Authenticate") == "" {
		return response, nil
	}
	if credentialErr != nil {
		_ = response.Body.Close()
		return nil, credentialErr
	}
	reason, err := io.ReadAll(io.LimitReader(response.Body, refusalMax))
	_ = response.Body.Close()
	return nil, &failure{
		code: exitDenied, err: errors.Join(errors.New(strings.TrimSpace(string(reason))), err),
		hint: c.deniedHint(response),
	}
}

// deniedHint returns the hint for a request that the access rules of an HTTP port rejected.
func (c *cmdContext) deniedHint(response *http.Response) string {
	if response.StatusCode == http.StatusUnauthorized {
		if response.Request.Header.Get("Authorization") != "" {
			return unknownCredential
		}
		if response.TLS != nil && c.flags.String("cert") != "" {
			return unknownCertificate
		}
	}
	return "pass the --credential-file, or --cert and --key, of an identity with the admin permission"
}

// detectTLS reports whether to use TLS on an HTTP port: either the port requires it, or the port
// offers it and preferTLS is set. It sends one plaintext request that contains no secret.
func detectTLS(ctx context.Context, address string, preferTLS bool, timeout time.Duration) (bool, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+pathHealth, nil)
	if err != nil {
		return false, err
	}
	response, err := (&http.Transport{ResponseHeaderTimeout: timeout, DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return false, err
	}
	// Net/http's response to plaintext on a TLS port.
	required := response.StatusCode == http.StatusBadRequest && response.ProtoMinor == 0
	return required || preferTLS && response.Header.Get(tlsmux.OptionalHeader) != "", response.Body.Close()
}
