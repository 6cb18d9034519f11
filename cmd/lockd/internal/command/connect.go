package command

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/adminclient"
	"github.com/lockd/lockd/cmd/lockd/internal/certfile"
	"github.com/lockd/lockd/internal/platform/textfile"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// Connect returns a client that is configured by the global flags and then by options. It does not
// use the network.
func (c *Context) Connect(options ...func(*client.Config)) (*client.Client, error) {
	c.ClientCreated.Store(true)
	cfg, err := c.ClientConfig()
	if err != nil {
		return nil, err
	}
	for _, option := range options {
		option(&cfg)
	}
	return client.New(cfg)
}

// ClientConfig returns the client configuration that the global flags describe.
func (c *Context) ClientConfig() (cfg client.Config, err error) {
	cfg = client.Config{Endpoints: c.Endpoints(), Prefer: client.Preference(strings.ToLower(c.Flags.String("prefer")))}
	switch cfg.Prefer {
	case "", client.PreferLeader, client.PreferLearners:
	default:
		return cfg, c.UsageErrorf("invalid --prefer %q (use %s or %s)",
			c.Flags.String("prefer"), client.PreferLeader, client.PreferLearners)
	}
	cfg.Identity, cfg.Insecure = c.Flags.String("identity"), c.Flags.Bool("insecure")
	if cfg.TLS, err = c.tlsConfig(); err != nil {
		return cfg, err
	}
	if c.Verbose {
		cfg.Logger = slog.New(slog.NewTextHandler(c.Stderr, nil))
	}
	cfg.OnUnreachable = c.reportOutage
	if cfg.Credential, err = c.credential(); err != nil {
		return cfg, err
	}
	// The client rereads these files for every connection. Pipes have already been consumed.
	if file := c.Flags.String("cacert"); textfile.IsRegular(file) {
		cfg.CAFile = file
	}
	if cert, key := c.Flags.String("cert"), c.Flags.String("key"); textfile.IsRegular(cert) && textfile.IsRegular(key) {
		cfg.CertFile, cfg.KeyFile = cert, key
	}
	if file := c.Flags.String("credential-file"); textfile.IsRegular(file) && len(cfg.Credential) > 0 {
		cfg.CredentialFile, cfg.Credential = file, nil
	}
	return cfg, nil
}

// reportOutage prints the cause of an outage that has outlasted --timeout. A command that stops at
// the timeout reports the cause itself, and a shorter outage should not cause an email from cron.
func (c *Context) reportOutage(elapsed time.Duration, err error) {
	if elapsed > c.Timeout() {
		c.PrintOutage(elapsed, err)
	}
}

// PrintOutage prints the duration and the cause of an outage.
func (c *Context) PrintOutage(elapsed time.Duration, err error) {
	c.Infof("no node has been reachable for %s; retrying: %s",
		textvalue.ApproxDuration(elapsed), strings.ReplaceAll(err.Error(), "\n", "; "))
}

// credential returns the contents of --credential-file, or nil if the flag is not set.
func (c *Context) credential() ([]byte, error) {
	file := c.Flags.String("credential-file")
	if file == "" {
		return nil, nil
	}
	text, err := textfile.Read(file)
	if err != nil {
		return nil, fmt.Errorf("read credential: %w", err)
	}
	text = bytes.TrimSpace(text)
	if len(text) == 0 {
		return nil, fmt.Errorf("read credential: %s is empty; create one with: lockd access credential", file)
	}
	return text, nil
}

// tlsConfig returns the client's TLS configuration, or nil for plaintext.
func (c *Context) tlsConfig() (*tls.Config, error) {
	ca := c.Flags.String("cacert")
	cert := c.Flags.String("cert")
	key := c.Flags.String("key")
	_, localTLS := c.LocalNode().Target()
	if !c.Flags.Bool("tls") && ca == "" && cert == "" {
		return localTLS.Clone(), nil
	}
	cfg := &tls.Config{MinVersion: tls.VersionTLS13, ServerName: c.Flags.String("server-name")}
	if localTLS != nil {
		cfg = localTLS.Clone()
	}
	if ca != "" {
		pem, err := textfile.ReadPEM(ca)
		if err != nil {
			return nil, fmt.Errorf("--cacert: %w", err)
		}
		cfg.RootCAs = x509.NewCertPool()
		if !cfg.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("--cacert: %s contains no PEM certificate", ca)
		}
	}
	if (cert == "") != (key == "") {
		return nil, c.UsageErrorf("--cert and --key must be used together")
	}
	if cert != "" {
		pair, err := certfile.LoadKeyPair(cert, key)
		if err != nil {
			return nil, fmt.Errorf("--cert, --key: %w", err)
		}
		cfg.Certificates = []tls.Certificate{pair}
	}
	return cfg, nil
}

// Timeout returns the timeout for one request to the cluster.
func (c *Context) Timeout() time.Duration { return c.Flags.Duration("timeout") }

// Query calls f with a new client and a context that expires after --timeout.
func (c *Context) Query(ctx context.Context, f func(context.Context, *client.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout())
	defer cancel()
	return c.WithClient(ctx, f)
}

// WithClient calls f with a new client, and closes the client afterward.
func (c *Context) WithClient(ctx context.Context, f func(context.Context, *client.Client) error) error {
	cl, err := c.Connect()
	if err != nil {
		return err
	}
	return errors.Join(f(ctx, cl), c.Disconnect(ctx, cl))
}

// Disconnect closes cl, even if ctx is done. Locks that cannot be released are freed when the
// session expires.
func (c *Context) Disconnect(ctx context.Context, cl *client.Client) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), CloseTimeout)
	defer cancel()
	if c.ReleaseTimedOut {
		cancel() // the cluster has just failed to respond, so do not wait for it again
	}
	err := cl.Close(ctx)
	if ctx.Err() != nil || errors.Is(err, client.ErrUnavailable) {
		c.Verbosef("the cluster did not confirm the end of the session; it will expire")
		return nil
	}
	return err
}

const defaultTimeout = 5 * time.Second

// CloseTimeout is the maximum time for releasing locks on exit.
const CloseTimeout = 3 * time.Second

// NewAdminClient returns a client for the nodes' HTTP ports. It does not use the network.
func (c *Context) NewAdminClient() *adminclient.Client {
	localAddress, _ := c.LocalNode().Target()
	return &adminclient.Client{
		Endpoints: adminclient.Flag[[]string]{
			Value: c.Endpoints(), IsSet: c.Flags.IsSet("endpoints"), OnCommandLine: c.IsOnCommandLine("endpoints"),
		},
		HTTP: adminclient.Flag[string]{
			Value: cmp.Or(localAddress, c.Flags.String("http")),
			IsSet: c.Flags.IsSet("http"), OnCommandLine: c.IsOnCommandLine("http"),
		},
		Timeout:       c.Timeout(),
		HasClientCert: c.Flags.String("cert") != "",
		Insecure:      c.Flags.Bool("insecure"),
		ClientConfig:  c.ClientConfig,
		Connect:       c.Connect,
		Disconnect:    c.Disconnect,
		TLSConfig:     c.tlsConfig,
		Credential:    c.credential,
		Logf:          c.Infof,
		UsageErrorf:   c.UsageErrorf,
	}
}

// SecurityEnv returns the TLS and credential flags as environment variables, so that a nested lockd
// command needs no flags. Paths are made absolute, because the command may change directory.
func (c *Context) SecurityEnv() []string {
	var vars []string
	for _, f := range GlobalFlags() {
		switch f := f.(type) {
		case *cli.StringFlag:
			if f.Category != securityCategory || !c.Flags.IsSet(f.Name) {
				continue
			}
			value := c.Flags.String(f.Name)
			if path, err := filepath.Abs(value); err == nil && value != "" && f.Name != "server-name" {
				value = path
			}
			vars = append(vars, f.EnvVars[0]+"="+value)
		case *cli.BoolFlag:
			if f.Category == securityCategory && c.Flags.IsSet(f.Name) {
				vars = append(vars, fmt.Sprintf("%s=%t", f.EnvVars[0], c.Flags.Bool(f.Name)))
			}
		}
	}
	return vars
}
