package adminclient

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/lockd"
)

// changeTimeout is the minimum timeout for a POST request. It exceeds the node's own timeout for
// admin commands, so that the node can report the outcome.
const changeTimeout = 45 * time.Second

// Paths that require no authentication.
const (
	PathHealth = "/health"
	PathReady  = "/ready"
)

// MaxErrorBody is the maximum number of bytes to read from the body of an error response.
const MaxErrorBody = 1 << 10

// A ResponseError is an HTTP response with a status other than 200.
type ResponseError struct {
	StatusCode int
	Code       lockd.ErrorCode // empty if the error has none
	Body       string
}

func (e *ResponseError) Error() string { return e.Body }

// ErrorCode returns the code of the [ResponseError] in err's chain, or "" if there is none.
func ErrorCode(err error) lockd.ErrorCode {
	if e, ok := errors.AsType[*ResponseError](err); ok {
		return e.Code
	}
	return ""
}

// Change selects a node and sends it an admin command. It first prints the action, the cluster and
// the node.
func (c *Client) Change(ctx context.Context, p Purpose, action, path string, request any) (lockd.CommandResult, error) {
	var result lockd.CommandResult
	if err := c.Select(ctx, p); err != nil {
		return result, err
	}
	err := c.Post(ctx, path, request, &result, func() { c.Logf("%s: sending the request to %s", action, c.Target) })
	return result, err
}

// Post sends a request to the selected node and decodes the response into result. It calls announce
// before each attempt. It retries on the next node only after a 403 response, because that status
// guarantees that the request had no effect.
func (c *Client) Post(ctx context.Context, path string, request, result any, announce func()) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	for {
		announce()
		err := c.DoJSON(ctx, http.MethodPost, path, body, result)
		if e, ok := errors.AsType[*ResponseError](err); !ok || e.StatusCode != http.StatusForbidden {
			return err
		}
		if len(c.fallbacks) == 0 {
			return diagnose.LocalOnly.Wrap(c.Target.String(), err)
		}
		c.Logf("%s does not accept the request from this host", c.Target.Address)
		c.Target, c.fallbacks = c.fallbacks[0], c.fallbacks[1:]
	}
}

// DoJSON sends a request to the selected node and decodes the JSON response into result.
func (c *Client) DoJSON(ctx context.Context, method, path string, body []byte, result any) error {
	text, err := c.Fetch(ctx, method, path, body)
	if err != nil {
		return err
	}
	return json.Unmarshal(text, result)
}

// Fetch sends a request to the selected node and returns the response body.
func (c *Client) Fetch(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	return c.fetchFrom(ctx, c.Target, method, path, body)
}

// fetchFrom sends a request to t and returns the response body. A status other than 200 results in
// a *ResponseError.
func (c *Client) fetchFrom(ctx context.Context, t *Target, method, path string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, c.responseTimeout(method))
	defer cancel()
	response, err := c.Send(ctx, t, method, path, body)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	const maxBody = 4 << 20
	text, err := io.ReadAll(io.LimitReader(response.Body, maxBody))
	if err == nil && response.StatusCode != http.StatusOK {
		err = &ResponseError{
			StatusCode: response.StatusCode,
			Code:       lockd.ErrorCode(response.Header.Get(lockd.ErrorCodeHeader)),
			Body:       cmp.Or(strings.TrimSpace(string(text)), response.Status),
		}
	}
	return text, err
}

// responseTimeout returns the timeout for a request with the given method.
func (c *Client) responseTimeout(method string) time.Duration {
	if method == http.MethodPost {
		return max(c.Timeout, changeTimeout)
	}
	return c.Timeout
}

// Send sends a request to t, with the credential if there is one. It uses TLS if the address or the
// user's settings select it. The caller must close the response body.
func (c *Client) Send(ctx context.Context, t *Target, method, path string, body []byte) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+t.Address+path, bytes.NewReader(body))
	if err != nil {
		return nil, c.UsageErrorf("--http: %v", err)
	}
	request.Header.Set("Content-Type", "application/json")
	isProbe := path == PathHealth || path == PathReady
	credential, credentialErr := c.Credential() // the error matters only if the node requires a credential
	if len(credential) > 0 && !isProbe && !t.omitCredential {
		request.Header.Set("Authorization", "Bearer "+string(credential))
	}
	response, err := c.roundTrip(request, t, isProbe)
	if err != nil {
		return nil, err
	}
	if response.Header.Get("WWW-Authenticate") == "" {
		return response, nil
	}
	if credentialErr != nil {
		_ = response.Body.Close()
		return nil, credentialErr
	}
	reason, err := io.ReadAll(io.LimitReader(response.Body, MaxErrorBody))
	_ = response.Body.Close()
	return nil, &exit.Error{
		Code: exit.Denied, Err: errors.Join(errors.New(strings.TrimSpace(string(reason))), err),
		Hint: c.deniedHint(response),
	}
}

// roundTrip sends a request to t over TLS or in plaintext.
//
// If the port has no TLS, or the TLS files are unreadable, it falls back to plaintext without the
// credential. That needs a loopback port, a probe, or a node that has reported on its client port
// that it accepts plaintext.
func (c *Client) roundTrip(request *http.Request, t *Target, isProbe bool) (*http.Response, error) {
	cfg, cfgErr := c.TLSConfig()
	switch {
	case cfg == nil && cfgErr == nil && !t.tlsOnly:
		return c.doPlaintext(request, t)
	case isProbe: // a probe carries no secrets, and must work without the CA certificate
		cfg, cfgErr = &tls.Config{InsecureSkipVerify: true}, nil //nolint:gosec // see above
	case cfg != nil && cfg.ServerName == "":
		cfg.ServerName = t.serverName
	}
	mayLackTLS := !t.tlsOnly && (isProbe || t.acceptsPlaintext || netaddr.IsLoopback(netaddr.Host(t.Address)))
	if cfgErr == nil {
		response, err := c.do(request, "https", cfg)
		if !mayLackTLS || !diagnose.LacksTLS(err) {
			return response, err
		}
	} else if !mayLackTLS {
		return nil, cfgErr
	}
	request.Header.Del("Authorization")
	response, err := c.doPlaintext(request, t)
	if cfgErr != nil && diagnose.RequiresTLS(err) {
		return nil, cfgErr
	}
	return response, err
}

// doPlaintext sends a request without TLS, unless it would carry a secret across a network.
func (c *Client) doPlaintext(request *http.Request, t *Target) (*http.Response, error) {
	hasGossipKey := c.SendsGossipKey && request.Method == http.MethodPost
	hasSecret := hasGossipKey || request.Header.Get("Authorization") != ""
	if !hasSecret || c.Insecure || netaddr.IsLocal(request.Context(), t.Address) {
		return c.do(request, "http", nil)
	}
	return nil, diagnose.SecretInPlaintext.Wrap(t.String(), nil)
}

// do sends a copy of request with the given scheme.
func (c *Client) do(request *http.Request, scheme string, cfg *tls.Config) (*http.Response, error) {
	request = request.Clone(request.Context())
	request.URL.Scheme = scheme
	request.Body, _ = request.GetBody() // the body is in memory
	// Unlike the default transport, this one uses no proxy.
	transport := &http.Transport{
		ResponseHeaderTimeout: c.responseTimeout(request.Method),
		TLSHandshakeTimeout:   c.Timeout,
		TLSClientConfig:       cfg,
		DisableKeepAlives:     true,
	}
	response, err := (&http.Client{Transport: transport, CheckRedirect: keepScheme}).Do(request)
	if err != nil {
		return nil, diagnose.HTTPError(request.URL.Host, err)
	}
	if response.StatusCode == http.StatusBadRequest && strings.HasPrefix(response.Header.Get("Upgrade"), "TLS/") {
		_ = response.Body.Close()
		return nil, diagnose.TLSRequired.Wrap(request.URL.Host, nil)
	}
	return response, nil
}

// keepScheme follows a few redirects, but none that would send the request in plaintext.
func keepScheme(request *http.Request, via []*http.Request) error {
	const maxRedirects = 10
	if request.URL.Scheme != "https" || len(via) >= maxRedirects {
		return http.ErrUseLastResponse
	}
	return nil
}

// deniedHint returns the hint for a request that the access rules of an HTTP port rejected.
func (c *Client) deniedHint(response *http.Response) string {
	if response.StatusCode == http.StatusUnauthorized {
		if response.Request.Header.Get("Authorization") != "" {
			return diagnose.UnknownCredentialHint
		}
		if response.TLS != nil && c.HasClientCert {
			return diagnose.UnknownCertificateHint
		}
	}
	return "pass the --credential-file, or --cert and --key, of an identity with the admin permission"
}

// DefaultHTTPPort is the port to use for an HTTP address that has none.
const DefaultHTTPPort = "7403"
