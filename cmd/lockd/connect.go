package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/adminclient"
	"github.com/lockd/lockd/internal/platform/textfile"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// connect returns a client that is configured by the global flags and then by options. It does not
// use the network.
func (c *cmdContext) connect(options ...func(*client.Config)) (*client.Client, error) {
	c.clientCreated = true
	cfg, err := c.clientConfig()
	if err != nil {
		return nil, err
	}
	for _, option := range options {
		option(&cfg)
	}
	return client.New(cfg)
}

// clientConfig returns the client configuration that the global flags describe.
func (c *cmdContext) clientConfig() (cfg client.Config, err error) {
	cfg = client.Config{Endpoints: c.endpoints(), Prefer: client.Preference(strings.ToLower(c.flags.String("prefer")))}
	switch cfg.Prefer {
	case "", client.PreferLeader, client.PreferLearners:
	default:
		return cfg, c.usageErrorf("invalid --prefer %q (use %s or %s)",
			cfg.Prefer, client.PreferLeader, client.PreferLearners)
	}
	if cfg.Identity, err = c.identity(); err != nil {
		return cfg, err
	}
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
	if file := c.flags.String("cacert"); textfile.IsRegular(file) {
		cfg.CAFile = file
	}
	if cert, key := c.flags.String("cert"), c.flags.String("key"); textfile.IsRegular(cert) && textfile.IsRegular(key) {
		cfg.CertFile, cfg.KeyFile = cert, key
	}
	if file := c.flags.String("credential-file"); textfile.IsRegular(file) && len(cfg.Credential) > 0 {
		cfg.CredentialFile, cfg.Credential = file, nil
	}
	return cfg, nil
}

// reportOutage prints the cause of an outage that has outlasted --timeout. A command that stops at
// the timeout reports the cause itself, and a shorter outage should not cause an email from cron.
func (c *cmdContext) reportOutage(elapsed time.Duration, err error) {
	if elapsed > c.timeout() {
		c.Infof("no node has been reachable for %s; retrying: %s",
			apitypes.ApproxDuration(elapsed), strings.ReplaceAll(err.Error(), "\n", "; "))
	}
}

// credential returns the contents of --credential-file, or nil if the flag is not set.
func (c *cmdContext) credential() ([]byte, error) {
	file := c.flags.String("credential-file")
	if file == "" {
		return nil, nil
	}
	text, err := textfile.Read(file)
	if err != nil {
		return nil, fmt.Errorf("read credential: %w", err)
	}
	if text = bytes.TrimSpace(text); len(text) == 0 {
		c.warnEmptyCredential.Do(func() { c.warnf("credential file %s is empty, so no credential is sent", file) })
	}
	return text, nil
}

// tlsConfig returns the client's TLS configuration, or nil if no flag enables TLS.
func (c *cmdContext) tlsConfig() (*tls.Config, error) {
	ca, cert, key := c.flags.String("cacert"), c.flags.String("cert"), c.flags.String("key")
	if !c.flags.Bool("tls") && ca == "" && cert == "" {
		return nil, nil
	}
	cfg := &tls.Config{MinVersion: tls.VersionTLS13, ServerName: c.flags.String("server-name")}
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
		return nil, c.usageErrorf("--cert and --key must be used together")
	}
	if cert != "" {
		pair, err := loadKeyPair(cert, key)
		if err != nil {
			return nil, fmt.Errorf("--cert, --key: %w", err)
		}
		cfg.Certificates = []tls.Certificate{pair}
	}
	return cfg, nil
}

func loadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := textfile.ReadPEM(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := textfile.ReadPEM(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

// timeout returns the timeout for one request to the cluster.
func (c *cmdContext) timeout() time.Duration { return c.flags.Duration("timeout") }

// query calls f with a new client and a context that expires after --timeout.
func (c *cmdContext) query(ctx context.Context, f func(context.Context, *client.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, c.timeout())
	defer cancel()
	return c.withClient(ctx, f)
}

// withClient calls f with a new client, and closes the client afterward.
func (c *cmdContext) withClient(ctx context.Context, f func(context.Context, *client.Client) error) error {
	cl, err := c.connect()
	if err != nil {
		return err
	}
	return errors.Join(f(ctx, cl), c.disconnect(ctx, cl))
}

// forEach calls f for each item of list. The timeout applies to each item separately, so a long
// list is not cut off. Time spent in f, such as writing to a slow pipe, is not counted.
func forEach[T any](
	ctx context.Context,
	timeout time.Duration,
	list func(context.Context) iter.Seq2[T, error],
	f func(T) error,
) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	defer timer.Stop()
	for item, err := range list(ctx) {
		timer.Stop()
		if err == nil {
			err = f(item)
		}
		if err != nil {
			return err
		}
		timer.Reset(timeout)
	}
	return nil
}

// disconnect closes cl, even if ctx is done. Locks that cannot be released are freed when the
// session expires.
func (c *cmdContext) disconnect(ctx context.Context, cl *client.Client) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	if c.releaseTimedOut {
		cancel() // the cluster has just failed to respond, so do not wait for it again
	}
	err := cl.Close(ctx)
	if ctx.Err() != nil || errors.Is(err, client.ErrUnavailable) {
		c.Verbosef("the cluster did not confirm the end of the session; it will expire")
		return nil
	}
	return err
}

const (
	defaultTimeout = 5 * time.Second
	closeTimeout   = 3 * time.Second // for releasing locks on exit
)

// newAdminClient returns a client for the nodes' HTTP ports. It does not use the network.
func (c *cmdContext) newAdminClient() *adminclient.Client {
	return &adminclient.Client{Options: adminclient.Options{
		Endpoints: adminclient.Flag[[]string]{
			Value: c.endpoints(), IsSet: c.flags.IsSet("endpoints"), OnCommandLine: c.isOnCommandLine("endpoints"),
		},
		HTTP: adminclient.Flag[string]{
			Value: c.flags.String("http"), IsSet: c.flags.IsSet("http"), OnCommandLine: c.isOnCommandLine("http"),
		},
		Timeout:       c.timeout(),
		HasClientCert: c.flags.String("cert") != "",
		ClientConfig:  c.clientConfig,
		Connect:       c.connect,
		Disconnect:    c.disconnect,
		TLSConfig:     c.tlsConfig,
		Credential:    c.credential,
		Logf:          c.Infof,
		UsageErrorf:   c.usageErrorf,
	}}
}
