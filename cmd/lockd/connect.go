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
	"net"
	"slices"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/platform/textfile"
)

const defaultPort = "7400"

// connect returns a client that is configured by the global flags and then by the given functions.
// It does not use the network.
func (c *call) connect(with ...func(*client.Config)) (*client.Client, error) {
	c.connected = true
	config, err := c.clientConfig()
	if err != nil {
		return nil, err
	}
	for _, w := range with {
		w(&config)
	}
	return client.New(config)
}

// clientConfig returns the client configuration that the global flags describe.
func (c *call) clientConfig() (config client.Config, err error) {
	for _, e := range c.flags.StringSlice("endpoints") {
		if scheme, rest, ok := strings.Cut(e, "://"); ok {
			return config, c.usage("the endpoint %q is not host:port: leave out %s://, and say %s",
				e, scheme, strings.TrimRight(rest, "/"))
		}
	}
	config = client.Config{Endpoints: c.endpoints(), Prefer: client.Preference(c.flags.String("prefer"))}
	switch config.Prefer {
	case "", client.PreferLeader, client.PreferLearners:
	default:
		return config, c.usage("unknown nodes %q to prefer: say %s or %s",
			config.Prefer, client.PreferLeader, client.PreferLearners)
	}
	if config.TLS, err = c.tls(); err != nil {
		return config, err
	}
	if c.verbose {
		config.Logger = slog.New(slog.NewTextHandler(c.err, nil))
	}
	config.Credential, err = c.credential()
	return config, err
}

// credential returns what proves who calls, nil if no flag names a file with it.
func (c *call) credential() ([]byte, error) {
	file := c.flags.String("credential-file")
	if file == "" {
		return nil, nil
	}
	text, err := textfile.Read(file)
	if err != nil {
		return nil, fmt.Errorf("credential: %w", err)
	}
	return bytes.TrimSpace(text), nil
}

// endpoints returns the endpoints with their ports.
func (c *call) endpoints() []string {
	endpoints := slices.Clone(c.flags.StringSlice("endpoints"))
	for i, e := range endpoints {
		endpoints[i] = withPort(e, defaultPort)
	}
	return endpoints
}

// withPort adds a port to an address that has none.
func withPort(address, port string) string {
	if _, _, err := net.SplitHostPort(address); err == nil {
		return address
	}
	if ip := net.ParseIP(address); ip != nil {
		return net.JoinHostPort(address, port)
	}
	return address + ":" + port
}

// tls returns the configuration of TLS, nil if no flag asks for it.
func (c *call) tls() (*tls.Config, error) {
	ca, cert, key := c.flags.String("cacert"), c.flags.String("cert"), c.flags.String("key")
	if !c.flags.Bool("tls") && ca == "" && cert == "" {
		return nil, nil
	}
	config := &tls.Config{MinVersion: tls.VersionTLS13, ServerName: c.flags.String("server-name")}
	if ca != "" {
		pem, err := textfile.Read(ca)
		if err != nil {
			return nil, fmt.Errorf("--cacert: %w", err)
		}
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("--cacert: %s holds no certificate in PEM", ca)
		}
	}
	if (cert == "") != (key == "") {
		return nil, c.usage("--cert and --key go together")
	}
	if cert != "" {
		pair, err := tls.LoadX509KeyPair(cert, key)
		if err != nil {
			return nil, fmt.Errorf("--cert, --key: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

// timeout is how long the cluster may take to answer.
func (c *call) timeout() time.Duration { return c.flags.Duration("timeout") }

// ask runs f with a client and the time limit of one question to the cluster.
func (c *call) ask(ctx context.Context, f func(context.Context, *client.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, c.timeout())
	defer cancel()
	return c.with(ctx, f)
}

// with runs f with a client.
func (c *call) with(ctx context.Context, f func(context.Context, *client.Client) error) error {
	cl, err := c.connect()
	if err != nil {
		return err
	}
	return errors.Join(f(ctx, cl), c.disconnect(ctx, cl))
}

// each runs f for all that a list yields. Each answer of the cluster may take as long as one question, and the whole list as long as it
// is; the time that f takes, for instance to write to a slow reader, does not count.
func each[T any](ctx context.Context, most time.Duration, list func(context.Context) iter.Seq2[T, error], f func(T) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(most, func() { cancel(context.DeadlineExceeded) })
	defer silence.Stop()
	for one, err := range list(ctx) {
		silence.Stop()
		if err == nil {
			err = f(one)
		}
		if err != nil {
			return err
		}
		silence.Reset(most)
	}
	return nil
}

// disconnect closes a client, also when ctx has ended. What it could not give back is free when its session expires.
func (c *call) disconnect(ctx context.Context, cl *client.Client) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	if c.unheard {
		cancel()
	}
	err := cl.Close(ctx)
	if ctx.Err() != nil || errors.Is(err, client.ErrUnavailable) {
		c.detail("the cluster did not confirm the end of the session; it will expire")
		return nil
	}
	return err
}
